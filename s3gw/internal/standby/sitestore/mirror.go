package sitestore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store/row"
)

// Mirror is the store's side of a pair of sites: it reads and writes buckets and versions as
// complete states. Package sitesync decides what is sent when. This file reads them, and the
// others write them.
//
// A bucket has the same id at both sites, and encrypted content is bound to that id and the key.
// So content travels as it is stored, also that of SSE-C, and only data keys are sealed again.
type Mirror struct {
	s      *Site
	narrow map[string]Narrow
	// sparing makes Put keep the content that it replaces.
	sparing bool
	// announce is the argument of Sparing.
	announce func(context.Context) error
}

// New returns the Mirror of a Store. narrow has the settings that give access, by name.
func New(s *Site, narrow map[string]Narrow) *Mirror { return &Mirror{s: s, narrow: narrow} }

// VersionState is all that a site has of a version, except the content.
type VersionState struct {
	writegate.Object
	// Row is a row.Object without what belongs to one site. It is nil if there is no such version.
	Row []byte `json:",omitempty"`
	// Parts describe the extents of the content, without their location.
	Parts       []StoredPart `json:",omitempty"`
	Sums, Salts []byte       `json:",omitempty"`
	// DataKey is that of SSE-S3 or SSE-KMS, unsealed.
	DataKey []byte `json:",omitempty"`
	// Upload is set in an Excerpt: the upload that stages the entire version.
	Upload *row.VersionID `json:",omitempty"`

	content content.Content // at the site that has exported it
}

// SameVersion reports whether both states exist, and have the same id.
func (v *VersionState) SameVersion(other *VersionState) bool {
	a, errA := newArrival(v)
	b, errB := newArrival(other)
	return errA == nil && errB == nil && a.id() == b.id()
}

// StoredPart is a part of a version's content as it is stored.
type StoredPart struct {
	Number      uint32
	Bytes       uint64
	Compression content.Compression `json:",omitzero"`
}

// bucket returns the bucket of a version, or ErrNoSuchBucket if the name belongs to another one.
func (m *Mirror) bucket(ctx context.Context, o writegate.Object) (*catalog.Bucket, error) {
	if err := rowconv.CheckKey(o.Key); err != nil {
		return nil, err
	}
	b, err := m.s.Catalog.Lookup(ctx, o.Bucket)
	if err == nil && b.ID != o.BucketID {
		b, err = m.s.Catalog.LookupFresh(ctx, o.Bucket)
	}
	if err == nil && (b.ID != o.BucketID || b.Local()) {
		err = storeerr.ErrNoSuchBucket
	}
	return b, err
}

// change runs fn on the key of a version. If fn returns storeerr.ErrIdle, nothing is committed.
func (m *Mirror) change(ctx context.Context, pass writegate.Pass, o writegate.Object, fn func(*keytxn.Change) error) error {
	b, err := m.bucket(ctx, o)
	if err != nil {
		return err
	}
	err = m.s.Txns.Mutate(ctx, b, o.Key, func(ch *keytxn.Change) error {
		ch.Pass = pass
		return fn(ch)
	})
	if err == storeerr.ErrIdle {
		return nil
	}
	return err
}

// subject finds the version that an entry of the log names. The result has no row if there is none.
func subject(ctx context.Context, ch *keytxn.Change, id row.VersionID) (keytxn.Version, error) {
	cur := ch.Current.Row
	if id == (row.VersionID{}) {
		if cur == nil || cur.NullVersion {
			return ch.Current, nil
		}
		copy(id[:], cur.NullAt)
	}
	return versionOrNone(ctx, ch, id)
}

// versionOrNone finds a version by its id. The result has no row if there is none.
func versionOrNone(ctx context.Context, ch *keytxn.Change, id row.VersionID) (keytxn.Version, error) {
	if id == (row.VersionID{}) {
		return keytxn.Version{}, nil
	}
	found, err := ch.ByID(ctx, id)
	if err == storeerr.ErrNothing {
		err = nil
	}
	return found, err
}

// doomed reports whether only a standby's delay keeps the version.
func doomed(m *row.Object) bool { return m.GetReplication().GetDoomedNs() != 0 }

// Export returns the state of a version. Errors: ErrNoSuchBucket.
func (m *Mirror) Export(ctx context.Context, o writegate.Object) (*VersionState, error) {
	var found keytxn.Version
	var b *catalog.Bucket
	err := m.change(ctx, writegate.Pass{}, o, func(ch *keytxn.Change) (err error) {
		if found, err = subject(ctx, ch, o.Version); err != nil {
			return err
		}
		b = ch.Bucket
		return storeerr.ErrIdle
	})
	v := &VersionState{Object: o}
	if err != nil {
		return nil, err
	}
	if found.Row == nil { // the record may be that of a bucket which is gone
		err := m.s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error { return m.s.Catalog.Absent(ctx, b.PartitionOf(o.Key), nil) })
		if err == storeerr.ErrGone {
			if err = m.s.Catalog.Revive(ctx, b); err == storeerr.ErrConflict {
				err = storeerr.ErrNoSuchBucket
			}
		}
		return v, err
	}
	if doomed(found.Row) {
		return v, nil
	}
	return v, m.describe(ctx, v, found)
}

func (m *Mirror) describe(ctx context.Context, v *VersionState, found keytxn.Version) (err error) {
	v.Sums, v.Salts, v.content = found.Sums, found.Salts, found.Content
	v.Parts = partsOf(found)
	out := portable(found.Row)
	if e := out.Encryption; e != nil && e.Mode != row.Encryption_SSE_C {
		data, err := m.s.OpenDataKey(ctx, v.BucketID, v.Key, e)
		if err != nil {
			return err
		}
		v.DataKey, e.Sealed = data[:], nil
	}
	v.Row, err = proto.Marshal(out)
	return err
}

// portable returns a copy of a row without the fields that belong to one site, such as the location of the content.
func portable(m *row.Object) *row.Object {
	out := proto.CloneOf(m)
	out.Format, out.Extents, out.Manifest, out.NullAt, out.DueNs = row.Format, nil, nil, nil, 0
	out.SavedBytes = nil // each site may convert its copy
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

// notesDigest covers the notes of bucket replication, which agreed leaves out. It is nil if a version has none.
func notesDigest(m *row.Object) []byte {
	notes := &row.Replication{Deliveries: m.Replication.GetDeliveries(), ByLifecycle: m.Replication.GetByLifecycle()}
	if proto.Size(notes) == 0 {
		return nil
	}
	return digestOf(notes, ashlar.BucketID{})
}

func digestOf(m proto.Message, id ashlar.BucketID) []byte {
	value, _ := proto.MarshalOptions{Deterministic: true}.Marshal(m) // it was decoded, so it can be encoded
	sum := sha256.Sum256(append(value, id[:]...))
	return sum[:16]
}

// OpenPart streams a part of a version that Export has returned, as it is stored.
func (m *Mirror) OpenPart(ctx context.Context, v *VersionState, i int) (io.ReadCloser, error) {
	return m.OpenRange(ctx, v, i, 0, v.content.Extents[i].Bytes)
}

// OpenRange is OpenPart for a range of the part.
func (m *Mirror) OpenRange(ctx context.Context, v *VersionState, i int, off, length uint64) (io.ReadCloser, error) {
	if length == 0 {
		return io.NopCloser(strings.NewReader("")), nil
	}
	return m.s.Data.Read(ctx, v.BucketID, v.Key, v.content.Extents[i:i+1], off, length)
}

// SumPart hashes the content of a part of a version that Export has returned, and its data key. So the sum
// does not depend on whether a site has compressed it. SSE-C is never converted, and is hashed as it is stored.
func (m *Mirror) SumPart(ctx context.Context, v *VersionState, i int) ([]byte, error) {
	h, part := sha256.New(), v.content.Part(i)
	h.Write(v.DataKey)
	var r io.ReadCloser
	var err error
	switch {
	case !part.Encrypted:
		r, err = m.s.Data.Verify(ctx, v.BucketID, v.Key, part, nil)
	case v.DataKey != nil:
		r, err = m.s.Data.Verify(ctx, v.BucketID, v.Key, part, (*sse.Key)(v.DataKey))
	default:
		fmt.Fprint(h, part.Salts, part.Compression)
		r, err = m.OpenPart(ctx, v, i)
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	_, err = io.Copy(h, r)
	return h.Sum(nil), err
}

// Knows reports whether this site has a version, and whether it has dropped it lately.
func (m *Mirror) Knows(ctx context.Context, o writegate.Object) (has, dropped bool, err error) {
	err = m.change(ctx, writegate.Pass{}, o, func(ch *keytxn.Change) error {
		found, err := versionOrNone(ctx, ch, o.Version)
		if has = found.Row != nil && !doomed(found.Row); err == nil && !has {
			dropped, err = m.s.hasRow(ctx, ch, o.TombstoneKey())
		}
		if err != nil {
			return err
		}
		return storeerr.ErrIdle
	})
	return has, dropped, err
}

// hasRow looks for a row of package writegate about the key, on every shard where its partition may have been.
func (s *Site) hasRow(ctx context.Context, ch *keytxn.Change, key []byte) (bool, error) {
	for shard := range ashlar.ShardID(s.DB.Jobs.Shards()) {
		if shard != ch.Partition.Shard && ch.Bucket.Row.Layout == 0 {
			continue
		}
		if r, err := s.DB.Get(ctx, shard, key); r != nil || err != nil {
			return r != nil, err
		}
	}
	return false, nil
}

// The position of a version in a comparison is 'o', the bucket's name, 0x00, the key, 0x00 and the
// inverted id. That of a bucket's end is 'o', its name and 0x01.

func versionPlace(o writegate.Object, id []byte) []byte {
	place := slices.Concat([]byte{row.KindObject}, []byte(o.Bucket), []byte{0}, []byte(o.Key), []byte{0})
	for _, c := range id {
		place = append(place, ^c)
	}
	return place
}

func bucketEnd(name string) []byte { return append(append([]byte{row.KindObject}, name...), 1) }

// ListVersions returns the versions of all buckets after a position, and not beyond until, unless that is nil. It
// reads about limit versions and buckets, and returns the position where it stopped as last. At the end of the list,
// last is nil.
func (m *Mirror) ListVersions(ctx context.Context, after, until []byte, limit int) (items []writegate.Item, last []byte, err error) {
	name, within, _ := bytes.Cut(bytes.TrimPrefix(after, []byte{row.KindObject}), []byte{0})
	req := metadb.Under([]byte{row.KindBucket}, limit)
	req.Start = row.BucketKey(string(name)) // behind the bucket, if the name ends with 0x01
	buckets := 0
	for r, err := range m.s.DB.On(metadb.DirectoryShard).Rows(ctx, req) {
		if err != nil {
			return nil, nil, err
		}
		b, err := catalog.Decode(string(r.Key[1:]), &r)
		if err != nil {
			return nil, nil, err
		}
		if b.Name != string(name) {
			within = nil
		}
		if b.Exists() && !b.Local() {
			err := m.s.Catalog.Located(ctx, b, func(b *catalog.Bucket) error {
				var more []writegate.Item
				if more, last, err = m.versionsOf(ctx, b, within, limit-len(items)); err == nil {
					items = append(items, more...)
				}
				return err
			})
			if err != nil {
				return nil, nil, err
			}
		}
		buckets++
		if last == nil && (buckets+len(items) >= limit || until != nil && bytes.Compare(bucketEnd(b.Name), until) >= 0) {
			last = bucketEnd(b.Name)
		}
		if last != nil {
			break
		}
	}
	return items, last, nil
}

// versionsOf lists the versions of a bucket after a key and an inverted id. last is nil if it has reached the end.
func (m *Mirror) versionsOf(ctx context.Context, b *catalog.Bucket, after []byte, limit int) (items []writegate.Item, last []byte, err error) {
	var behind *writegate.Object
	if key, inverted, ok := bytes.Cut(after, []byte{0}); ok && len(inverted) == len(row.VersionID{}) {
		behind = &writegate.Object{Key: string(key)}
		for i, c := range inverted {
			behind.Version[i] = ^c
		}
	}
	var bad error
	seen := 0
	err = m.s.EachVersion(ctx, b, behind, limit, func(key string, r *meta.Row) bool {
		var found *row.Object
		if found, bad = rowconv.DecodeObject(r); bad != nil {
			return false
		}
		o := b.SubjectOf(key, found)
		place := versionPlace(o, found.Version)
		if !doomed(found) {
			items = append(items, writegate.Item{Subject: writegate.Subject{Object: o}, Position: place,
				Digest: digestOf(agreed(found), b.ID), Notes: notesDigest(found), Modified: rowconv.FromNS(found.ModifiedNs)})
		}
		seen++
		if seen >= limit {
			last = place
		}
		return last == nil
	})
	if err != nil {
		return nil, nil, err
	}
	return items, last, bad
}
