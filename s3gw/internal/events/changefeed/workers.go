package changefeed

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Worker does a reader's work in one partition until ctx ends. One that returns is started again
// within seconds, with the subscription and the bucket read again. Two may run at once for a
// short time, on two gateways; only one of them can Save.
type Worker func(ctx context.Context, sub *Subscription) error

// Run runs the workers, by name of reader, for the subscriptions of the shards whose
// lease this Store gets, and trims feeds, until ctx ends.
func (s *Service) Run(ctx context.Context, workerFor func(reader string) Worker) {
	read := func(ctx context.Context, shard ashlar.ShardID, at row.Slot, reader string) error {
		s.idle.addWorkers(shard, 1)
		defer s.idle.addWorkers(shard, -1)
		err := s.readFeed(ctx, shard, at, reader, workerFor(reader))
		ends := []error{nil, storeerr.ErrSubscriptionChanged, storeerr.ErrNoFeed, storeerr.ErrNoSuchBucket, storeerr.ErrPartitionMoved, catalog.ErrFilling}
		if slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) }) {
			return nil
		}
		return fmt.Errorf("reader %s, slot %d: %w", reader, at.Slot, err)
	}
	job.RunAll(ctx, s.DB.Jobs.Worker(readJob(s.DB.Jobs, read)), s.TrimWorker())
}

// readFeed runs a worker, which is nil for a reader that only clients or a newer release know.
func (s *Service) readFeed(ctx context.Context, shard ashlar.ShardID, at row.Slot, reader string, worker Worker) error {
	pt, _, err := s.Catalog.RulesAt(ctx, shard, at)
	if err != nil {
		return err
	}
	sub, err := s.OpenSubscription(ctx, pt, reader)
	if err != nil {
		return err
	}
	if worker == nil {
		return ashlar.Sleep(ctx, sub.IdleInterval(TrimEvery))
	}
	if err := worker(ctx, sub); err != nil {
		return fmt.Errorf("bucket %s: %w", sub.Feed.Bucket.Name, err)
	}
	return nil
}

// OpenSubscription opens a subscription by its row. It repairs what a gateway of the first
// release leaves behind that deletes the bucket, or writes the partition's rules without the feed.
func (s *Service) OpenSubscription(ctx context.Context, pt metadb.Partition, reader string) (*Subscription, error) {
	m, version, err := s.readSubscription(ctx, pt, reader)
	if err != nil {
		return nil, err
	}
	key := pt.Subscription(reader)
	b, err := s.Catalog.Read(ctx, m.Bucket)
	if err != nil {
		return nil, err
	}
	if !b.Exists() || b.ID != pt.Bucket {
		return nil, errors.Join(storeerr.ErrNoSuchBucket, s.DB.CommitIn(ctx, pt, &meta.Txn{Deletes: [][]byte{key}}))
	}
	number := slices.IndexFunc(b.Partitions(), func(named metadb.Partition) bool { return named.Place == pt.Place })
	if number < 0 {
		return nil, storeerr.ErrPartitionMoved
	}
	rules, err := s.Catalog.ReadRules(ctx, pt)
	if err == nil && catalog.ReaderNamed(rules.Feed, reader) == nil {
		err = s.Catalog.ChangeRules(ctx, b, pt, func(mark *row.LifecycleMark, txn *meta.Txn) error {
			txn.Conds = append(txn.Conds, meta.Cond{Key: key, Kind: meta.CondVersion, Version: version})
			return s.Subscribe(pt, &row.Reader{Name: reader, Id: NewSeriesID(), KeepNs: m.Reader.GetKeepNs(), KeepChanges: m.Reader.GetKeepChanges()}, mark, txn)
		})
	}
	if err != nil {
		return nil, err
	}
	return (&Feed{s, b}).Subscription(ctx, reader, number)
}
