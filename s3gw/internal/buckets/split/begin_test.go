package split_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/race/racetest"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/split"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// TestParallelSplits begins, advances and cancels them in random order.
func TestParallelSplits(t *testing.T) {
	for seed := range racetest.Scaled[uint64](3, 1) {
		synctest.Test(t, func(t *testing.T) {
			r := BareRig(t.Context())
			defer r.Close()
			Want(t, r.CreateBucket(r.Ctx, "me", "b", ""), nil)
			w, s, most := newWorkload(t, r, seed), r.Mover(), 0
			for step := range 80 {
				w.write(t)
				b, err := r.Internals().Catalog.Read(r.Ctx, "b")
				Want(t, err, nil)
				running, err := s.Internals().Splits.RunningIn(r.Ctx, b.ID)
				Want(t, err, nil)
				if most = max(most, len(running)); most > 1 && b.Row.Format != row.FormatWithRanges {
					t.Fatal("version 3 could begin a second split of a partition")
				}
				switch number, n := w.rnd.IntN(len(b.Partitions())), w.rnd.IntN(8); {
				case step == 40:
					err = s.CancelRelocation(r.Ctx, "b")
					running, _ = s.Internals().Splits.RunningIn(r.Ctx, b.ID)
					if slices.ContainsFunc(running, func(j *split.Operation) bool { return j.Phase <= row.Relocation_COPYING }) {
						t.Error("a copy was not cancelled")
					}
				case n == 0:
					err = s.MovePartition(r.Ctx, "b", number, ashlar.ShardID(w.rnd.IntN(Shards)))
				case n == 1 || len(running) < 2:
					err = s.SplitPartition(r.Ctx, "b", number)
				default:
					_, err = s.Internals().Splits.Advance(r.Ctx, running[w.rnd.IntN(len(running))].Key(), false)
				}
				if !ashlar.Is(err, ashlar.Denied) {
					Want(t, err, nil)
				}
				if names, err := store.MendBuckets(r.Ctx, r.Meta); err != nil || len(names) > 0 {
					t.Fatalf("a recovery changed %v: %v", names, err)
				}
				w.check(t)
			}
			Want(t, s.Relocate(r.Ctx, r.BucketID(t)), nil)
			w.check(t)
			r.Referred(t, store.NewReferences(r.Meta))
			r.Tidy(t)
			if most < 3 {
				t.Errorf("at most %d ran at once", most)
			}
		})
	}
}

func TestMoreSplitsBeginWithMoreShards(t *testing.T) {
	for shards, wanted := range map[int]int{Shards: 4, 12: 6} {
		r := BareRig(t.Context())
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 8}), nil)
		for n := range 200 {
			r.Put(t, "b", Numbered(n), "")
		}
		s := store.New(r.Meta, r.Stripes, func() *topology.Map { m := ClusterMap(); m.Shards = make([]topology.Shard, shards); return m }, store.Options{})
		if begun, err := s.Spread(r.Ctx, 100); begun != wanted || err != nil {
			t.Errorf("%d shards: %d splits began, want %d: %v", shards, begun, wanted, err)
		}
	}
}

func TestBusyPartitionSplitsByHash(t *testing.T) {
	for name, c := range map[string]struct {
		rates         []int64 // versions a second, in each minute
		hosts, shares int
		begun         int
	}{
		"sustained":      {[]int64{3000, 3000, 3000, 3000}, Shards, 4, 1},
		"bursts":         {[]int64{9000, 9000, 100, 9000, 9000}, Shards, 4, 0},
		"moderate":       {[]int64{1500, 1500, 1500, 1500}, Shards, 4, 0},
		"no other hosts": {[]int64{3000, 3000, 3000, 3000}, 1, 4, 0},
		"enough shares":  {[]int64{3000, 3000, 3000, 3000}, Shards, split.SharesMax, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, m := BareRig(t.Context()), ClusterMap()
			for i := range m.Shards {
				m.Shards[i].Replicas = []topology.Replica{{Host: ashlar.HostID(1 + i%c.hosts)}}
			}
			s := store.New(r.Meta, r.Stripes, func() *topology.Map { return m }, store.Options{})
			Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: c.shares}), nil)
			b, err := r.Internals().Catalog.Lookup(r.Ctx, "b")
			Want(t, err, nil)
			sl := b.Partition(1)
			for _, rate := range c.rates {
				time.Sleep(time.Minute)
				Want(t, r.Internals().DB.Commit(r.Ctx, sl.Shard, &meta.Txn{Adds: []meta.Add{{Key: sl.Counter(row.CountObjects), Delta: 60 * rate}}}), nil)
				_, err := s.Spread(r.Ctx, 1<<40)
				Want(t, err, nil)
			}
			running, err := s.Internals().Splits.Running(r.Ctx)
			if err != nil || len(running) != c.begun {
				t.Fatalf("%s: %d splits began: %v", name, len(running), err)
			}
			for _, j := range running {
				if j.Number != 1 || j.Targets[0].Depth != 1 || j.Targets[0].Shard == j.Targets[1].Shard {
					t.Errorf("%s: %v", name, j.Relocation)
				}
			}
		})
	}
}

// Clients of two gateways can write 800 objects a second, and the copy follows 200.
func TestSplitSlowsItsWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := BareRig(t.Context())
		Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
		r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
			if len(txn.Puts) > 0 && txn.Puts[0].Key[0] == row.KindGuard {
				time.Sleep(200 * time.Millisecond)
			}
			return next()
		})
		var written atomic.Int64
		var stop atomic.Bool
		var clients sync.WaitGroup
		for _, g := range slices.Repeat([]*store.Store{r.Store, r.Again()}, 4) {
			defer g.Close()
			clients.Go(func() {
				for ; !stop.Load(); time.Sleep(10 * time.Millisecond) {
					if _, err := g.PutObject(r.Ctx, &store.PutRequest{Bucket: "b", Key: Numbered(int(written.Add(1)))}, Body(nil)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		s := store.New(r.Meta, r.Stripes, ClusterMap, store.Options{CopyRowsMax: 40})
		Want(t, s.SplitPartition(r.Ctx, "b", 0), nil)
		ctx, cancel := context.WithTimeout(r.Ctx, 25*time.Second)
		defer cancel()
		err := s.Relocate(ctx, r.BucketID(t))
		delayed := r.Stats().DelayedWrites
		time.Sleep(time.Second)
		stop.Store(true)
		clients.Wait()
		if pause := s.Stats().LongestPause; err != nil || pause > time.Second || delayed == 0 || r.Stats().DelayedWrites != delayed {
			t.Fatalf("a pause of %v; %d writes waited, and %d in the end: %v", pause, delayed, r.Stats().DelayedWrites, err)
		}
		if u, err := r.BucketUsage(r.Ctx, "b"); err != nil || u.Objects != written.Load() {
			t.Errorf("usage %+v after %d PUTs: %v", u, written.Load(), err)
		}
		r.Tidy(t)
	})
}

func TestPaceOfADeadGatewayExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRig(t)
		sl := r.AdvanceTo(t, "k", row.Relocation_COPYING).LoggedSource()
		value, err := row.Encode(&row.Pace{Format: row.Format, DelayNs: int64(time.Hour), Drain: true, UntilNs: time.Now().Add(split.PaceLease).UnixNano()})
		Want(t, err, nil)
		Want(t, r.Internals().DB.CommitIn(r.Ctx, sl, &meta.Txn{Puts: []meta.Put{{Key: split.PaceKey(sl), Value: value}}}), nil)
		for _, wanted := range []time.Duration{time.Second, 0} {
			began := time.Now()
			r.Put(t, "b", "k", "")
			if time.Since(began) != wanted {
				t.Errorf("a PUT took %v, want %v", time.Since(began), wanted)
			}
			time.Sleep(split.PaceLease)
		}
	})
}
