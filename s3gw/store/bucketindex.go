package store

import (
	"context"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
)

// IndexBuilder returns the job that completes the index of buckets.
func (s *Store) IndexBuilder() *job.Worker { return s.catalog.Index.Builder(s.db.Jobs) }

// AccessSweeper returns the job that deletes the copies of access settings that no recovery needs.
func AccessSweeper(r *job.Runner) *job.Worker { return r.Worker(catalog.AccessSweep(r)) }

// EachSource calls fn for the buckets of all accounts that replicate, or are bound, to a bucket of
// this name at any target.
func (s *Store) EachSource(ctx context.Context, destination string, fn func(*Access) error) error {
	return s.catalog.EachSource(ctx, destination, func(b *catalog.Bucket) error { return fn(new(accessOf(b))) })
}
