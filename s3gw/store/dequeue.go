package store

import (
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// dequeue takes rows off a queue, and counts those that are lost.
func (s *Store) dequeue(ctx context.Context, shard ashlar.ShardID, target string, done, lost []meta.Row) error {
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
	err := s.commit(ctx, shard, txn)
	if _, _, gone := conditionAt(err); !gone {
		return err
	}
	if len(done)+len(lost) == 1 {
		return nil // somebody else took it off
	}
	for i := range done {
		if err := s.dequeue(ctx, shard, target, done[i:i+1], nil); err != nil {
			return err
		}
	}
	for i := range lost {
		if err := s.dequeue(ctx, shard, target, nil, lost[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// sweepQueues gives up what lies for longer than queueKeep in queues that have no
// sender here.
func (s *Store) sweepQueues(ctx context.Context, targets map[string]Deliver) error {
	m, err := s.formed()
	if err != nil {
		return nil // there are none
	}
	var errs []error
	for shard := range m.Shards {
		errs = append(errs, s.sweepShardQueues(ctx, ashlar.ShardID(shard), targets))
	}
	return errors.Join(errs...)
}

func (s *Store) sweepShardQueues(ctx context.Context, shard ashlar.ShardID, targets map[string]Deliver) error {
	start, end := []byte{row.KindEvent}, []byte{row.KindEvent + 1}
	for start != nil {
		page, err := s.scan(ctx, shard, meta.ScanRequest{Start: start, End: end, Limit: queueRows})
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
			if targets[at.Target] != nil { // its sender does it: on behind its queue
				start = row.Successor(row.Queue(at.Target))
				break
			}
			if e, err := event(&r); err != nil || s.clock().Sub(e.At) > queueKeep {
				byTarget[at.Target] = append(byTarget[at.Target], r)
			}
		}
		for target, lost := range byTarget {
			s.log.Error("store: events for an undeclared target were dropped", "target", target, "events", len(lost), "after", queueKeep)
			if err := s.dequeue(ctx, shard, target, nil, lost); err != nil {
				return err
			}
		}
	}
	return nil
}
