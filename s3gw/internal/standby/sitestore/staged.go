package sitestore

import (
	"context"
	"errors"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// These reads tell whether staged content is still needed, and how much is yet to be sent.

// FamilyOf returns what the tasks of one version's uploads have in common.
func FamilyOf(task writegate.Object) writegate.Object {
	clear(task.Version[familyBytes:])
	return task
}

// LastStaged returns when the upload of a task got its newest part. It is zero if the upload or its bucket is gone.
func (m *Mirror) LastStaged(ctx context.Context, task writegate.Object) (last time.Time, err error) {
	parts, err := m.stagedIn(ctx, task)
	if errors.Is(err, storeerr.ErrNoSuchBucket) {
		return last, nil
	}
	for _, p := range parts {
		if at := rowconv.FromNS(p.Row.ModifiedNs); at.After(last) {
			last = at
		}
	}
	return last, err
}

// HasVersionOf reports whether this site has the version that a family of uploads is for, stored in the same way.
func (m *Mirror) HasVersionOf(ctx context.Context, family writegate.Object) (bool, error) {
	ids, err := m.versionsAt(ctx, family)
	if errors.Is(err, storeerr.ErrNoSuchBucket) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	for _, id := range ids {
		o := family
		o.Version = id
		found, err := m.lookUp(ctx, o)
		if err != nil {
			return false, err
		}
		if found.Row == nil {
			continue
		}
		a := &arrival{VersionState: &VersionState{Object: o, Salts: found.Salts, Parts: partsOf(found)}, row: found.Row}
		o.Version = a.upload()
		if FamilyOf(o) == family {
			return true, nil
		}
	}
	return false, nil
}

// versionsAt returns the versions of a key whose ids contain the same time as o.Version. The id of an upload
// contains the time of the version that it stages.
func (m *Mirror) versionsAt(ctx context.Context, o writegate.Object) (ids []row.VersionID, err error) {
	b, err := m.bucket(ctx, o)
	if err != nil {
		return nil, err
	}
	const timeBytes, expected = 8, 2
	behind := o
	for i := timeBytes; i < len(behind.Version); i++ {
		behind.Version[i] = 0xff
	}
	var bad error
	err = m.s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
		return m.s.EachVersion(ctx, b, &behind, expected, func(key string, r *meta.Row) bool {
			var found *row.Object
			if found, bad = rowconv.DecodeObject(r); bad != nil || key != o.Key {
				return false
			}
			var id row.VersionID
			copy(id[:], found.Version)
			if id.Time().Equal(o.Version.Time()) {
				ids = append(ids, id)
			}
			return !id.Time().Before(o.Version.Time())
		})
	})
	return ids, errors.Join(err, bad)
}

// StoredBytes returns the length of a version's content as it is sent, or 0 if there is no such version.
func (m *Mirror) StoredBytes(ctx context.Context, o writegate.Object) (sum int64, err error) {
	found, err := m.lookUp(ctx, o)
	for _, x := range found.Extents {
		sum += int64(x.Bytes)
	}
	return sum, err
}

// lookUp reads a version. The result has no row if that or its bucket is gone.
func (m *Mirror) lookUp(ctx context.Context, o writegate.Object) (found keytxn.Version, err error) {
	err = m.change(ctx, writegate.Pass{}, o, func(ch *keytxn.Change) (err error) {
		if found, err = subject(ctx, ch, o.Version); err != nil {
			return err
		}
		return storeerr.ErrIdle
	})
	if errors.Is(err, storeerr.ErrNoSuchBucket) {
		return keytxn.Version{}, nil
	}
	return found, err
}

func partsOf(found keytxn.Version) (parts []StoredPart) {
	for i, x := range found.Extents {
		parts = append(parts, StoredPart{x.Part, x.Bytes, found.CompressionOf(i)})
	}
	return parts
}

// Totals are the versions in all buckets that the sites share, and about as many bytes as they are stored in.
type Totals struct{ Versions, Bytes int64 }

// Totals adds up the counters of those buckets.
func (m *Mirror) Totals(ctx context.Context) (sum Totals, err error) {
	all := meta.ScanRequest{Start: []byte{row.KindBucket}, End: []byte{row.KindBucket + 1}}
	for r, err := range m.s.DB.On(metadb.DirectoryShard).Rows(ctx, all) {
		if err != nil {
			return sum, err
		}
		b, err := catalog.Decode(string(r.Key[1:]), &r)
		if err != nil {
			return sum, err
		}
		if !b.Exists() || b.Local() {
			continue
		}
		u, err := m.s.Catalog.Usage(ctx, b)
		if err != nil {
			return sum, err
		}
		sum.Versions += u.Objects + u.Others
		sum.Bytes += u.Bytes + u.OtherBytes - u.SavedBytes
	}
	return sum, nil
}
