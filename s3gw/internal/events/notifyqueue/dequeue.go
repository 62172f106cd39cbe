package notifyqueue

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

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

// Sweeper returns the worker that drops the events older than Keep of all other targets. It needs
// no lease.
func (qs *Queues) Sweeper(targets []string) *job.Worker {
	return qs.Worker(job.Job{Name: "event sweep", Every: time.Hour, Rotate: true, AtOnce: 1, Turn: func(ctx context.Context, t *job.Turn) error {
		return qs.sweep(ctx, t.Shard, targets)
	}})
}

func (qs *Queues) sweep(ctx context.Context, shard ashlar.ShardID, targets []string) error {
	start, end := []byte{row.KindEvent}, []byte{row.KindEvent + 1}
	for start != nil {
		page, err := qs.Scan(ctx, shard, meta.ScanRequest{Start: start, End: end, Limit: PageRows})
		if err != nil || len(page.Rows) == 0 {
			return err
		}
		start = page.Next
		byTarget := map[string][]meta.Row{}
		for _, r := range page.Rows {
			at, ok := row.ParseEvent(r.Key)
			if !ok {
				continue
			}
			if slices.Contains(targets, at.Target) { // its own sender drops its old events, so the sweep skips this queue
				start = row.Successor(row.Queue(at.Target))
				break
			}
			if e, err := Decode(&r); err != nil || qs.Now().Sub(e.At) > Keep {
				byTarget[at.Target] = append(byTarget[at.Target], r)
			}
		}
		for target, lost := range byTarget {
			qs.Log.Error("store: events for an undeclared target were dropped", "target", target, "events", len(lost), "after", Keep)
			if err := qs.dequeue(ctx, shard, target, nil, lost); err != nil {
				return err
			}
		}
	}
	return nil
}
