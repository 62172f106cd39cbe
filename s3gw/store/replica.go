package store

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// The receiving side of replication. Versions keep their ids, and the highest id of a key is
// current, so two buckets with the same versions agree in whatever order they came.

// ErrReplicaExists says that the bucket has a version of the replica's id.
var ErrReplicaExists = errors.New("the bucket has the version already")

// ErrClientVersion says that an imported version would cover or replace one that a client wrote.
var ErrClientVersion = errors.New("a client has written the key")

// ErrOtherSource says that an import would change or cover a version that another source brought.
var ErrOtherSource = errors.New("another source has brought the key")

// replicaAheadMax bounds how far the clock of another site may be ahead.
const replicaAheadMax = 24 * time.Hour

// Replica says which version of another bucket a write is.
type Replica struct {
	ID       VersionID
	Modified time.Time
	// Null asks that it be the null version. It gets its id instead if the key has another one.
	Null bool
	// ETag is what the content must have, unless it is empty or encryption masks it.
	ETag   string
	Tags   map[string]string
	Lock   Lock
	Stamps Stamps
	// KeepLonger has MergeReplica keep a longer governance retention instead of failing.
	KeepLonger bool
	// Imported says that the version moves here from another store. It is no replica afterwards,
	// gets no default retention, and never covers or replaces what a client wrote. As the null
	// version it replaces an imported one, and needs no versioning.
	Imported bool
	// Source marks an imported version. It covers, replaces and changes no version with another mark.
	// 0 is the mark of versions whose source is not known, and every source may continue those.
	Source uint64
	// Replaces, if set, is the id that the key's null version must have if this one replaces it.
	// The sender has then seen the key, so the marks are not compared.
	Replaces *VersionID
	// Conditional is that of Replication.
	Conditional bool
}

func (ch *change) checkReplica(r *Replica) error {
	limit := uint64(ch.at.Add(replicaAheadMax).UnixNano())
	for _, ns := range []int64{r.ID.Time().UnixNano(), r.Modified.UnixNano(), r.Stamps.Tags, r.Stamps.Retention, r.Stamps.Hold} {
		if uint64(ns) > limit {
			return invalid("a replica of %v: set the clocks of both sites", fromNS(ns))
		}
	}
	return nil
}

// putReplica is put for a version that has its id. It takes nothing away but an imported null version.
func (ch *change) putReplica(ctx context.Context, m *row.Object, extents []ashlar.Extent, sums, salts []byte) error {
	r, cur := ch.replica, ch.cur.row
	if err := ch.admitReplica(ctx, m); err != nil {
		return err
	}
	m.Format, m.Version, m.ModifiedNs, m.NullAt, m.DueNs = row.Format, r.ID[:], r.Modified.UnixNano(), nil, 0
	m.NullVersion = r.Null && !cur.GetNullVersion() && len(cur.GetNullAt()) == 0
	m.Replication = &row.Replication{Replica: !r.Imported, Imported: r.Imported, TagsNs: r.Stamps.Tags, RetentionNs: r.Stamps.Retention, HoldNs: r.Stamps.Hold, Conditional: r.Conditional}
	if !m.DeleteMarker {
		m.Attributes.Tags, m.Lock = rowTags(r.Tags), rowLock(r.Lock)
	}
	if r.Imported {
		m.Replication.ImportSource = r.Source
		if err := ch.placeImported(ctx, m); err != nil {
			return err
		}
	}
	if bytes.Compare(m.Version, cur.GetVersion()) > 0 {
		return ch.putOnTop(ctx, m, extents, sums, salts)
	}
	if err := ch.lock(ctx, m); err != nil {
		return err
	}
	if err := ch.setContent(m, extents, sums, salts); err != nil {
		return err
	}
	ch.tally(m, false, 1)
	// The current row is written too: whoever has read the older versions depends on it.
	top := proto.CloneOf(cur)
	if m.NullVersion {
		top.NullAt = m.Version
	}
	if ch.life.Touches(ch.key) {
		ch.visited, ch.next = true, soonest(ch.at.UnixNano())
	}
	return errors.Join(ch.reportCovered(m), ch.storeCurrent(top), ch.store(ch.sl.OldObject(ch.key, r.ID), m))
}

// placeImported protects the versions of clients and other sources, and prepares to replace an imported null version.
func (ch *change) placeImported(ctx context.Context, m *row.Object) error {
	cur := ch.cur.row
	if m.NullVersion = ch.replica.Null; cur == nil {
		return nil
	}
	if m.NullVersion && cur.NullVersion {
		m.Version = new(ch.replica.ID.Above(cur.Version))[:]
	}
	byClient := func(m *row.Object) bool { return !m.Replication.GetImported() && !m.Replication.GetByLifecycle() }
	onTop := bytes.Compare(m.Version, cur.Version) > 0
	if onTop && byClient(cur) {
		return ErrClientVersion
	}
	if ch.replica.Replaces == nil && ofOtherSource(cur, ch.replica.Source) {
		return ErrOtherSource
	}
	if m.NullVersion && cur.NullVersion {
		return ch.replica.mayReplace(cur)
	}
	at := otherKey(ch.sl, ch.key, cur, NullVersion)
	if !m.NullVersion || at == nil {
		return nil
	}
	old, err := ch.other(ctx, at)
	if err != nil {
		return err
	}
	if err := ch.replica.mayReplace(old.row); err != nil || onTop { // on top, displace drops it
		return err
	}
	return ch.dropOther(old, at)
}

// mayReplace says why an imported null version must not take the place of old.
func (r *Replica) mayReplace(old *row.Object) error {
	switch {
	case !authorOf(old).Removable():
		return ErrClientVersion
	case r.Replaces != nil && !bytes.Equal(r.Replaces[:], old.Version), r.Replaces == nil && ofOtherSource(old, r.Source):
		return ErrOtherSource
	}
	return nil
}

func (ch *change) admitReplica(ctx context.Context, m *row.Object) error {
	r := ch.replica
	if !enabled(ch.versioning) && !(r.Imported && (r.Null || ch.versioning == row.Bucket_SUSPENDED)) {
		ch.s.buckets.drop(ch.bucket) // it may be out of date
		return ErrBucketState
	}
	if r.ETag != "" && !masks(encryptions[m.Encryption.GetMode()]) && r.ETag != etag(m.EtagMd5, m.EtagParts) {
		return ErrBadDigest
	}
	if _, err := ch.byID(ctx, r.ID); err != errNothing {
		return cmp.Or(err, ErrReplicaExists)
	}
	tombstone := ch.sl.Tombstone(ch.at, r.ID)
	if !r.Imported || ch.cur.row != nil || ch.repeated { // a new key of an import rarely has one, and the condition finds it
		if found, err := ch.s.getIn(ctx, ch.sl, tombstone); err != nil || found != nil {
			return cmp.Or(err, ErrNoSuchVersion)
		}
	}
	ch.rows = append(ch.rows, len(ch.Conds))
	ch.Conds = append(ch.Conds, meta.Cond{Key: tombstone, Kind: meta.CondAbsent})
	return ch.checkReplica(r)
}

// withReplicas runs fn on the right incarnation of a bucket.
func (s *Store) withReplicas(ctx context.Context, op, bucketName, key string, fn func(*bucket) error) error {
	err := checkKey(key)
	if err == nil {
		err = s.reading(ctx, bucketName, ErrNoSuchVersion, fn)
	}
	return fail(op, named(bucketName, key), err)
}

// PutMarkerReplica stores the replica of a delete marker. Errors: ErrNoSuchBucket,
// ErrBucketState (versioning is not enabled), ErrReplicaExists, ErrNoSuchVersion (it was just
// deleted by DeleteReplica).
func (s *Store) PutMarkerReplica(ctx context.Context, bucketName, key, owner string, r *Replica) error {
	return s.withReplicas(ctx, "put replica", bucketName, key, func(b *bucket) error {
		return s.mutate(ctx, b, key, func(ch *change) error {
			m := &row.Object{DeleteMarker: true, Owner: owner}
			ch.replica = r
			if err := ch.put(ctx, m, nil, nil, nil); err != nil {
				return err
			}
			return ch.tellRemoved(ctx, m, true)
		})
	})
}

// MergeReplica gives a version the tags, retention and legal hold of r, each where r's is the
// newer one. A retention in compliance mode that still holds gives way to a longer one only.
// Errors: ErrNoSuchBucket, ErrNoSuchVersion, ErrNoObjectLock, ErrLocked (a retention in
// governance mode would be shortened without bypass).
func (s *Store) MergeReplica(ctx context.Context, bucketName, key string, r *Replica, bypass bool) error {
	return s.withReplicas(ctx, "merge replica", bucketName, key, func(b *bucket) error {
		return s.changeByID(ctx, b, key, r.ID, func(ch *change, m *row.Object) error {
			if err := ch.checkReplica(r); err != nil || m.DeleteMarker {
				return err
			}
			if r.Imported && ofOtherSource(m, r.Source) {
				return ErrOtherSource
			}
			tags, own := rowTags(r.Tags), m.Replication
			if cmp.Or(cmp.Compare(r.Stamps.Tags, own.TagsNs), compareTags(tags, m.Attributes.GetTags())) > 0 {
				m.Attributes = cmp.Or(m.Attributes, &row.Attributes{})
				m.Attributes.Tags, own.TagsNs = tags, r.Stamps.Tags
			}
			ch.bypass = bypass
			return ch.mergeLock(m, r)
		})
	})
}

func compareTags(a, b []*row.Tag) int {
	return slices.CompareFunc(a, b, func(a, b *row.Tag) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.Value, b.Value))
	})
}

func (ch *change) mergeLock(m *row.Object, r *Replica) error {
	l, own := lock(m.Lock, m.ModifiedNs), m.Replication
	binding := func(l Lock) time.Time {
		if l.Mode == Compliance && l.Until.After(ch.at) {
			return l.Until
		}
		return time.Time{}
	}
	if cmp.Or(binding(r.Lock).Compare(binding(l)), cmp.Compare(r.Stamps.Retention, own.RetentionNs), r.Lock.Until.Compare(l.Until)) > 0 {
		var locked error
		if r.Lock.Until.Before(l.Until) {
			locked = ch.judgeLock(Lock{Mode: l.Mode, Until: l.Until})
		}
		switch {
		case locked == nil:
			if ch.bypass && l.Governed(ch.at) {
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
	if ch.versioning == row.Bucket_LOCKED {
		m.Lock = rowLock(l)
	} else if l.Mode != "" || l.Hold == HoldOn {
		return ErrNoObjectLock
	}
	return nil
}

// DeleteReplica deletes a version by its id, if it is there, and refuses a replica of it for
// an hour at least: one may still be on its way. Errors: ErrNoSuchBucket, ErrLocked.
func (s *Store) DeleteReplica(ctx context.Context, bucketName, key string, id VersionID, bypass bool) error {
	return s.withReplicas(ctx, "delete replica", bucketName, key, func(b *bucket) error {
		return s.mutate(ctx, b, key, func(ch *change) error {
			for _, at := range []time.Time{ch.at, ch.at.Add(row.TombstonePeriod)} {
				if err := ch.store(ch.sl.Tombstone(at, id), &row.Mark{Format: row.Format}); err != nil {
					return err
				}
			}
			version := id.String()
			if cur := ch.cur.row; bytes.Equal(cur.GetNullAt(), id[:]) || cur.GetNullVersion() && bytes.Equal(cur.Version, id[:]) {
				version = NullVersion
			}
			ch.bypass = bypass
			if _, err := ch.deleteVersion(ctx, version, Conditions{}); err != errNothing {
				return err
			}
			return nil
		})
	})
}
