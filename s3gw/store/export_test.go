package store

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/reseal"
	"ashlar/s3gw/store/row"
)

// Tests that use package storetest must be in package store_test, because that fixture imports this package.
// These names are for them.

const (
	DoneKeep  = doneKeep
	TidyEvery = tidyEvery
)

var (
	AccessOf    = accessOf
	JudgeSource = judgeSource
	Masks       = masks
	RowLock     = rowLock
)

func NewResealJob(m meta.Store, fn Resealer) *reseal.Job {
	return newResealing(m, fn).job
}

func (s *Store) AfterUpload(ctx context.Context, b *catalog.Bucket, key string, id VersionID) {
	s.afterUpload(ctx, b, &openUpload{Upload: Upload{Key: key}, id: id})
}

func (s *Store) ForgetUploads(ctx context.Context, p metadb.Partition) error { return s.forget(ctx, p) }

func (s *Store) CurrentRow(ctx context.Context, p metadb.Partition, key string) (*row.Object, error) {
	return currentRow(ctx, s.db, p, key)
}
