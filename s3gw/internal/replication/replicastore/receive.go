package replicastore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// The receiving side of replication. Versions keep their ids, and the highest id of a key is
// current, so two buckets with the same versions agree in whatever order they came.

// ErrClientVersion says that an imported version would cover or replace one that a client wrote.
var ErrClientVersion = errors.New("a client has written the key")

// ErrOtherSource says that an import would change or cover a version that another source brought.
var ErrOtherSource = errors.New("another source has brought the key")

// replicaAheadMax bounds how far the clock of another site may be ahead.
const replicaAheadMax = 24 * time.Hour

// Replica says which version of another bucket a write is.
type Replica struct {
	ID       row.VersionID
	Modified time.Time
	// Null asks that it be the null version. It gets its id instead if the key has another one.
	Null bool
	// ETag is what the content must have, unless it is empty or encryption masks it.
	ETag   string
	Tags   map[string]string
	Lock   rowconv.Lock
	Stamps Stamps
	// KeepLonger has Merge keep a longer governance retention instead of failing.
	KeepLonger bool
	// Imported says that the version moves here from another store. It is no replica afterwards,
	// gets no default retention, and never covers or replaces what a client wrote. As the null
	// version it replaces an imported one, and needs no versioning.
	Imported bool
	// DefaultLock gives an imported version the default retention after all.
	DefaultLock bool
	// Source marks an imported version. It covers, replaces and changes no version with another mark.
	// 0 is the mark of versions whose source is not known, and every source may continue those.
	Source uint64
	// Replaces, if set, is the id that the key's null version must have if this one replaces it.
	// The sender has then seen the key, so the marks are not compared.
	Replaces *row.VersionID
	// Conditional is that of Replication.
	Conditional bool
}

// Stamps say when tags, retention and legal hold were last set, in nanoseconds; 0 is with the
// version itself. They order changes that were made on two sites.
type Stamps struct{ Tags, Retention, Hold int64 }

func checkReplica(ch *keytxn.Change, r *Replica) error {
	limit := uint64(ch.At.Add(replicaAheadMax).UnixNano())
	for _, ns := range []int64{r.ID.Time().UnixNano(), r.Modified.UnixNano(), r.Stamps.Tags, r.Stamps.Retention, r.Stamps.Hold} {
		if uint64(ns) > limit {
			return storeerr.Invalid("a replica of %v: set the clocks of both sites", rowconv.FromNS(ns))
		}
	}
	return nil
}

// placeImported protects the versions of clients and other sources, and prepares to replace an imported null version.
func placeImported(ctx context.Context, ch *keytxn.Change, r *Replica, m *row.Object) error {
	cur := ch.Current.Row
	m.NullVersion = r.Null
	if cur == nil {
		return nil
	}
	if m.NullVersion && cur.NullVersion {
		m.Version = new(r.ID.Above(cur.Version))[:]
	}
	byClient := func(m *row.Object) bool { return !m.Replication.GetImported() && !m.Replication.GetByLifecycle() }
	onTop := bytes.Compare(m.Version, cur.Version) > 0
	if onTop && byClient(cur) {
		return ErrClientVersion
	}
	if r.Replaces == nil && ofOtherSource(cur, r.Source) {
		return ErrOtherSource
	}
	if m.NullVersion && cur.NullVersion {
		return r.mayReplace(cur)
	}
	at := keytxn.OtherKey(ch.Partition, ch.Key, cur, rowconv.NullVersion)
	if !m.NullVersion || at == nil {
		return nil
	}
	old, err := ch.Other(ctx, at)
	if err != nil {
		return err
	}
	if err := r.mayReplace(old.Row); err != nil || onTop { // on top, displace drops it
		return err
	}
	return ch.DropOther(old, at)
}

func (s *Service) admitReplica(ctx context.Context, ch *keytxn.Change, r *Replica, m *row.Object) error {
	if !rowconv.VersioningEnabled(ch.Versioning) && !(r.Imported && (r.Null || ch.Versioning == row.Bucket_SUSPENDED)) {
		s.Catalog.Forget(ch.BucketName) // it may be out of date
		return storeerr.ErrBucketState
	}
	if r.ETag != "" && !rowconv.MasksETag(m.Encryption) && r.ETag != rowconv.ETag(m.EtagMd5, m.EtagParts) {
		return storeerr.ErrBadDigest
	}
	if _, err := ch.ByID(ctx, r.ID); err != storeerr.ErrNothing {
		return cmp.Or(err, storeerr.ErrReplicaExists)
	}
	tombstone := ch.Partition.Tombstone(ch.At, r.ID)
	if !r.Imported || ch.Current.Row != nil || ch.Repeated { // a new key of an import rarely has one, and the condition finds it
		if found, err := s.DB.GetIn(ctx, ch.Partition, tombstone); err != nil || found != nil {
			return cmp.Or(err, storeerr.ErrNoSuchVersion)
		}
	}
	ch.RowConds = append(ch.RowConds, len(ch.Conds))
	ch.Conds = append(ch.Conds, meta.Cond{Key: tombstone, Kind: meta.CondAbsent})
	return checkReplica(ch, r)
}

// mayReplace says why an imported null version must not take the place of old.
func (r *Replica) mayReplace(old *row.Object) error {
	switch {
	case !AuthorOf(old).Removable():
		return ErrClientVersion
	case r.Replaces != nil && !bytes.Equal(r.Replaces[:], old.Version), r.Replaces == nil && ofOtherSource(old, r.Source):
		return ErrOtherSource
	}
	return nil
}

// withReplicas runs fn on the right incarnation of a bucket.
func (s *Service) withReplicas(ctx context.Context, op, bucketName, key string, fn func(*catalog.Bucket) error) error {
	err := rowconv.CheckKey(key)
	if err == nil {
		err = s.Catalog.Reading(ctx, bucketName, storeerr.ErrNoSuchVersion, fn)
	}
	return storeerr.Wrap(op, storeerr.Subject(bucketName, key), err)
}

// PutMarker stores the replica of a delete marker. Errors: ErrNoSuchBucket,
// ErrBucketState (versioning is not enabled), ErrReplicaExists, ErrNoSuchVersion (it was just
// deleted by Delete).
func (s *Service) PutMarker(ctx context.Context, bucketName, key, owner string, r *Replica) error {
	return s.withReplicas(ctx, "put replica", bucketName, key, func(b *catalog.Bucket) error {
		return s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
			m := &row.Object{DeleteMarker: true, Owner: owner}
			if err := s.Put(ctx, ch, r, m, content.Content{}); err != nil {
				return err
			}
			return ch.NotifyRemoved(ctx, m, true)
		})
	})
}

// Merge gives a version the tags, retention and legal hold of r, each where r's is the
// newer one. A retention in compliance mode that still holds gives way to a longer one only.
// Errors: ErrNoSuchBucket, ErrNoSuchVersion, ErrNoObjectLock, ErrLocked (a retention in
// governance mode would be shortened without bypass).
func (s *Service) Merge(ctx context.Context, bucketName, key string, r *Replica, bypass bool) error {
	return s.withReplicas(ctx, "merge replica", bucketName, key, func(b *catalog.Bucket) error {
		return s.changeByID(ctx, b, key, r.ID, func(ch *keytxn.Change, m *row.Object) error {
			if err := checkReplica(ch, r); err != nil || m.DeleteMarker {
				return err
			}
			if r.Imported && ofOtherSource(m, r.Source) {
				return ErrOtherSource
			}
			tags, own := rowconv.RowTags(r.Tags), m.Replication
			if cmp.Or(cmp.Compare(r.Stamps.Tags, own.TagsNs), rowconv.CompareTags(tags, m.Attributes.GetTags())) > 0 {
				m.Attributes = cmp.Or(m.Attributes, &row.Attributes{})
				m.Attributes.Tags, own.TagsNs = tags, r.Stamps.Tags
			}
			ch.Bypass = bypass
			return mergeLock(ch, m, r)
		})
	})
}

func mergeLock(ch *keytxn.Change, m *row.Object, r *Replica) error {
	l, own := rowconv.LockOf(m.Lock, m.ModifiedNs), m.Replication
	binding := func(l rowconv.Lock) time.Time {
		if l.Mode == rowconv.Compliance && l.Until.After(ch.At) {
			return l.Until
		}
		return time.Time{}
	}
	if cmp.Or(binding(r.Lock).Compare(binding(l)), cmp.Compare(r.Stamps.Retention, own.RetentionNs), r.Lock.Until.Compare(l.Until)) > 0 {
		var locked error
		if r.Lock.Until.Before(l.Until) {
			locked = ch.CheckLock(rowconv.Lock{Mode: l.Mode, Until: l.Until})
		}
		switch {
		case locked == nil:
			if ch.Bypass && l.Governed(ch.At) {
				own.BypassedNs = r.Stamps.Retention
			}
			l.Mode, l.Until, own.RetentionNs = r.Lock.Mode, r.Lock.Until, r.Stamps.Retention
		case r.KeepLonger: // it becomes the later change, so that two sites agree on it
			own.RetentionNs = max(own.RetentionNs, r.Stamps.Retention) + 1
		default:
			return locked
		}
	}
	if cmp.Or(cmp.Compare(r.Stamps.Hold, own.HoldNs), cmp.Compare(r.Lock.Hold, l.Hold)) > 0 { // ON sorts last
		l.Hold, own.HoldNs = r.Lock.Hold, r.Stamps.Hold
	}
	if ch.Versioning == row.Bucket_LOCKED {
		m.Lock = rowconv.RowLock(l)
	} else if l.Mode != "" || l.Hold == rowconv.HoldOn {
		return storeerr.ErrNoObjectLock
	}
	return nil
}

// Delete deletes a version by its id, if it is there, and rejects a replica of it for
// an hour at least: one may still be in flight. Errors: ErrNoSuchBucket, ErrLocked.
func (s *Service) Delete(ctx context.Context, bucketName, key string, id row.VersionID, bypass bool) error {
	return s.withReplicas(ctx, "delete replica", bucketName, key, func(b *catalog.Bucket) error {
		return s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
			for _, at := range []time.Time{ch.At, ch.At.Add(row.TombstonePeriod)} {
				if err := ch.Write(ch.Partition.Tombstone(at, id), &row.Mark{Format: row.Format}); err != nil {
					return err
				}
			}
			version := id.String()
			if cur := ch.Current.Row; bytes.Equal(cur.GetNullAt(), id[:]) || cur.GetNullVersion() && bytes.Equal(cur.Version, id[:]) {
				version = rowconv.NullVersion
			}
			ch.Bypass = bypass
			if _, err := ch.DeleteVersion(ctx, version); err != storeerr.ErrNothing {
				return err
			}
			return nil
		})
	})
}

// Put is Put for a version that has its id. It takes nothing away but an imported null version.
func (s *Service) Put(ctx context.Context, ch *keytxn.Change, r *Replica, m *row.Object, c content.Content) error {
	cur := ch.Current.Row
	ch.ForeignID, ch.OwnLock = true, r.Imported && !r.DefaultLock
	if err := s.admitReplica(ctx, ch, r, m); err != nil {
		return err
	}
	m.Format, m.Version, m.ModifiedNs, m.NullAt, m.DueNs = row.Format, r.ID[:], r.Modified.UnixNano(), nil, 0
	m.NullVersion = r.Null && !cur.GetNullVersion() && len(cur.GetNullAt()) == 0
	m.Replication = &row.Replication{Replica: !r.Imported, Imported: r.Imported, TagsNs: r.Stamps.Tags, RetentionNs: r.Stamps.Retention, HoldNs: r.Stamps.Hold, Conditional: r.Conditional}
	if !m.DeleteMarker {
		m.Attributes.Tags, m.Lock = rowconv.RowTags(r.Tags), rowconv.RowLock(r.Lock)
	}
	if r.Imported {
		m.Replication.ImportSource = r.Source
		if err := placeImported(ctx, ch, r, m); err != nil {
			return err
		}
	}
	if bytes.Compare(m.Version, cur.GetVersion()) > 0 {
		return ch.PutOnTop(ctx, m, c)
	}
	if err := ch.ApplyLock(ctx, m); err != nil {
		return err
	}
	if err := ch.SetContent(m, c); err != nil {
		return err
	}
	ch.Tally(m, false, 1)
	// The current row is written too: whoever has read the older versions depends on it.
	top := proto.CloneOf(cur)
	if m.NullVersion {
		top.NullAt = m.Version
	}
	if ch.Rules.Touches(ch.Key) {
		ch.Visited, ch.Next = true, keytxn.Soonest(ch.At.UnixNano())
	}
	return errors.Join(reportCovered(ch, r, m), ch.StoreCurrent(top), ch.Write(ch.Partition.OldObject(ch.Key, r.ID), m))
}
