package store

import (
	"context"
	"time"

	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/replication/replicastore"
	"ashlar/s3gw/store/row"
)

// ErrReplicaExists says that the bucket has a version of the replica's id.
var ErrReplicaExists = storeerr.ErrReplicaExists

// ErrClientVersion says that an imported version would cover or replace one that a client wrote.
var ErrClientVersion = replicastore.ErrClientVersion

// ErrOtherSource says that an import would change or cover a version that another source brought.
var ErrOtherSource = replicastore.ErrOtherSource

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
	// DefaultLock gives an imported version the default retention after all.
	DefaultLock bool
	// Source marks an imported version. It covers, replaces and changes no version with another mark.
	// 0 is the mark of versions whose source is not known, and every source may continue those.
	Source uint64
	// Replaces, if set, is the id that the key's null version must have if this one replaces it.
	// The sender has then seen the key, so the marks are not compared.
	Replaces *VersionID
	// Conditional is that of Replication.
	Conditional bool
}

// PutMarkerReplica stores the replica of a delete marker. Errors: ErrNoSuchBucket,
// ErrBucketState (versioning is not enabled), ErrReplicaExists, ErrNoSuchVersion (it was just
// deleted by DeleteReplica).
func (s *Store) PutMarkerReplica(ctx context.Context, bucketName, key, owner string, r *Replica) error {
	return s.replicas.PutMarker(ctx, bucketName, key, owner, r.internal())
}

// MergeReplica gives a version the tags, retention and legal hold of r, each where r's is the
// newer one. A retention in compliance mode that still holds gives way to a longer one only.
// Errors: ErrNoSuchBucket, ErrNoSuchVersion, ErrNoObjectLock, ErrLocked (a retention in
// governance mode would be shortened without bypass).
func (s *Store) MergeReplica(ctx context.Context, bucketName, key string, r *Replica, bypass bool) error {
	return s.replicas.Merge(ctx, bucketName, key, r.internal(), bypass)
}

// DeleteReplica deletes a version by its id, if it is there, and rejects a replica of it for
// an hour at least: one may still be in flight. Errors: ErrNoSuchBucket, ErrLocked.
func (s *Store) DeleteReplica(ctx context.Context, bucketName, key string, id VersionID, bypass bool) error {
	return s.replicas.Delete(ctx, bucketName, key, id, bypass)
}

// putVersion adds a new version to a change: as a replica if r is not nil.
func (s *Store) putVersion(ctx context.Context, ch *keytxn.Change, r *Replica, m *row.Object, c content.Content) error {
	if r != nil {
		return s.replicas.Put(ctx, ch, r.internal(), m, c)
	}
	return ch.Put(ctx, m, c)
}

func (r *Replica) internal() *replicastore.Replica {
	return &replicastore.Replica{
		ID: r.ID, Modified: r.Modified, Null: r.Null, ETag: r.ETag, Tags: r.Tags, Lock: r.Lock.internal(), Stamps: r.Stamps,
		KeepLonger: r.KeepLonger, Imported: r.Imported, DefaultLock: r.DefaultLock, Source: r.Source, Replaces: r.Replaces, Conditional: r.Conditional,
	}
}
