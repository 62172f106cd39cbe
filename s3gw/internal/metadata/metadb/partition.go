package metadb

import (
	"context"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Partition is one partition of a bucket, as some view of the bucket has it.
type Partition struct {
	Place
	// Number is its position in that view, moves how often its keys have changed their place.
	Number int
	Moves  uint32
	// Follows is that of the view.
	Follows *Following
	// shared, if not nil, merges its commits with those of other requests.
	Shared *SharedCommits
}

// Place is where the rows of a partition are, and under which guard.
type Place struct {
	row.Slot
	Shard   ashlar.ShardID
	GuardID uint64
	Logged  bool
}

func PartitionAt(id ashlar.BucketID, number int, p *row.Partition) Partition {
	return Partition{Place{row.Slot{Bucket: id, Slot: uint8(p.Slot)}, ashlar.ShardID(p.Shard), p.Guard, p.Logged}, number, p.Moves, nil, nil}
}

// Serving holds while the rows are the partition's.
func (p Place) Serving() meta.Guard {
	return meta.Guard{Key: p.Guard(p.GuardID), Exists: p.GuardID != 0}
}

// readIn does a read under the partition's guard. A follower may not know yet that the partition has
// arrived, so the leader is asked before the partition counts as moved.
func readIn[T any](pt Partition, read func(meta.Guard, *Following) (T, error)) (T, error) {
	result, err := read(pt.Serving(), pt.Follows)
	if _, _, fenced := ConditionAt(err); fenced && pt.Follows != nil {
		result, err = read(pt.Serving(), nil)
	}
	if _, _, fenced := ConditionAt(err); fenced {
		err = storeerr.ErrPartitionMoved
	}
	return result, err
}

// GetIn is Get under a partition's guard. Errors: ErrPartitionMoved.
func (db *DB) GetIn(ctx context.Context, pt Partition, key []byte) (*meta.Row, error) {
	return readIn(pt, func(guard meta.Guard, f *Following) (*meta.Row, error) { return db.getAs(ctx, guard, f, pt.Shard, key) })
}

// ScanIn is Scan under a partition's guard. Errors: ErrPartitionMoved.
func (db *DB) ScanIn(ctx context.Context, pt Partition, req meta.ScanRequest) (meta.ScanPage, error) {
	return readIn(pt, func(guard meta.Guard, f *Following) (meta.ScanPage, error) {
		return db.scanAs(ctx, guard, f, pt.Shard, req)
	})
}

// In returns the scanner of a partition.
func (db *DB) In(pt Partition) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) { return db.ScanIn(ctx, pt, req) }
}

// CommitIn is CommitKey for a transaction that adds to no counter of the partition.
func (db *DB) CommitIn(ctx context.Context, pt Partition, txn *meta.Txn) error {
	return db.CommitKey(ctx, pt, "", txn)
}

// CommitKey commits a transaction that is about one object key. After ErrPartitionMoved nothing was applied.
func (db *DB) CommitKey(ctx context.Context, pt Partition, key string, txn *meta.Txn) error {
	guarded := *txn
	guarded.Conds = append([]meta.Cond{pt.Serving().Cond()}, txn.Conds...) // first: the others mean nothing without it
	if pt.Logged {
		guarded.Puts, guarded.Adds = slices.Clip(txn.Puts), slices.Clip(txn.Adds)
		if err := appendRedo(&guarded, pt, key); err != nil {
			return err
		}
	}
	err := db.commitShared(ctx, pt.Shared, pt.Shard, &guarded)
	switch at, there, rejected := ConditionAt(err); {
	case !rejected:
		return err
	case at == 0:
		return storeerr.ErrPartitionMoved
	default:
		return &meta.ConditionError{Index: at - 1, Row: there}
	}
}

func Counter(r *meta.Row) (int64, error) { return row.DecodeCounter(r.Key, r.Value) }

// CounterOf decodes the row of a partition's counter.
func CounterOf(r *meta.Row) (int64, error) {
	if len(r.Key) != row.HeaderBytes+1 {
		return 0, ashlar.E("store: counter", fmt.Sprintf("key=%x", r.Key), ashlar.Corrupt, nil)
	}
	return Counter(r)
}
