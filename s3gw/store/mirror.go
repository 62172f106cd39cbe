package store

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/store/row"
)

// Mirror is the store's side of a pair of sites: it reads and writes buckets and versions as
// complete states. Package pair decides what is sent when. This file reads them; mirrorput.go,
// mirrorbucket.go, mirrormerge.go and mirrornarrow.go write them.
//
// A bucket has the same id at both sites, and encrypted content is bound to that id and the key.
// So content travels as it is stored, also that of SSE-C, and only data keys are sealed again.
type Mirror struct {
	s      *Store
	narrow map[string]Narrow
}

// NewMirror returns the Mirror of a Store. narrow has the settings that give access, by name.
func NewMirror(s *Store, narrow map[string]Narrow) *Mirror { return &Mirror{s, narrow} }

// VersionState is all that a site has of a version, except the content.
type VersionState struct {
	gate.Object
	// Row is a row.Object without what belongs to one site. It is nil if there is no such version.
	Row []byte `json:",omitempty"`
	// Parts are the extents, of which Part and Bytes count.
	Parts       []StoredPart `json:",omitempty"`
	Sums, Salts []byte       `json:",omitempty"`
	// DataKey is that of SSE-S3 or SSE-KMS, unsealed.
	DataKey []byte `json:",omitempty"`

	extents []ashlar.Extent // at the site that has exported it
}

// SameVersion reports whether both states exist, and have the same id.
func (v *VersionState) SameVersion(other *VersionState) bool {
	a, errA := newArrival(v)
	b, errB := newArrival(other)
	return errA == nil && errB == nil && a.id() == b.id()
}

// StoredPart is a part of a version's content as it is stored.
type StoredPart struct {
	Number uint32
	Bytes  uint64
}

// bucket returns the bucket of a version, or ErrNoSuchBucket if the name belongs to another one.
func (m *Mirror) bucket(ctx context.Context, o gate.Object) (*bucket, error) {
	if err := checkKey(o.Key); err != nil {
		return nil, err
	}
	b, err := m.s.lookup(ctx, o.Bucket)
	if err == nil && b.ID != o.BucketID {
		b, err = m.s.lookupFresh(ctx, o.Bucket)
	}
	if err == nil && (b.ID != o.BucketID || b.local()) {
		err = ErrNoSuchBucket
	}
	return b, err
}

// change runs fn on the key of a version. If fn returns errIdle, nothing is committed.
func (m *Mirror) change(ctx context.Context, pass gate.Pass, o gate.Object, fn func(*change) error) error {
	b, err := m.bucket(ctx, o)
	if err != nil {
		return err
	}
	err = m.s.mutate(ctx, b, o.Key, func(ch *change) error {
		ch.pass = pass
		return fn(ch)
	})
	if err == errIdle {
		return nil
	}
	return err
}

// subject finds the version that the log means. The result has no row if there is none.
func (ch *change) subject(ctx context.Context, id VersionID) (current, error) {
	if cur := ch.cur.row; id == (VersionID{}) {
		if cur == nil || cur.NullVersion {
			return ch.cur, nil
		}
		copy(id[:], cur.NullAt)
	}
	return ch.version(ctx, id)
}

// version is byID with a result that has no row if there is none.
func (ch *change) version(ctx context.Context, id VersionID) (current, error) {
	if id == (VersionID{}) {
		return current{}, nil
	}
	found, err := ch.byID(ctx, id)
	if err == errNothing {
		err = nil
	}
	return found, err
}

// doomed reports whether only a standby's delay keeps the version.
func doomed(m *row.Object) bool { return m.GetReplication().GetDoomedNs() != 0 }

// Export returns the state of a version. Errors: ErrNoSuchBucket.
func (m *Mirror) Export(ctx context.Context, o gate.Object) (*VersionState, error) {
	var found current
	var b *bucket
	err := m.change(ctx, gate.Pass{}, o, func(ch *change) (err error) {
		if found, err = ch.subject(ctx, o.Version); err != nil {
			return err
		}
		b = ch.of
		return errIdle
	})
	v := &VersionState{Object: o}
	if err != nil {
		return nil, err
	}
	if found.row == nil { // the record may be that of a bucket which is gone
		err := m.s.located(ctx, b, func(b *bucket) error { return m.s.absent(ctx, b.slotOf(o.Key), nil) })
		if err == errGone {
			if err = m.s.revive(ctx, b); err == ErrConflict {
				err = ErrNoSuchBucket
			}
		}
		return v, err
	}
	if doomed(found.row) {
		return v, nil
	}
	return v, m.describe(ctx, v, found)
}

func (m *Mirror) describe(ctx context.Context, v *VersionState, found current) (err error) {
	v.Sums, v.Salts, v.extents = found.sums, found.salts, found.extents
	for _, x := range found.extents {
		v.Parts = append(v.Parts, StoredPart{x.Part, x.Bytes})
	}
	out := portable(found.row)
	if e := out.Encryption; e != nil && e.Mode != row.Encryption_SSE_C {
		data, err := m.s.openKey(ctx, encryptions[e.Mode], e.KeyId, e.Sealed, sealedFor(v.BucketID, v.Key), nil)
		if err != nil {
			return err
		}
		v.DataKey, e.Sealed = data[:], nil
	}
	v.Row, err = proto.Marshal(out)
	return err
}

// portable returns a copy of a row without what says where it lies.
func portable(m *row.Object) *row.Object {
	out := proto.CloneOf(m)
	out.Format, out.Extents, out.Manifest, out.NullAt, out.DueNs = row.Format, nil, nil, nil, 0
	return out
}

// agreed returns what two sites must agree on.
func agreed(m *row.Object) *row.Object {
	out := portable(m)
	if out.Encryption != nil {
		out.Encryption = &row.Encryption{Mode: out.Encryption.Mode}
	}
	if out.Replication == nil {
		out.Replication = &row.Replication{}
	}
	out.Replication.Deliveries, out.Replication.ByLifecycle = nil, false
	return out
}

func digestOf(m proto.Message, id ashlar.BucketID) []byte {
	value, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // it was decoded, so it can be encoded
	sum := sha256.Sum256(append(value, id[:]...))
	return sum[:16]
}

// OpenPart streams a part of a version that Export has returned, as it is stored.
func (m *Mirror) OpenPart(ctx context.Context, v *VersionState, i int) (io.ReadCloser, error) {
	x := v.extents[i]
	if x.Bytes == 0 {
		return io.NopCloser(strings.NewReader("")), nil
	}
	return m.s.readStripes(ctx, v.BucketID, v.Key, []ashlar.Extent{x}, 0, x.Bytes)
}

// Knows reports whether this site has a version, and whether it has dropped it lately.
func (m *Mirror) Knows(ctx context.Context, o gate.Object) (has, dropped bool, err error) {
	err = m.change(ctx, gate.Pass{}, o, func(ch *change) error {
		found, err := ch.version(ctx, o.Version)
		if has = found.row != nil && !doomed(found.row); err == nil && !has {
			dropped, err = ch.hasRow(ctx, o.TombstoneKey())
		}
		if err != nil {
			return err
		}
		return errIdle
	})
	return has, dropped, err
}

// hasRow looks for a row of package gate about the key, on every shard where its partition may have been.
func (ch *change) hasRow(ctx context.Context, key []byte) (bool, error) {
	for shard := range ashlar.ShardID(ch.s.jobs.Shards()) {
		if shard != ch.sl.shard && ch.of.rec.Layout == 0 {
			continue
		}
		if r, err := ch.s.get(ctx, shard, key); r != nil || err != nil {
			return r != nil, err
		}
	}
	return false, nil
}

// The position of a version in a comparison is 'o', the bucket's name, 0x00, the key, 0x00 and the
// inverted id. That of a bucket's end is 'o', its name and 0x01.

func versionPlace(o gate.Object, id []byte) []byte {
	place := slices.Concat([]byte{row.KindObject}, []byte(o.Bucket), []byte{0}, []byte(o.Key), []byte{0})
	for _, c := range id {
		place = append(place, ^c)
	}
	return place
}

func bucketEnd(name string) []byte { return append(append([]byte{row.KindObject}, name...), 1) }

// ListVersions returns the versions of all buckets behind a position, and not behind until, unless
// that is nil. It stops after about limit versions and buckets, at last. At the end, last is nil.
func (m *Mirror) ListVersions(ctx context.Context, after, until []byte, limit int) (items []gate.Item, last []byte, err error) {
	name, within, _ := bytes.Cut(bytes.TrimPrefix(after, []byte{row.KindObject}), []byte{0})
	req := under([]byte{row.KindBucket}, limit)
	req.Start = row.BucketKey(string(name)) // behind the bucket, if the name ends with 0x01
	buckets := 0
	for r, err := range m.s.on(directoryShard).Rows(ctx, req) {
		if err != nil {
			return nil, nil, err
		}
		b, err := decodeBucket(string(r.Key[1:]), &r)
		if err != nil {
			return nil, nil, err
		}
		if b.Name != string(name) {
			within = nil
		}
		if b.exists() && !b.local() {
			err := m.s.located(ctx, b, func(b *bucket) error {
				var more []gate.Item
				if more, last, err = m.versionsOf(ctx, b, within, limit-len(items)); err == nil {
					items = append(items, more...)
				}
				return err
			})
			if err != nil {
				return nil, nil, err
			}
		}
		if buckets++; last == nil && (buckets+len(items) >= limit || until != nil && bytes.Compare(bucketEnd(b.Name), until) >= 0) {
			last = bucketEnd(b.Name)
		}
		if last != nil {
			break
		}
	}
	return items, last, nil
}

// versionsOf lists a bucket behind a key and an inverted id. last is nil if it has reached the end.
func (m *Mirror) versionsOf(ctx context.Context, b *bucket, after []byte, limit int) (items []gate.Item, last []byte, err error) {
	w := newWalk(row.KindObject, "", "", limit)
	if key, inverted, ok := bytes.Cut(after, []byte{0}); ok && len(inverted) == len(VersionID{}) {
		w.from, w.behind = key, &versionPosition{slot: b.slotOf(string(key)).number, key: string(key)}
		for i, c := range inverted {
			w.behind.id[i] = ^c
		}
	}
	var bad error
	seen := 0
	err = m.s.list(ctx, b, w, func(e entry) bool {
		var found *row.Object
		if found, bad = decodeObject(e.row); bad != nil {
			return false
		}
		o := b.subjectOf(e.name, found)
		place := versionPlace(o, found.Version)
		if !doomed(found) {
			items = append(items, gate.Item{Subject: gate.Subject{Object: o}, Position: place, Digest: digestOf(agreed(found), b.ID), Modified: fromNS(found.ModifiedNs)})
		}
		if seen++; seen >= limit {
			last = place
		}
		return last == nil
	})
	if err != nil {
		return nil, nil, err
	}
	return items, last, bad
}
