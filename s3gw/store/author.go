package store

import (
	"context"

	"ashlar/s3gw/internal/replication/replicastore"
)

// Author says who wrote a version, as far as an import has to know.
type Author string

// The authors. They appear in listings for `ashlar import`.
const (
	AuthorClient    = Author(replicastore.AuthorClient)    // a client, or replication
	AuthorImport    = Author(replicastore.AuthorImport)    // an import
	AuthorEdited    = Author(replicastore.AuthorEdited)    // an import, and a client has since changed its tags or lock
	AuthorLifecycle = Author(replicastore.AuthorLifecycle) // it is the delete marker of a lifecycle rule
)

// Removable reports whether RemoveImported accepts a version of this author.
func (a Author) Removable() bool { return replicastore.Author(a).Removable() }

// RemoveImported deletes a version, if it is there, that an import or a lifecycle rule wrote. A later
// import may bring it again. Errors: ErrNoSuchBucket, ErrClientVersion, ErrLocked, ErrOtherSource (it has the mark of a source).
func (s *Store) RemoveImported(ctx context.Context, bucketName, key string, id VersionID) error {
	return s.RemoveImportedFrom(ctx, bucketName, key, id, 0)
}

// RemoveImportedFrom is RemoveImported that also accepts a version with the mark of this source.
func (s *Store) RemoveImportedFrom(ctx context.Context, bucketName, key string, id VersionID, source uint64) error {
	return s.replicas.RemoveImportedFrom(ctx, bucketName, key, id, source)
}
