package store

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
	"ashlar/s3gw/store/row"
)

// TestParallelSplits begins, advances and cancels them in random order.
func TestParallelSplits(t *testing.T) {
	for seed := range racetest.Scaled[uint64](3, 1) {
		synctest.Test(t, func(t *testing.T) {
			r := bareRig(t.Context())
			defer r.Close()
			want(t, r.CreateBucket(r.ctx, "me", "b", ""), nil)
			w, s, most := newWorkload(t, r, seed), r.mover(), 0
			for step := range 80 {
				w.write(t)
				b, err := r.catalog.Read(r.ctx, "b")
				want(t, err, nil)
				running, err := s.splits.RunningIn(r.ctx, b.ID)
				want(t, err, nil)
				if most = max(most, len(running)); most > 1 && b.Row.Format != row.FormatWithRanges {
					t.Fatal("version 3 could begin a second split of a partition")
				}
				switch number, n := w.rnd.IntN(len(b.Partitions())), w.rnd.IntN(8); {
				case step == 40:
					err = s.CancelRelocation(r.ctx, "b")
					running, _ = s.splits.RunningIn(r.ctx, b.ID)
					if slices.ContainsFunc(running, func(j *split.Operation) bool { return j.Phase <= row.Relocation_COPYING }) {
						t.Error("a copy was not cancelled")
					}
				case n == 0:
					err = s.MovePartition(r.ctx, "b", number, ashlar.ShardID(w.rnd.IntN(testShards)))
				case n == 1 || len(running) < 2:
					err = s.SplitPartition(r.ctx, "b", number)
				default:
					_, err = s.splits.Advance(r.ctx, running[w.rnd.IntN(len(running))].Key(), false)
				}
				if !ashlar.Is(err, ashlar.Denied) {
					want(t, err, nil)
				}
				if names, err := MendBuckets(r.ctx, r.meta); err != nil || len(names) > 0 {
					t.Fatalf("a recovery changed %v: %v", names, err)
				}
				w.check(t)
			}
			want(t, s.Relocate(r.ctx, r.bucketID(t)), nil)
			w.check(t)
			r.referred(t, NewReferences(r.meta))
			if r.tidy(t); most < 3 {
				t.Errorf("at most %d ran at once", most)
			}
		})
	}
}

func TestMoreSplitsBeginWithMoreShards(t *testing.T) {
	for shards, wanted := range map[int]int{testShards: 4, 12: 6} {
		r := bareRig(t.Context())
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 8}), nil)
		for n := range 200 {
			r.put(t, "b", numbered(n), "")
		}
		s := New(r.meta, r.stripes, func() *topology.Map { m := testMap(); m.Shards = make([]topology.Shard, shards); return m }, Options{})
		if begun, err := s.Spread(r.ctx, 100); begun != wanted || err != nil {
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
		"sustained":      {[]int64{3000, 3000, 3000, 3000}, testShards, 4, 1},
		"bursts":         {[]int64{9000, 9000, 100, 9000, 9000}, testShards, 4, 0},
		"moderate":       {[]int64{1500, 1500, 1500, 1500}, testShards, 4, 0},
		"no other hosts": {[]int64{3000, 3000, 3000, 3000}, 1, 4, 0},
		"enough shares":  {[]int64{3000, 3000, 3000, 3000}, testShards, split.SharesMax, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, m := bareRig(t.Context()), testMap()
			for i := range m.Shards {
				m.Shards[i].Replicas = []topology.Replica{{Host: ashlar.HostID(1 + i%c.hosts)}}
			}
			s := New(r.meta, r.stripes, func() *topology.Map { return m }, Options{})
			want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: c.shares}), nil)
			b, err := r.catalog.Lookup(r.ctx, "b")
			want(t, err, nil)
			sl := b.Partition(1)
			for _, rate := range c.rates {
				time.Sleep(time.Minute)
				want(t, r.db.Commit(r.ctx, sl.Shard, &meta.Txn{Adds: []meta.Add{{Key: sl.Counter(row.CountObjects), Delta: 60 * rate}}}), nil)
				_, err := s.Spread(r.ctx, 1<<40)
				want(t, err, nil)
			}
			running, err := s.splits.Running(r.ctx)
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
		r := bareRig(t.Context())
		want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
		r.meta.onCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
			if len(txn.Puts) > 0 && txn.Puts[0].Key[0] == row.KindGuard {
				time.Sleep(200 * time.Millisecond)
			}
			return next()
		})
		var written atomic.Int64
		var stop atomic.Bool
		var clients sync.WaitGroup
		for _, g := range slices.Repeat([]*Store{r.Store, r.again()}, 4) {
			defer g.Close()
			clients.Go(func() {
				for ; !stop.Load(); time.Sleep(10 * time.Millisecond) {
					if _, err := g.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: numbered(int(written.Add(1)))}, body(nil)); err != nil {
						t.Error(err)
					}
				}
			})
		}
		s := New(r.meta, r.stripes, testMap, Options{CopyRowsMax: 40})
		want(t, s.SplitPartition(r.ctx, "b", 0), nil)
		ctx, cancel := context.WithTimeout(r.ctx, 25*time.Second)
		defer cancel()
		err := s.Relocate(ctx, r.bucketID(t))
		delayed := r.Stats().DelayedWrites
		time.Sleep(time.Second)
		stop.Store(true)
		clients.Wait()
		if pause := s.Stats().LongestPause; err != nil || pause > time.Second || delayed == 0 || r.Stats().DelayedWrites != delayed {
			t.Fatalf("a pause of %v; %d writes waited, and %d in the end: %v", pause, delayed, r.Stats().DelayedWrites, err)
		}
		if u, err := r.BucketUsage(r.ctx, "b"); err != nil || u.Objects != written.Load() {
			t.Errorf("usage %+v after %d PUTs: %v", u, written.Load(), err)
		}
		r.tidy(t)
	})
}

func TestPaceOfADeadGatewayExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		sl := r.advanceTo(t, "k", row.Relocation_COPYING).LoggedSource()
		value, err := row.Encode(&row.Pace{Format: row.Format, DelayNs: int64(time.Hour), Drain: true, UntilNs: time.Now().Add(split.PaceLease).UnixNano()})
		want(t, err, nil)
		want(t, r.db.CommitIn(r.ctx, sl, &meta.Txn{Puts: []meta.Put{{Key: split.PaceKey(sl), Value: value}}}), nil)
		for _, wanted := range []time.Duration{time.Second, 0} {
			began := time.Now()
			if r.put(t, "b", "k", ""); time.Since(began) != wanted {
				t.Errorf("a PUT took %v, want %v", time.Since(began), wanted)
			}
			time.Sleep(split.PaceLease)
		}
	})
}
