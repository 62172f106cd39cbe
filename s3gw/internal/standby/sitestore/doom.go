package sitestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/replication/replicastore"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// Doom notes at a standby that the primary deleted a version at a time. The version stays until
// Purge. A delete marker has no content, and goes at once. Errors: ErrNoSuchBucket, Invalid.
func (m *Mirror) Doom(ctx context.Context, session uint64, o writegate.Object, at time.Time) error {
	if ns := at.UnixNano(); ns <= 0 || !rowconv.FromNS(ns).Equal(at) {
		return storeerr.Invalid("%v as the time of a deletion", at)
	}
	m = m.with(metadb.Options{Removal: true}) // nothing else frees a full standby
	return m.change(ctx, writegate.Pass{Writer: writegate.Primary, Session: session}, o, func(ch *keytxn.Change) error {
		found, err := subject(ctx, ch, o.Version)
		if err != nil {
			return err
		}
		ch.Puts = append(ch.Puts, o.Tombstone(ch.At)) // a primary that is restored may have it again
		switch {
		case found.Row == nil:
			return nil
		case found.Row.DeleteMarker:
			_, err := ch.DeleteVersion(ctx, rowconv.VersionOf(found.Row))
			return err
		case doomed(found.Row):
			return storeerr.ErrIdle
		}
		next := proto.CloneOf(found.Row)
		doom(ch, next, at)
		return replace(ch, found, next)
	})
}

// doom marks a row as deleted at a time, and adds the task for Purge. The caller stores the row.
func doom(ch *keytxn.Change, m *row.Object, at time.Time) {
	if m.Replication == nil {
		m.Replication = &row.Replication{}
	}
	m.Replication.DoomedNs, m.Replication.DoomArrivedNs = at.UnixNano(), ch.At.UnixNano()
	named := ch.Bucket.ObjectOf(ch.Key, m)
	ch.Puts = append(ch.Puts, named.Removal(at, ch.At), named.Tombstone(ch.At))
}

// awaits reports whether a task belongs to the latest deletion of a row, which may be nil. A task stays in its queue
// when the version returns, and the primary can state the same time again. So only the time of arrival tells two
// deletions apart. Version 5 stores no such time in the row, or leaves the time of an earlier deletion there.
func awaits(m *row.Object, task writegate.Entry) bool {
	return doomed(m) && m.Replication.DoomedNs == task.At.UnixNano() && m.Replication.DoomArrivedNs <= task.Queued().UnixNano()
}

// Doomed is a version with content that waits for Purge.
type Doomed struct {
	// Deletion describes the version. Its field Until is not set.
	replication.Deletion
	// Overwritten says that its bucket has no versioning, and that a later write to the key has arrived.
	Overwritten bool

	object writegate.Object
	// second says that keeping the version needs versioning, which its bucket may lack.
	second bool
}

// Doomed returns the version of a task, or nil if Purge would destroy no content. Errors: ErrNoSuchBucket.
func (m *Mirror) Doomed(ctx context.Context, task writegate.Entry) (d *Doomed, err error) {
	err = m.change(ctx, writegate.Pass{}, task.Object, func(ch *keytxn.Change) error {
		found, err := versionOrNone(ctx, ch, task.Object.Version)
		if err != nil {
			return err
		}
		v := found.Row
		if !awaits(v, task) || v.DeleteMarker {
			return storeerr.ErrIdle
		}
		d = &Doomed{object: task.Object, second: !v.NullVersion && !canBeOnly(ch, v)}
		d.Deletion = replication.Deletion{Bucket: ch.BucketName, Key: ch.Key, Version: rowconv.VersionOf(v),
			Modified: rowconv.FromNS(v.ModifiedNs), ETag: found.ETag(), Bytes: v.Bytes, Deleted: task.At}
		d.Overwritten = ch.Versioning == row.Bucket_NEVER && v != ch.Current.Row && ch.Current.Row.NullVersion
		return storeerr.ErrIdle
	})
	return d, err
}

// canBeOnly reports whether a version with an id can be its key's object in a bucket without versioning.
func canBeOnly(ch *keytxn.Change, m *row.Object) bool {
	return m == ch.Current.Row && len(m.NullAt) == 0
}

// Unreadable reads a version's content as it is stored, and reports whether the disks fail to deliver it.
// Errors: ErrNoSuchBucket.
func (m *Mirror) Unreadable(ctx context.Context, o writegate.Object) (bool, error) {
	var found keytxn.Version
	err := m.change(ctx, writegate.Pass{}, o, func(ch *keytxn.Change) (err error) {
		if found, err = subject(ctx, ch, o.Version); err != nil {
			return err
		}
		return storeerr.ErrIdle
	})
	if err != nil {
		return false, err
	}
	var size uint64
	for _, x := range found.Extents {
		size += x.Bytes
	}
	if size == 0 {
		return false, nil
	}
	r, err := m.s.Data.Read(ctx, o.BucketID, o.Key, found.Extents, 0, size)
	if err == nil {
		defer r.Close()
		_, err = io.Copy(io.Discard, r)
	}
	if ctx.Err() == nil && (ashlar.Is(err, ashlar.Unavailable) || ashlar.Is(err, ashlar.Corrupt) || errors.Is(err, io.ErrUnexpectedEOF)) {
		return true, nil
	}
	return false, err
}

// ReportLost records at a former primary that it does not give the primary a version which it cannot read.
// Errors: ErrNoSuchBucket.
func (m *Mirror) ReportLost(ctx context.Context, session uint64, o writegate.Object) error {
	m = m.with(metadb.Options{Removal: true}) // a full site must still return
	return m.change(ctx, writegate.Pass{Writer: writegate.Primary, Session: session}, o, func(ch *keytxn.Change) error {
		found, err := subject(ctx, ch, o.Version)
		if err != nil {
			return err
		}
		if found.Row == nil {
			return storeerr.ErrIdle
		}
		c := replicastore.NewConflict(ch, replication.ConflictLost, found.Row.Version)
		c.Other, c.Detail = replicastore.ConflictVersion(found.Row, false), "the former primary could not read this version, so the primary has not received it"
		return replicastore.Report(&ch.Txn, c)
	})
}

// PrepareToKeep changes the bucket of a version that Purge will not remove. One without versioning
// becomes Suspended, if the key has another version. With stopRules, the lifecycle rules that could
// expire the version are disabled, and a conflict says so: they may be what has deleted it.
func (m *Mirror) PrepareToKeep(ctx context.Context, session uint64, d *Doomed, stopRules bool) error {
	threatens := func(r *row.LifecycleRule) bool {
		return stopRules && r.Enabled && expires(r) && strings.HasPrefix(d.Key, r.Prefix)
	}
	pass := writegate.Pass{Writer: writegate.Primary, Session: session}
	err := m.s.Catalog.ChangeAs(ctx, pass, d.Bucket, func(b *catalog.Bucket, rec *row.Bucket, txn *meta.Txn) error {
		suspends, stops := d.second && rec.Versioning == row.Bucket_NEVER, slices.ContainsFunc(rec.Lifecycle.GetRules(), threatens)
		if b.ID != d.object.BucketID || !suspends && !stops {
			return storeerr.ErrIdle
		}
		// With this entry, a former primary gets the change instead of undoing it.
		txn.Puts = append(txn.Puts, writegate.Subject{Row: row.BucketKey(b.Name)}.Changed(m.s.DB.Now()))
		if suspends {
			rec.Versioning = row.Bucket_SUSPENDED
			if err := m.s.Catalog.MarkVersioning(ctx, b, rec.Versioning); err != nil {
				return err
			}
		}
		if stops {
			return m.disableRules(ctx, b, rec, txn, threatens)
		}
		return nil
	})
	if err == storeerr.ErrIdle || err == storeerr.ErrNoSuchBucket {
		return nil
	}
	return err
}

func expires(r *row.LifecycleRule) bool {
	current := r.Days != 0 || r.FarDays != 0 || r.DateNs != 0 || r.FarDate != nil
	return current || r.NoncurrentDays != 0 || r.FarNoncurrentDays != 0 || r.NoncurrentKeep != 0
}

func (m *Mirror) disableRules(ctx context.Context, b *catalog.Bucket, rec *row.Bucket, txn *meta.Txn, chosen func(*row.LifecycleRule) bool) error {
	var ids []string
	for _, r := range rec.Lifecycle.Rules {
		if chosen(r) {
			r.Enabled, ids = false, append(ids, r.Id)
		}
	}
	if err := m.s.Catalog.MarkLifecycles(ctx, b, rec); err != nil {
		return err
	}
	return replicastore.Report(txn, &replication.Conflict{
		ID: replication.ConflictID(b.ID, ids), Kind: replication.ConflictBucket, Found: m.s.DB.Now(), Bucket: b.Name,
		Detail: fmt.Sprintf("the lifecycle rules %q were disabled, because they could expire versions that were kept; enable them again if you want that", ids),
	})
}

// Purge ends a task of Doom. With remove, the version is deleted; only a compliance retention
// prevents that, with ErrLocked. Without, it stays, and a conflict says so. The copy of a deleted
// bucket loses nothing.
func (m *Mirror) Purge(ctx context.Context, session uint64, task writegate.Entry, remove bool) error {
	o := task.Object
	if name, err := catalog.Renamed(ctx, m.s.DB.Get, o.BucketID); err != nil {
		return err
	} else if name != "" {
		o.Bucket = name
	}
	b, err := m.s.Catalog.LookupFresh(ctx, o.Bucket)
	if err == storeerr.ErrNoSuchBucket || err == nil && b.ID != o.BucketID {
		return nil
	} else if err != nil {
		return err
	}
	err = m.s.Txns.Mutate(ctx, b, o.Key, func(ch *keytxn.Change) error {
		ch.Pass = writegate.Pass{Writer: writegate.Primary, Session: session}
		found, err := versionOrNone(ctx, ch, o.Version)
		if err != nil {
			return err
		}
		if !awaits(found.Row, task) {
			return storeerr.ErrIdle
		}
		if remove && !b.Local() || found.Row.DeleteMarker { // version 5 delays markers too
			ch.Bypass, ch.HoldLifted = true, true
			_, err := ch.DeleteVersion(ctx, rowconv.VersionOf(found.Row))
			return err
		}
		next := proto.CloneOf(found.Row)
		next.Replication.DoomedNs, next.Replication.DoomArrivedNs = 0, 0
		if ch.Versioning == row.Bucket_NEVER && canBeOnly(ch, found.Row) {
			next.NullVersion = true
		}
		if !b.Local() {
			return keepDeleted(ch, found, next)
		}
		return replace(ch, found, next)
	})
	if err == storeerr.ErrIdle {
		return nil
	}
	return err
}

// keepDeleted stores m as the row of a version that the former primary has deleted, and reports the conflict. That
// site may have deleted the version's replicas too, so bucket replication must look for them again.
func keepDeleted(ch *keytxn.Change, found keytxn.Version, m *row.Object) error {
	for _, d := range m.Replication.GetDeliveries() {
		d.Digest = 0
	}
	c := replicastore.NewConflict(ch, replication.ConflictDeletion, m.Version)
	c.Current, c.Detail = replicastore.ConflictVersion(m, false), "the former primary deleted or overwrote this version; it was kept"
	return errors.Join(replicastore.Report(&ch.Txn, c), replace(ch, found, m))
}
