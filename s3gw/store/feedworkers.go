package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

const (
	// feedLeaseName is the lease of a shard's workers. It is renewed every feedLook.
	feedLeaseName = "feed"
	feedLease     = 12 * time.Second
	feedLook      = 2 * time.Second
)

// Worker does a reader's work in one slot until ctx ends. One that returns is started again
// within seconds, with the subscription and the bucket read anew. Two may run at once for a
// short time, on two gateways; only one of them can Save.
type Worker func(ctx context.Context, sub *Subscription) error

// RunFeeds runs the workers, by name of reader, for the subscriptions of the shards whose
// lease this Store gets, and trims feeds, until ctx ends.
func (s *Store) RunFeeds(ctx context.Context, workers map[string]Worker) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for shards := 0; ctx.Err() == nil; sleep(ctx, feedLook) {
		for m := s.maps(); m.Formed() && shards < len(m.Shards); shards++ {
			w := &shardWorkers{s: s, shard: ashlar.ShardID(shards), workers: workers, running: map[string]*runningWorker{}}
			wg.Go(func() { w.run(ctx) })
			wg.Go(func() { s.runTrim(ctx, w.shard) })
		}
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// shardWorkers starts and stops the workers of one shard.
type shardWorkers struct {
	s       *Store
	shard   ashlar.ShardID
	workers map[string]Worker
	running map[string]*runningWorker // by the key of the subscription
}

type runningWorker struct {
	cancel context.CancelFunc
	done   chan struct{} // closed by the worker
}

func (w *shardWorkers) run(ctx context.Context) {
	var renewed time.Time
	for ; ctx.Err() == nil; sleep(ctx, feedLook) {
		wanted, err := w.assigned(ctx)
		if err == nil {
			renewed = time.Now()
		} else if ctx.Err() != nil || time.Since(renewed) < feedLease/2 {
			continue // an election does not break off long transfers
		}
		w.adjust(ctx, wanted)
	}
	for _, r := range w.running {
		<-r.done
	}
	if len(w.running) > 0 {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = w.s.dropLease(last, w.shard, feedLeaseName) // else it runs out
	}
}

// assigned returns the keys of the shard's subscriptions if this Store has the lease.
func (w *shardWorkers) assigned(ctx context.Context) (map[string]bool, error) {
	keys := map[string]bool{}
	// One row tells whether the lease is worth taking; only its holder reads them all.
	req := meta.ScanRequest{Start: []byte{row.KindSubscription}, End: []byte{row.KindSubscription + 1}, KeysOnly: true, Limit: 1}
	for ; req.Start != nil; req.Limit = 0 {
		page, err := w.s.scan(ctx, w.shard, req)
		if err != nil {
			return nil, err
		}
		if req.Limit == 1 && len(page.Rows) > 0 {
			if mine, err := w.s.takeLease(ctx, w.shard, feedLeaseName, feedLease); !mine {
				return nil, err
			}
		}
		for _, r := range page.Rows {
			keys[string(r.Key)] = true
		}
		req.Start = page.Next
	}
	return keys, nil
}

func (w *shardWorkers) adjust(ctx context.Context, wanted map[string]bool) {
	for key, r := range w.running {
		select {
		case <-r.done:
			delete(w.running, key)
		default:
			if !wanted[key] {
				r.cancel()
			}
		}
	}
	for key := range wanted {
		at, reader, ok := row.CutHeader([]byte(key))
		if !ok || w.running[key] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		r := &runningWorker{cancel, make(chan struct{})}
		w.running[key] = r
		go func() {
			defer close(r.done)
			defer cancel()
			err := w.work(ctx, at, string(reader))
			if err != nil && ctx.Err() == nil && !errors.Is(err, ErrSubscriptionChanged) && !errors.Is(err, ErrNoFeed) && !errors.Is(err, ErrNoSuchBucket) &&
				!errors.Is(err, ErrRelocated) && err != errFilling {
				w.s.stats.workerErrors.Add(1)
				w.s.log.Warn("store: a reader of the change feed failed and is started again", "reader", string(reader), "slot", at.Slot, "err", err)
			}
		}()
	}
}

func (w *shardWorkers) work(ctx context.Context, at row.Slot, reader string) error {
	sl, _, err := w.s.rulesAt(ctx, w.shard, at)
	if err != nil {
		return err
	}
	sub, err := w.s.openSubscription(ctx, sl, reader)
	if err != nil {
		return err
	}
	if worker := w.workers[reader]; worker == nil {
		sleep(ctx, trimEvery)
	} else if err := worker(ctx, sub); err != nil {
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
