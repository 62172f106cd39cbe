package striperefs

// The check of a trash entry need not read its key's history, because few rows can matter to the entry:
//
//   - A write passes from parts to one version, and stays under that version's id. The null version gets a new id
//     when it is copied onto itself. So does a version that a standby dooms because the primary has other content
//     under its id; its writes are in no entry yet, and are meant to go.
//   - A recovery uses the entry's pieces in place of that version's, after a rewrite, or in place of a lost
//     current version (package rowrepair). An overwrite replaces only a null version, by another one.
//
// A recovery that joins two histories can break the first rule: each may have committed the same write under
// an id of its own. So what may be older than the last recovery is checked against all rows.

import (
	"bytes"
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

const (
	// newestVersions is how many versions of a key are read in any case. Disks that go back in time lose those first.
	newestVersions = 16
	// clockSkewMax exceeds the difference between the clocks of a gateway and of the placement quorum.
	clockSkewMax = time.Hour
)

// VersionsAround returns the extents of the versions that can refer to some trash entries of one key, or can need
// their pieces. Recovered is when the metadata was last recovered, or zero. It reports false unless it is certain
// that no version and no part refers to an entry. Refers and VersionExtents must decide then.
func (r *Finder) VersionsAround(ctx context.Context, entries []trash.Entry, recovered time.Time) (extents []ashlar.Extent, ok bool) {
	writes, parts := map[ashlar.WriteID]bool{}, map[uint32]bool{}
	var versions []row.VersionID
	for _, e := range entries {
		if !hasOneOwner(e, recovered) {
			return nil, false
		}
		versions = append(versions, row.VersionID(e.Version))
		for _, x := range e.Extents {
			writes[x.Write] = true
			if x.Part > 0 {
				parts[x.Part] = true
			}
		}
	}
	b, err := r.current(ctx, entries[0].Bucket)
	if err != nil || b == nil {
		return nil, false
	}
	key := entries[0].Key
	pt := b.PartitionOf(key)
	guarded := Reader{Meta: meta.Bind(r.Meta, meta.Options{Guard: pt.Serving()})}
	var ofParts []ashlar.Extent
	if len(parts) > 0 {
		err = guarded.parts(ctx, pt, b.Name, append([]byte(key), 0), parts, func(ref Reference) { ofParts = append(ofParts, ref.Extents...) })
	}
	if err == nil {
		err = guarded.someVersions(ctx, pt, b.Name, key, versions, func(ref Reference) { extents = append(extents, ref.Extents...) })
	}
	inTrash := func(x ashlar.Extent) bool { return writes[x.Write] }
	return extents, err == nil && !slices.ContainsFunc(ofParts, inTrash) && !slices.ContainsFunc(extents, inTrash)
}

// hasOneOwner reports whether an entry names the only version id, but for the null version's, that had its writes.
func hasOneOwner(e trash.Entry, recovered time.Time) bool {
	if len(e.Version) != len(row.VersionID{}) {
		return false
	}
	// The parts of an upload can be older than their version by any time.
	inParts := slices.ContainsFunc(e.Extents, func(x ashlar.Extent) bool { return x.Part > 0 })
	return recovered.IsZero() || !inParts && row.VersionID(e.Version).Time().After(recovered.Add(clockSkewMax))
}

// someVersions finds the newest versions of a key, its null version, and those with some ids.
func (r Reader) someVersions(ctx context.Context, pt metadb.Partition, bucket, key string, ids []row.VersionID, fn func(Reference)) error {
	page, err := r.scanner(pt.Shard)(ctx, metadb.Under(append(pt.Header(row.KindObject), key+"\x00"...), newestVersions))
	if err != nil {
		return err
	}
	if page.Next != nil {
		older, err := r.olderVersions(ctx, pt, key, page.Rows, ids)
		if err != nil {
			return err
		}
		page.Rows = append(page.Rows, older...)
	}
	for _, rw := range page.Rows {
		if err := r.seeVersion(ctx, pt, bucket, rw, false, fn); err != nil {
			return err
		}
	}
	return nil
}

// olderVersions returns the rows that lie behind the newest ones, of the null version and of those with some ids.
func (r Reader) olderVersions(ctx context.Context, pt metadb.Partition, key string, newest []meta.Row, ids []row.VersionID) (rows []meta.Row, _ error) {
	if len(newest) == 0 {
		return nil, storeerr.ErrKeyChanged
	}
	current, err := rowconv.DecodeObject(&newest[0])
	if err != nil {
		return nil, err
	}
	if len(current.NullAt) == len(row.VersionID{}) {
		ids = append(ids, row.VersionID(current.NullAt))
	}
	last, asked := newest[len(newest)-1], false
	for _, id := range ids {
		at := pt.OldObject(key, id)
		if bytes.Compare(at, last.Key) <= 0 {
			continue
		}
		asked = true
		rw, err := r.get(ctx, pt.Shard, at)
		if err != nil {
			return nil, err
		}
		if rw != nil {
			rows = append(rows, *rw)
		}
	}
	if !asked {
		return nil, nil
	}
	// A version that becomes current leaves its row. None of those asked for has, if a newer one has stayed in place.
	again, err := r.get(ctx, pt.Shard, last.Key)
	if err == nil && (again == nil || again.Version != last.Version) {
		err = storeerr.ErrKeyChanged
	}
	return rows, err
}
