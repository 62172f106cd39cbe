package keytxn

import (
	"bytes"
	"context"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Deleted says what a DELETE did.
type Deleted struct {
	// Version is the delete marker that was made, or the version that was
	// deleted by its id; empty where the bucket has no versions.
	Version string
	// Marker says that Version is a delete marker.
	Marker bool
}

// DeleteCurrent is DELETE without a version: it removes the object of a bucket
// that never had versions, and puts a delete marker on top otherwise.
func (ch *Change) DeleteCurrent(ctx context.Context, owner string) (Deleted, error) {
	if ch.Versioning == row.Bucket_NEVER && (ch.Current.Row == nil || ch.Current.Row.NullVersion) {
		if ch.Current.Row != nil {
			if err := ch.RemoveCurrent(ctx); err != nil {
				return Deleted{}, err
			}
			return Deleted{}, ch.NotifyRemoved(ctx, ch.Current.Row, false)
		}
		// Nothing will be committed, so nothing else would verify that assumption.
		state, err := ch.s.Catalog.ReadVersioning(ctx, ch.Partition)
		if err == nil && state == row.Bucket_NEVER {
			err = storeerr.ErrNothing
		}
		if err != nil {
			return Deleted{}, err
		}
	}
	m := &row.Object{DeleteMarker: true, Owner: owner}
	if ch.ByRule {
		m.Replication = &row.Replication{ByLifecycle: true}
	}
	err := ch.Put(ctx, m, content.Content{})
	if err == nil {
		err = ch.NotifyRemoved(ctx, m, true)
	}
	return Deleted{Version: rowconv.VersionOf(m), Marker: true}, err
}

// DeleteVersion removes one version. storeerr.ErrNothing says that there is none.
func (ch *Change) DeleteVersion(ctx context.Context, version string) (Deleted, error) {
	return ch.DeleteVersionIf(ctx, version, func(*row.Object) error { return nil })
}

// DeleteVersionIf is deleteVersion unless check returns an error for the version's row.
func (ch *Change) DeleteVersionIf(ctx context.Context, version string, check func(*row.Object) error) (Deleted, error) {
	cur := ch.Current.Row
	if cur == nil {
		return Deleted{}, storeerr.ErrNothing
	}
	if rowconv.VersionOf(cur) == version {
		if err := check(cur); err != nil {
			return Deleted{}, err
		}
		if err := ch.RemoveCurrent(ctx); err != nil {
			return Deleted{}, err
		}
		return Deleted{Version: rowconv.VersionIn(ch.Versioning, cur), Marker: cur.DeleteMarker}, ch.NotifyRemoved(ctx, cur, false)
	}
	at := OtherKey(ch.Partition, ch.Key, cur, version)
	if at == nil {
		return Deleted{}, storeerr.ErrNothing
	}
	old, err := ch.Other(ctx, at)
	if err != nil {
		return Deleted{}, err
	}
	if err := check(old.Row); err != nil {
		return Deleted{}, err
	}
	if err := ch.DropOther(old, at); err != nil {
		return Deleted{}, err
	}
	next := proto.CloneOf(cur)
	if old.Row.NullVersion {
		next.NullAt = nil
	}
	// A delete marker that is alone now may be due.
	if old.Row.NullVersion || cur.DeleteMarker && ch.Rules.Touches(ch.Key) {
		err = ch.StoreCurrent(next)
	}
	if err == nil {
		err = ch.NotifyRemoved(ctx, old.Row, false)
	}
	return Deleted{Version: version, Marker: old.Row.DeleteMarker}, err
}

// RemoveCurrent deletes the current version, which must be there; the newest of the
// older ones takes its place.
func (ch *Change) RemoveCurrent(ctx context.Context) error {
	if err := ch.drop(ch.Current, nil); err != nil {
		return err
	}
	ch.Deletes = append(ch.Deletes, ch.Partition.Object(ch.Key))
	ch.Tally(ch.Current.Row, true, -1)
	// A standby keeps overwritten versions in any bucket, and so does its copy of a deleted one.
	if ch.Versioning != row.Bucket_NEVER || ch.Pass.Writer == writegate.Primary || ch.Bucket.Local() {
		if next, err := ch.promote(ctx); next || err != nil {
			return err
		}
	}
	ch.unplan()
	return nil
}

// promote makes the newest of the older versions current, if there is one.
func (ch *Change) promote(ctx context.Context) (found bool, err error) {
	start := ch.Partition.OldObjects(ch.Key)
	page, err := ch.s.DB.ScanIn(ctx, ch.Partition, meta.ScanRequest{Start: start, End: row.Successor(start), Limit: 1})
	if err != nil || len(page.Rows) == 0 {
		return false, err
	}
	r := &page.Rows[0]
	m, err := rowconv.DecodeObject(r)
	if err != nil {
		return false, err
	}
	if at := ch.Current.Row.NullAt; !bytes.Equal(at, m.Version) {
		m.NullAt = at
	}
	ch.Expect(r)
	ch.Deletes = append(ch.Deletes, r.Key)
	ch.Tally(m, false, -1)
	ch.Tally(m, true, 1)
	return true, ch.StoreCurrent(m)
}

// DropOther deletes a version that is not current, with its content.
func (ch *Change) DropOther(old Version, at []byte) error {
	ch.Deletes = append(ch.Deletes, at)
	ch.Tally(old.Row, false, -1)
	return ch.drop(old, nil)
}

// drop puts the extents of a version on the trash list and deletes its
// manifest. Whatever deletes or replaces a version passes here, so here it is
// evaluated whether a lock forbids it. Replaced is nil, or the result of c.Describe.
func (ch *Change) drop(c Version, replaced []byte) error {
	if err := ch.CheckLock(rowconv.LockOf(c.Row.GetLock(), c.Row.GetModifiedNs())); err != nil {
		return err
	}
	if c.Row != nil && len(c.Row.Manifest) > 0 {
		ch.Deletes = append(ch.Deletes, ch.Partition.Manifest(c.Row.Manifest))
	}
	return metadb.TrashVersion(&ch.Txn, ch.Partition, ch.Key, c.Row.GetVersion(), c.Extents, ch.At, replaced)
}

// CheckLock says whether a version with this lock may be deleted.
func (ch *Change) CheckLock(l rowconv.Lock) error {
	switch {
	case l.Hold == rowconv.HoldOn && !ch.HoldLifted:
		return storeerr.ErrLocked
	case l.Mode == "", !l.Until.After(ch.At):
		return nil
	case l.Mode == rowconv.Governance && ch.Bypass:
		return nil
	}
	return storeerr.ErrLocked
}
