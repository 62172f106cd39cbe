package sitestore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"math/bits"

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

// A standby keeps the content that an arriving version overwrites. That content gets a version id of its own, and
// waits for Purge like a deleted version. In a bucket without versioning, only such versions have ids. They do not
// mark the partition as versioned, so nothing is left of them after Purge.

// Sparing returns a view whose Put destroys no content. It calls announce before it commits an overwrite in a
// bucket without versioning, and fails if that fails.
func (m *Mirror) Sparing(announce func(context.Context) error) *Mirror {
	view := *m
	view.sparing, view.announce = true, announce
	return &view
}

// KeepsOverwritten reports whether a bucket without versioning has a noncurrent version.
func (m *Mirror) KeepsOverwritten(ctx context.Context) (bool, error) {
	for r, err := range m.s.DB.On(metadb.DirectoryShard).Rows(ctx, metadb.Under([]byte{row.KindBucket}, catalog.DirectoryScan)) {
		if err != nil {
			return false, err
		}
		b, err := catalog.Decode(string(r.Key[1:]), &r)
		if err != nil {
			return false, err
		}
		if !b.Exists() || b.Row.Versioning != row.Bucket_NEVER {
			continue
		}
		if u, err := m.s.Catalog.Usage(ctx, b); err != nil || u.Others > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// spareNull gives the key's null version its id, if an arrival would replace it and it must stay.
// found is the version with the arrival's id. If anything changes, the caller decides again.
func (m *Mirror) spareNull(ctx context.Context, ch *keytxn.Change, a *arrival, old, found keytxn.Version) error {
	switch {
	case old.Row == nil, old.Row.DeleteMarker:
		return nil
	case a.row.DeleteMarker, doomed(old.Row) && ch.Versioning != row.Bucket_NEVER:
	case !m.sparing:
		return nil
	}
	if !a.sameImmutables(found.Row) { // the old version stays in force until the new one can be stored
		txn, conds := ch.Txn, ch.RowConds
		c, err := m.s.content(ctx, ch, a)
		if err != nil {
			return err
		}
		ch.Txn, ch.RowConds = txn, conds
		atOnce, err := m.s.canReplace(ctx, ch, a, old, found)
		if err != nil {
			return err
		}
		if atOnce && m.s.isCopy(ctx, a, c, old) {
			a.copied = &c
			return nil
		}
	}
	next := proto.CloneOf(old.Row)
	if !doomed(next) {
		doom(ch, next, ch.At)
	}
	next.NullVersion, ch.Prepares = false, true
	return replace(ch, old, next)
}

// canReplace reports whether insert can put an arrival in the place of the null version old in one transaction.
// Otherwise old would be evicted first, and the arrival might never follow.
func (s *Site) canReplace(ctx context.Context, ch *keytxn.Change, a *arrival, old, found keytxn.Version) (bool, error) {
	switch {
	case found.Row != nil:
		return false, nil
	case bytes.Compare(a.row.Version, old.Row.Version) > 0:
		return true, nil
	case old.Row != ch.Current.Row:
		return false, nil
	}
	between := meta.ScanRequest{Start: ch.Partition.OldObjects(ch.Key), End: ch.Partition.OldObject(ch.Key, a.id()), Limit: 1}
	page, err := s.DB.ScanIn(ctx, ch.Partition, between)
	return len(page.Rows) == 0, err
}

// comparedBytesMax bounds the content that is read while an arrival waits.
const comparedBytesMax = 16 << 20

// isCopy reports whether an arrival with the content c is known to equal a version, so that replacing that loses
// nothing. The ETag is no proof, because the primary states it.
func (s *Site) isCopy(ctx context.Context, a *arrival, c content.Content, old keytxn.Version) bool {
	if !a.sameContent(old.Row) || !a.sameAttributes(old.Row) || !proto.Equal(old.Row.Checksum, a.row.Checksum) || old.Row.Bytes > comparedBytesMax {
		return false
	}
	var oldKey, newKey *sse.Key
	if e := old.Row.Encryption; e != nil {
		if e.Mode == row.Encryption_SSE_C || len(a.DataKey) != len(sse.Key{}) {
			return false
		}
		opened, err := s.OpenDataKey(ctx, a.BucketID, a.Key, e)
		if err != nil {
			return false
		}
		oldKey, newKey = opened, (*sse.Key)(a.DataKey)
	}
	oldSum, errOld := s.sum(ctx, a.Object, old.Content, oldKey)
	newSum, errNew := s.sum(ctx, a.Object, c, newKey)
	return errOld == nil && errNew == nil && bytes.Equal(oldSum, newSum)
}

// sum hashes content as a client reads it.
func (s *Site) sum(ctx context.Context, o writegate.Object, c content.Content, key *sse.Key) ([]byte, error) {
	r, err := s.Data.Verify(ctx, o.BucketID, o.Key, c, key)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	h := sha256.New()
	_, err = io.Copy(h, r)
	return h.Sum(nil), err
}

// otherNull returns the null version whose place an arrival takes. It has no row if there is none.
func otherNull(ctx context.Context, ch *keytxn.Change, a *arrival, found keytxn.Version) (keytxn.Version, error) {
	if !a.row.NullVersion || found.Row.GetNullVersion() {
		return keytxn.Version{}, nil
	}
	return subject(ctx, ch, row.VersionID{})
}

func (a *arrival) sameAttributes(m *row.Object) bool {
	return proto.Equal(m.Attributes, a.row.Attributes) && m.Owner == a.row.Owner && bytes.Equal(m.Acl, a.row.Acl) && proto.Equal(m.Lock, a.row.Lock)
}

// substitute stores an arrival that has the id of a version with other content or metadata, and keeps that under
// another id. Imports and replicas choose their ids, so a client can reuse that of a deleted version.
func (s *Site) substitute(ctx context.Context, ch *keytxn.Change, a *arrival, found keytxn.Version) error {
	m, moved := proto.CloneOf(a.row), proto.CloneOf(found.Row)
	if err := s.SealDataKey(ctx, ch.Bucket, ch.Key, m.Encryption, a.DataKey); err != nil {
		return err
	}
	c, err := s.content(ctx, ch, a)
	if err != nil {
		return err
	}
	id, ok := justBelow(a.id())
	if !ok {
		return storeerr.Invalid("other content for the version %s", rowconv.VersionOf(m))
	}
	ch.ForeignID = true
	if err := ch.SetContent(m, c); err != nil {
		return err
	}
	ch.Bounded, ch.Inserted, m.NullAt = false, true, found.Row.NullAt
	moved.Version, moved.NullVersion, moved.NullAt, moved.DueNs = id[:], false, nil, 0
	doom(ch, moved, ch.At)
	at, current := ch.Partition.OldObject(ch.Key, id), found.Row == ch.Current.Row
	ch.Conds = append(ch.Conds, meta.Cond{Key: at, Kind: meta.CondAbsent})
	ch.Tally(found.Row, current, -1)
	ch.Tally(moved, false, 1)
	ch.Tally(m, current, 1)
	return errors.Join(ch.Write(at, moved), replace(ch, found, m))
}

// justBelow returns a random id that is a little lower. It reports false near zero.
func justBelow(id row.VersionID) (row.VersionID, bool) {
	step := uint64(uint32(ashlar.NewWriteID())) + 1
	low, borrow := bits.Sub64(binary.BigEndian.Uint64(id[8:]), step, 0)
	high, borrow := bits.Sub64(binary.BigEndian.Uint64(id[:8]), 0, borrow)
	binary.BigEndian.PutUint64(id[:8], high)
	binary.BigEndian.PutUint64(id[8:], low)
	return id, borrow == 0
}
