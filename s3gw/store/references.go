package store

import (
	"context"
	"iter"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/s3gw/internal/objectdata/striperefs"
)

// References tells what refers to the stripes of an upload. It is how the
// daemons, which know no objects, ask before they free anything: the trash
// worker, and the search for orphans. Package striperefs explains why it misses nothing.
type References struct{ finder *striperefs.Finder }

// NewReferences returns References over the metadata.
func NewReferences(m meta.Store) *References {
	return &References{striperefs.New(m)}
}

// Reference is one row that refers to writes.
type Reference = striperefs.Reference

// Refers reports for each extent, of which Write and Part matter, whether a
// version of the key or a part of an upload refers to it. The trash is not asked.
func (r *References) Refers(ctx context.Context, id ashlar.BucketID, key string, extents []ashlar.Extent) ([]bool, error) {
	return r.finder.Refers(ctx, id, key, extents)
}

// VersionExtents returns the extents of all versions of the key. An inline version has none.
func (r *References) VersionExtents(ctx context.Context, id ashlar.BucketID, key string) (extents []ashlar.Extent, err error) {
	return r.finder.VersionExtents(ctx, id, key)
}

// VersionsAround returns the extents of the few versions that can refer to some trash entries of one key, or can
// need their pieces. It reports false unless it is certain that nothing refers to an entry.
func (r *References) VersionsAround(ctx context.Context, entries []trash.Entry, recovered time.Time) ([]ashlar.Extent, bool) {
	return r.finder.VersionsAround(ctx, entries, recovered)
}

// Each calls fn for every row of a key that refers to stripes: of the uploads,
// those parts that are asked for, or all if parts is nil, and then the versions.
// In a bucket that is gone there are none.
func (r *References) Each(ctx context.Context, id ashlar.BucketID, key string, parts map[uint32]bool, fn func(Reference)) error {
	return r.finder.Each(ctx, id, key, parts, fn)
}

// Owners walks through the rows of all buckets and returns the owners of those writes
// that one of them refers to.
func (r *References) Owners(ctx context.Context, writes map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
	return r.finder.Owners(ctx, writes)
}

// Extents calls fn with the extents of every part and version on some shards, until fn fails.
// A shard that cannot be read does not keep the others from being read. A partition counts for the
// shards that it has left lately too, so that calls for all shards miss none that moves between them.
func (r *References) Extents(ctx context.Context, shards []ashlar.ShardID, fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	return r.finder.Extents(ctx, shards, fn)
}

// ListPartitions calls fn with an entry for every partition, and with its shard, until fn fails. Fn must not keep it.
func (r *References) ListPartitions(ctx context.Context, fn func(shard ashlar.ShardID, entry []byte) error) error {
	return r.finder.ListPartitions(ctx, fn)
}

// ListedExtents is Extents for some entries of ListPartitions, so it does not read all buckets. It follows a
// partition that has split or moved since. A recovery of a shard outdates the entries.
func (r *References) ListedExtents(ctx context.Context, entries iter.Seq2[[]byte, error], fn func(ashlar.BucketID, string, []ashlar.Extent) error) error {
	return r.finder.ListedExtents(ctx, entries, fn)
}

// Name returns the name of a bucket, empty if there is none of that id.
func (r *References) Name(ctx context.Context, id ashlar.BucketID) (string, error) {
	return r.finder.Name(ctx, id)
}

// ByName returns the id of a bucket, for people who name it.
func (r *References) ByName(ctx context.Context, name string) (ashlar.BucketID, error) {
	return r.finder.ByName(ctx, name)
}
