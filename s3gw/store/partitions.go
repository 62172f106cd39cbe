package store

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/striperefs"
)

// What operators see of partitions, and ask of them. Package split does the work.

// Partitions is how the keys of a bucket are divided. Fields are only ever added.
type Partitions struct {
	Bucket     string      `json:"bucket"`
	Partitions []Partition `json:"partitions"`
	// Relocations are the splits, moves and merges in progress, and Relocation is the first of them.
	Relocation  *Relocation   `json:"relocation,omitempty"`
	Relocations []*Relocation `json:"relocations,omitempty"`
	// AtOnce is how many of them the gateways work on at the same time; 0 stands for one.
	AtOnce int `json:"at_once,omitempty"`
	// Merged is how many emptied partitions have merged into others.
	Merged uint64 `json:"merged,omitempty"`
}

// Partition is a share of a bucket's keys.
type Partition = split.Partition

// Relocation is a move to one shard, a split onto two, or a merge.
type Relocation = split.Progress

// ErrRelocating says that the partition is being split or moved.
var ErrRelocating = storeerr.ErrSplitting

// Partitions lists those of a bucket. Errors: ErrNoSuchBucket.
func (s *Store) Partitions(ctx context.Context, name string) (*Partitions, error) {
	list, err := s.splits.List(ctx, name)
	if err != nil {
		return nil, err
	}
	out := &Partitions{Bucket: name, Partitions: list.Partitions, AtOnce: list.AtOnce, Merged: list.Merged}
	for _, p := range list.Running {
		out.Relocations = append(out.Relocations, &p)
		out.Relocation = out.Relocations[0]
	}
	return out, nil
}

// SplitPartition begins to divide a partition by hash between the two smallest shards. One half keeps the
// number, the other gets the next free one. Errors: ErrNoSuchBucket, ErrRelocating; kinds besides:
// Invalid, Denied.
func (s *Store) SplitPartition(ctx context.Context, name string, number int) error {
	return s.splits.SplitByHash(ctx, name, number)
}

// SplitPartitionByRange is SplitPartition at the key in the middle, so listings do not cost more.
func (s *Store) SplitPartitionByRange(ctx context.Context, name string, number int) error {
	return s.splits.SplitByRange(ctx, name, number)
}

// MovePartition begins to move a partition, unless it is on that shard. Errors: those of SplitPartition.
func (s *Store) MovePartition(ctx context.Context, name string, number int, to ashlar.ShardID) error {
	return s.splits.Move(ctx, name, number, to)
}

// CancelRelocation cancels the splits and moves in a bucket. If the switch of one has begun, it
// cancels only the others and is Denied. Errors: ErrNoSuchBucket.
func (s *Store) CancelRelocation(ctx context.Context, name string) error {
	return s.splits.Cancel(ctx, name)
}

// LayoutDigest changes whenever a partition begins or ends to move. A scan of all shards has seen
// every row if the digest is the same before and after, and settled is true.
func LayoutDigest(ctx context.Context, m meta.Store, shards int) (digest uint64, settled bool, err error) {
	return striperefs.LayoutDigest(ctx, m, shards)
}

// ErrRelocated says that a partition was split or moved since the bucket was looked up.
var ErrRelocated = storeerr.ErrPartitionMoved

// Relocate completes the splits and moves that have begun in a bucket. Gateways do that by
// themselves (RunPartitions); any number of calls may run at once.
func (s *Store) Relocate(ctx context.Context, id ashlar.BucketID) error {
	return s.splits.Complete(ctx, id)
}

// RunPartitions completes splits and moves until ctx ends, and begins those that Spread finds due.
// Of all Stores one does the work. Zero partitionBytes stands for 2 GiB.
func (s *Store) RunPartitions(ctx context.Context, partitionBytes int64) {
	s.splits.Run(ctx, partitionBytes)
}

// StalledRelocation names a split or move that RunPartitions keeps failing to complete or cannot begin, and the
// cause. It is empty if there is none, and does not block.
func (s *Store) StalledRelocation() string {
	return s.splits.Stalled()
}

// Spread begins to split the partitions whose rows take more than partitionBytes, and to move
// partitions from the largest shards to the smallest. It returns how many it has begun.
// It splits by range. It also splits by hash those
// that its calls have found busy for minutes, and merges an empty range of each bucket that has no split running.
// If a shard cannot be read, it begins the splits among the others, and returns that shard's error.
func (s *Store) Spread(ctx context.Context, partitionBytes int64) (begun int, err error) {
	begun, _, err = s.splits.BeginDue(ctx, partitionBytes)
	return begun, err
}
