package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/feeds"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// Worker does a reader's work in one slot until ctx ends. One that returns is started again
// within seconds, with the subscription and the bucket read anew. Two may run at once for a
// short time, on two gateways; only one of them can Save.
type Worker func(ctx context.Context, sub *Subscription) error

// RunFeeds runs the workers, by name of reader, for the subscriptions of the shards whose
// lease this Store gets, and trims feeds, until ctx ends.
func (s *Store) RunFeeds(ctx context.Context, workers map[string]Worker) {
	read := func(ctx context.Context, shard ashlar.ShardID, at row.Slot, reader string) error {
		s.idle.addWorkers(shard, 1)
		defer s.idle.addWorkers(shard, -1)
		err := s.readFeed(ctx, shard, at, reader, workers[reader])
		ends := []error{nil, ErrSubscriptionChanged, ErrNoFeed, ErrNoSuchBucket, ErrRelocated, errFilling}
		if slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) }) {
			return nil
		}
		return fmt.Errorf("reader %s, slot %d: %w", reader, at.Slot, err)
	}
	job.RunAll(ctx, s.jobs.Worker(feeds.Read(s.jobs, read)), s.trimWorker())
}

// readFeed runs a worker, which is nil for a reader that only clients or a newer release know.
func (s *Store) readFeed(ctx context.Context, shard ashlar.ShardID, at row.Slot, reader string, worker Worker) error {
	sl, _, err := s.rulesAt(ctx, shard, at)
	if err != nil {
		return err
	}
	sub, err := s.openSubscription(ctx, sl, reader)
	if err != nil {
		return err
	}
	if worker == nil {
		return ashlar.Sleep(ctx, sub.IdleInterval(feeds.TrimEvery))
	}
	if err := worker(ctx, sub); err != nil {
		return fmt.Errorf("bucket %s: %w", sub.Feed.b.Name, err)
	}
	return nil
}

// openSubscription opens a subscription by its row. It mends what a gateway of the first
// release leaves behind that deletes the bucket, or writes the slot's rules without the feed.
func (s *Store) openSubscription(ctx context.Context, sl slot, reader string) (*Subscription, error) {
	m, version, err := s.readSubscription(ctx, sl, reader)
	if err != nil {
		return nil, err
	}
	key := sl.Subscription(reader)
	b, err := s.directory(ctx, m.Bucket)
	if err != nil {
		return nil, err
	}
	if !b.exists() || b.ID != sl.Bucket {
		return nil, errors.Join(ErrNoSuchBucket, s.commitIn(ctx, sl, &meta.Txn{Deletes: [][]byte{key}}))
	}
	number := slices.IndexFunc(b.slots(), func(named slot) bool { return named.place == sl.place })
	if number < 0 {
		return nil, ErrRelocated
	}
	rules, err := s.readRules(ctx, sl)
	if err == nil && readerNamed(rules.feed, reader) == nil {
		err = s.changeRules(ctx, b, sl, func(mark *row.LifecycleMark, txn *meta.Txn) error {
			txn.Conds = append(txn.Conds, meta.Cond{Key: key, Kind: meta.CondVersion, Version: version})
			return s.subscribe(sl, &row.Reader{Name: reader, Id: newSeriesID(), KeepNs: m.Reader.GetKeepNs(), KeepChanges: m.Reader.GetKeepChanges()}, mark, txn)
		})
	}
	if err != nil {
		return nil, err
	}
	return (&Feed{s, b}).Subscription(ctx, reader, number)
}
