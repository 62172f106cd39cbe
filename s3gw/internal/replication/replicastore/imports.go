package replicastore

import (
	"context"
	"errors"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Author says who wrote a version, as far as an import has to know.
type Author string

// The authors. They appear in listings for `ashlar import`.
const (
	AuthorClient    Author = "client"    // a client, or replication
	AuthorImport    Author = "import"    // an import
	AuthorEdited    Author = "edited"    // an import, and a client has since changed its tags or lock
	AuthorLifecycle Author = "lifecycle" // it is the delete marker of a lifecycle rule
)

// importStampMax separates the stamps of imports, in milliseconds, from those of clients, in nanoseconds.
const importStampMax = 1e15

// Removable reports whether RemoveImported accepts a version of this author.
func (a Author) Removable() bool { return a == AuthorImport || a == AuthorLifecycle }

func AuthorOf(m *row.Object) Author {
	switch r := m.GetReplication(); {
	case r.GetByLifecycle():
		return AuthorLifecycle
	case !r.GetImported():
		return AuthorClient
	case max(r.TagsNs, r.RetentionNs, r.HoldNs) > importStampMax:
		return AuthorEdited
	}
	return AuthorImport
}

// ofOtherSource reports whether a version has the mark of a source, and not of this one.
func ofOtherSource(m *row.Object, source uint64) bool {
	mark := m.GetReplication().GetImportSource()
	return mark != 0 && mark != source
}

// RemoveImportedFrom is RemoveImported that also accepts a version with the mark of this source.
func (s *Service) RemoveImportedFrom(ctx context.Context, bucketName, key string, id row.VersionID, source uint64) error {
	err := s.withReplicas(ctx, "remove imported", bucketName, key, func(b *catalog.Bucket) error {
		err := s.Txns.Mutate(ctx, b, key, func(ch *keytxn.Change) error {
			found, err := ch.ByID(ctx, id)
			if err != nil {
				return err
			}
			if !AuthorOf(found.Row).Removable() {
				return ErrClientVersion
			}
			if ofOtherSource(found.Row, source) {
				return ErrOtherSource
			}
			_, err = ch.DeleteVersion(ctx, rowconv.VersionOf(found.Row))
			return err
		})
		if err == storeerr.ErrNothing {
			return s.Catalog.Absent(ctx, b.PartitionOf(key), storeerr.ErrNoSuchVersion)
		}
		return err
	})
	if errors.Is(err, storeerr.ErrNoSuchVersion) {
		return nil
	}
	return err
}
