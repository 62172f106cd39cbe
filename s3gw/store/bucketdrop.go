package store

import "context"

// DeleteBucket deletes an empty bucket; uploads that are open end with it. It
// returns ErrNoSuchBucket, or ErrBucketNotEmpty if the bucket holds objects,
// versions or delete markers. The steps are
// described in package row; whoever meets a deletion that stopped half-way
// carries it on.
func (s *Store) DeleteBucket(ctx context.Context, name string) error {
	return fail("delete bucket", name, s.catalog.Delete(ctx, name, false))
}

// DeleteUnusedBucket is DeleteBucket that also returns ErrBucketNotEmpty for an open upload.
func (s *Store) DeleteUnusedBucket(ctx context.Context, name string) error {
	return fail("delete bucket", name, s.catalog.Delete(ctx, name, true))
}
