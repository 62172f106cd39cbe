package notifyqueue

import (
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// freesSpace gets a lease from a full store too. Otherwise a full queue would stay full, and reject the
// deletions that make space.
var freesSpace = meta.Options{Removal: true}

// dequeue takes rows off a queue, and counts those that are lost.
func (qs *Queues) dequeue(ctx context.Context, shard ashlar.ShardID, target string, done, lost []meta.Row) error {
	if len(done)+len(lost) == 0 {
		return nil
	}
	txn := &meta.Txn{Adds: []meta.Add{{Key: row.Queued(target, row.CountEvents), Delta: -int64(len(done) + len(lost))}}}
	for _, r := range slices.Concat(done, lost) {
		txn.Conds = append(txn.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
		txn.Deletes = append(txn.Deletes, r.Key)
	}
	if len(lost) > 0 {
		txn.Adds = append(txn.Adds, meta.Add{Key: row.Queued(target, row.CountLost), Delta: int64(len(lost))})
	}
	err := qs.Commit(ctx, shard, txn)
	if !errors.As(err, new(*meta.ConditionError)) {
		return err
	}
	if len(done)+len(lost) == 1 {
		return nil // somebody else took it off
	}
	for i := range done {
		if err := qs.dequeue(ctx, shard, target, done[i:i+1], nil); err != nil {
			return err
		}
	}
	for i := range lost {
		if err := qs.dequeue(ctx, shard, target, nil, lost[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}
