package store

import (
	"context"
	"fmt"
	"time"

	"github.com/zeebo/xxh3"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/replication/replicastore"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store/row"
)

// What each version knows of its copies. Package replicastore has the transactions.

// VersionID is the id of a version. The null version has one too, which clients never see.
type VersionID = row.VersionID

// ParseVersionID reads what VersionID.String prints.
func ParseVersionID(text string) (VersionID, bool) { return row.ParseVersionID(text) }

// Stamps say when tags, retention and legal hold were last set, in nanoseconds; 0 is with the
// version itself. They order changes that were made on two sites.
type Stamps = replicastore.Stamps

// Replication is what replication knows of a version.
type Replication struct {
	ID VersionID
	// Replica says that the version came from another bucket.
	Replica    bool
	Stamps     Stamps
	Deliveries []Delivery
	// ByLifecycle says that the version is a delete marker that a lifecycle rule made.
	ByLifecycle bool
	// Bypassed is Stamps.Retention of the last change that bypassed a governance retention.
	Bypassed int64
	// Author says who wrote the version.
	Author Author
	// Source is Replica.Source of an imported version.
	Source uint64
	// Conditional says that the version was written with If-Match or If-None-Match.
	Conditional bool
}

// Delivery says how far a version has come to one remote.
type Delivery struct {
	Remote uint64
	// Version is the id of the copy, and Sent when that was made; empty if there is none.
	Version string
	Sent    time.Time
	// Digest is the Object.Digest that the copy has.
	Digest uint64
	// Failed says that the last attempt was rejected.
	Failed bool
	// Generation is that of the remote, and Stamps are those that the copy has. Both are zero
	// if version 2 made the delivery.
	Generation int64
	Stamps     Stamps
}

// Delivery returns that to a remote; it is otherwise zero if nothing was sent.
func (r *Replication) Delivery(remote uint64) Delivery {
	for _, d := range r.Deliveries {
		if d.Remote == remote {
			return d
		}
	}
	return Delivery{Remote: remote}
}

// Digest changes whenever the copies of a version have to be brought up to date.
func (o *Object) Digest(c *replication.Config) uint64 {
	s := o.Replication.Stamps
	return xxh3.HashString(fmt.Sprintf("%q %s %d %s %d %d %d %d", o.Tags, o.Lock.Mode, o.Lock.Until.UnixMilli(), o.Lock.Hold,
		s.Tags, s.Retention, s.Hold, c.Resync.UnixMilli()))
}

// Delivered reports whether the bucket that a remote is now has the version as it is now.
func (o *Object) Delivered(c *replication.Config, remote int) bool {
	to := &c.Remotes[remote]
	switch d := o.Replication.Delivery(to.ID()); {
	case d.Digest != o.Digest(c):
		return false
	case d.Generation != 0:
		return d.Generation == to.Generation()
	default:
		return !d.Sent.Before(to.Renewed) && (to.Native || replication.PortableKey(o.Key))
	}
}

// Governed reports whether the lock has a governance retention that is in force at a moment.
func (l Lock) Governed(at time.Time) bool { return l.internal().Governed(at) }

// EncryptedBy reports whether the content is encrypted in that mode.
func (o *Object) EncryptedBy(mode EncryptionMode) bool {
	return o.Encryption != nil && o.Encryption.Mode == mode
}

// ReplicationRule returns the rule that selects the version for a remote, or nil.
func (o *Object) ReplicationRule(c *replication.Config, remote int) *replication.Rule {
	return c.Match(remote, &replication.Version{Key: o.Key, Tags: o.Tags, Modified: o.Modified, Marker: o.DeleteMarker, KMS: o.EncryptedBy(SSEKMS)})
}

// describeReplication fills in Replication and ReplicationStatus.
func describeReplication(b *catalog.Bucket, o *Object, m *row.Object) {
	r := m.Replication
	o.Replication = Replication{ID: VersionID(m.Version), Replica: r.GetReplica(), Stamps: Stamps{Tags: r.GetTagsNs(), Retention: r.GetRetentionNs(), Hold: r.GetHoldNs()}}
	o.Replication.ByLifecycle, o.Replication.Bypassed = r.GetByLifecycle(), r.GetBypassedNs()
	o.Replication.Author, o.Replication.Source = Author(replicastore.AuthorOf(m)), r.GetImportSource()
	o.Replication.Conditional = r.GetConditional()
	for _, d := range r.GetDeliveries() {
		o.Replication.Deliveries = append(o.Replication.Deliveries, Delivery{
			d.Remote, d.Version, rowconv.FromNS(d.SentNs), d.Digest, d.Failed, d.Generation, Stamps{Tags: d.TagsNs, Retention: d.RetentionNs, Hold: d.HoldNs},
		})
	}
	if r.GetReplica() {
		o.ReplicationStatus = replication.Replica
	} else if b.Replication != nil {
		o.ReplicationStatus = o.statusUnder(b.Replication)
	}
}

func (o *Object) statusUnder(c *replication.Config) (status string) {
	for i := range c.Remotes {
		switch d := o.Replication.Delivery(c.Remotes[i].ID()); {
		case o.ReplicationRule(c, i) == nil:
		case o.Replication.ByLifecycle && !o.Delivered(c, i): // only some targets ask for it
		case d.Failed, o.EncryptedBy(SSEC): // nobody here can read it
			return replication.Failed
		case !o.Delivered(c, i):
			status = replication.Pending
		case status == "":
			status = replication.Completed
		}
	}
	return status
}

// awaitsReplication reports whether a version has yet to be sent. Lifecycle rules spare it.
func awaitsReplication(b *catalog.Bucket, key string, m *row.Object) bool {
	if b.Replication == nil {
		return false
	}
	o := listed(b, key, m, false)
	return o.ReplicationStatus == replication.Pending || o.ReplicationStatus == replication.Failed
}

// Version returns a version or a delete marker as it is now, fit for OpenObject. The zero id is
// the current one. Errors: ErrNoSuchVersion.
func (f *Feed) Version(ctx context.Context, key string, id VersionID) (Object, error) {
	found, latest, err := f.s.replicas.Version(ctx, f.b, key, id)
	if err != nil {
		return Object{}, err
	}
	o := openable(f.b, key, found)
	o.Latest = latest
	return o, nil
}

// SetDelivery notes how far a version has come to a remote. That is no change in the feed.
// Errors: ErrNoSuchVersion.
func (f *Feed) SetDelivery(ctx context.Context, key string, id VersionID, d Delivery) error {
	next := &row.Delivery{
		Remote: d.Remote, Version: d.Version, Digest: d.Digest, Failed: d.Failed,
		Generation: d.Generation, TagsNs: d.Stamps.Tags, RetentionNs: d.Stamps.Retention, HoldNs: d.Stamps.Hold,
	}
	if !d.Sent.IsZero() {
		next.SentNs = d.Sent.UnixNano()
	}
	return f.s.replicas.SetDelivery(ctx, f.b, key, id, next)
}

// SetByLifecycle flags a delete marker that a lifecycle rule made on a gateway of version 2.
// That is no change in the feed. Errors: ErrNoSuchVersion.
func (f *Feed) SetByLifecycle(ctx context.Context, key string, id VersionID) error {
	return f.s.replicas.SetByLifecycle(ctx, f.b, key, id)
}

// Identity tells a bucket from every other one, in any cluster. A restore or recovery of the
// metadata changes it, because the bucket may then lack what was written last.
func (s *Store) Identity(b *Bucket) string {
	return s.feeds.Identity(b.ID)
}

// EachBucket calls fn for the buckets of all accounts.
func (s *Store) EachBucket(ctx context.Context, fn func(*Access) error) error {
	return s.catalog.EachBucket(ctx, asAccess(fn))
}

// EachIntactBucket is EachBucket, but skips the rows that cannot be decoded. No request can use those either.
func (s *Store) EachIntactBucket(ctx context.Context, fn func(*Access) error) error {
	return s.catalog.EachIntactBucket(ctx, asAccess(fn))
}

// asAccess adapts fn to the catalog's buckets.
func asAccess(fn func(*Access) error) func(*catalog.Bucket) error {
	return func(b *catalog.Bucket) error { return fn(new(accessOf(b))) }
}
