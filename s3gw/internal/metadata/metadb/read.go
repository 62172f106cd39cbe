package metadb

import (
	"context"
	"fmt"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// Get reads one row, or nil if there is none.
func (db *DB) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
	return db.getAs(ctx, meta.Guard{}, nil, shard, key)
}

func (db *DB) getAs(ctx context.Context, guard meta.Guard, f *Following, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
	ctx, cancel := Bounded(ctx, ReadTimeout)
	defer cancel()
	if err := db.awaitShard(ctx, shard); err != nil {
		return nil, err
	}
	r, err := db.getRow(ctx, guard, f, shard, key)
	if ashlar.Is(err, ashlar.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &r, nil
}

// Scan reads one page of a shard's rows, without a guard.
func (db *DB) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return db.scanAs(ctx, meta.Guard{}, nil, shard, req)
}

func (db *DB) scanAs(ctx context.Context, guard meta.Guard, f *Following, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	ctx, cancel := Bounded(ctx, ReadTimeout)
	defer cancel()
	if err := db.awaitShard(ctx, shard); err != nil {
		return meta.ScanPage{}, err
	}
	return db.scanRows(ctx, guard, f, shard, req)
}

// On returns the scanner of a shard.
func (db *DB) On(shard ashlar.ShardID) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) {
		return db.Scan(ctx, shard, req)
	}
}

// Under requests the rows under a prefix, limit at a time.
func Under(prefix []byte, limit int) meta.ScanRequest {
	return meta.ScanRequest{Start: prefix, End: row.Successor(prefix), Limit: limit}
}

// eachRowPage is how many rows EachRow reads at once.
const eachRowPage = 2000

// EachRow calls fn for the rows under a prefix, without a guard.
func (db *DB) EachRow(ctx context.Context, shard ashlar.ShardID, prefix []byte, fn func(*meta.Row) error) error {
	for r, err := range db.On(shard).Rows(ctx, Under(prefix, eachRowPage)) {
		if err == nil {
			err = fn(&r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitShard waits for a map that has the shard: another gateway may have learnt of it earlier.
func (db *DB) awaitShard(ctx context.Context, shard ashlar.ShardID) error {
	for n := 0; shard != DirectoryShard && db.Maps != nil; n++ {
		if m := db.Maps(); !m.Formed() || int(shard) < len(m.Shards) {
			break
		}
		if Backoff.Sleep(ctx, n) != nil {
			return ashlar.E("store", "", ashlar.Unavailable, fmt.Errorf("this gateway's cluster map has no shard %d", shard))
		}
	}
	return nil
}
