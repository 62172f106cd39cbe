package replica

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/internal/integrationtest"
)

var (
	catchUpKeys = flag.Int("catchup.keys", 0, "keys of the shard in TestCatchUpUnderWrites; with it the log has its real length")
	catchUpRate = flag.Int("catchup.rate", 2000, "commits a second in TestCatchUpUnderWrites")
)

// rowBytesUsual is what an object takes in a shard.
const rowBytesUsual = 363

func objectRow(rng *rand.ChaCha8, n int) meta.Put {
	row := meta.Put{Key: fmt.Appendf(nil, "%040d", n), Value: make([]byte, rowBytesUsual-40)}
	rng.Read(row.Value)
	return row
}

// lagging returns what the shard's leader reports, and whether it reports.
func (c *cluster) lagging() ([]uint64, bool) {
	leader := c.leaderOf(0)
	configs := c.host(leader).Configs()
	if len(configs) == 0 || c.replicaOn(leader, 0).followed.Load() == nil {
		return nil, false
	}
	return configs[0].Lagging, true
}

func (c *cluster) term() (term uint64) {
	r := c.replicaOn(1, 0)
	if err := c.host(1).onCore(c.t.Context(), "", r, func(*core) error { term = r.core.term; return nil }); err != nil {
		c.t.Fatal(err)
	}
	return term
}

// TestCatchUpUnderWrites brings a replica back while clients write more than the log keeps,
// and loses the response to one chunk. At full size:
//
//	go test ./daemon/meta/replica -run TestCatchUpUnderWrites -v -timeout 1h -catchup.keys 2000000
func TestCatchUpUnderWrites(t *testing.T) {
	integrationtest.Slow(t, "keeps a cluster under load for seconds")
	t.Parallel()
	disk := t.TempDir() // first, so that it outlives the hosts
	c := newCluster(t, 3, 1, 3, false)
	c.overGRPC, c.tick = true, defaultTick
	keys, keep, txnRows := *catchUpKeys, uint64(logKeepEntries), 100
	if keys == 0 {
		keys, keep = 12_000, 20
	} else {
		c.moveTo(disk) // only the measurement at full size depends on the machine's disk
		c.cacheBytes = defaultCacheBytes
	}
	c.logKeep = keep
	var commits, snapshots, during atomic.Int64
	var dropped, counted atomic.Bool
	c.sendChunk = func(chunk *wire.SnapshotChunk, send func() error) error {
		if chunk.Seq == 0 {
			snapshots.Add(1)
			during.Store(commits.Load())
		}
		if chunk.Last != nil {
			for commits.Load() < during.Load()+3*int64(keep) && t.Context().Err() == nil {
				time.Sleep(time.Millisecond)
			}
			if configs := c.host(ashlar.HostID(chunk.From - 99)).Configs(); len(configs) == 1 {
				counted.Store(!slices.Contains(configs[0].Lagging, 102))
			}
		}
		err := send()
		if chunk.Seq == 1 {
			time.Sleep(2 * watchTicks * c.tick) // the leader looks at the receiver meanwhile
			if !dropped.Swap(true) {
				return ashlar.E("link", "", ashlar.Unavailable, nil)
			}
		}
		return err
	}
	c.startAll()
	store := c.store()
	mustCommit(t, store, simplePut("first", "v"))
	c.kill(3)

	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	commit := func(rows ...meta.Put) {
		if err := store.Commit(t.Context(), 0, putting(rows...)); err != nil && ctx.Err() == nil {
			t.Errorf("commit: %v", err)
			stop()
		}
	}
	var filled atomic.Int64
	for w := range 8 {
		writers.Go(func() {
			for rng := rand.NewChaCha8([32]byte{1, byte(w)}); ctx.Err() == nil; {
				end := int(filled.Add(int64(txnRows)))
				if end > keys {
					return
				}
				var rows []meta.Put
				for n := end - txnRows; n < end; n++ {
					rows = append(rows, objectRow(rng, n))
				}
				commit(rows...)
			}
		})
	}
	writers.Wait()
	limit := rate.NewLimiter(rate.Limit(*catchUpRate), 64)
	for w := range 64 {
		writers.Go(func() {
			for rng := rand.NewChaCha8([32]byte{2, byte(w)}); limit.Wait(ctx) == nil; commits.Add(1) {
				commit(objectRow(rng, int(filled.Add(1))))
			}
		})
	}

	term, began, before := c.term(), time.Now(), commits.Load()
	c.start(3)
	for ; ; time.Sleep(c.tick) {
		// A new leader starts the transfer again.
		if n, elections := snapshots.Load(), c.term()-term; n > 1+int64(elections) || ctx.Err() != nil {
			t.Fatalf("%d snapshots, with %d elections", n, elections)
		}
		r := c.replicaOn(3, 0)
		lagging, known := c.lagging()
		if known && len(lagging) == 0 && generationOf(c.host(3), r) > 1 && r.machine.applied.Load()+keep >= c.replicaOn(1, 0).machine.applied.Load() {
			break
		}
	}
	took := time.Since(began)
	t.Logf("%d keys: caught up in %v under %.0f commits a second; snapshots: %d, elections: %d",
		keys, took.Round(time.Second/10), float64(commits.Load()-before)/took.Seconds(), snapshots.Load(), c.term()-term)
	if counted.Load() {
		t.Error("the replica was not reported as lagging while it received the snapshot")
	}
	stop()
	writers.Wait()
	// Reading a large shard takes so long that it is compared only once.
	last := simplePut("last", "v")
	mustCommit(t, store, last)
	for id := range c.hosts {
		c.eventually("all is applied", func() bool { return c.replicaOn(id, 0).machine.applied.Load() >= last.Seen })
	}
	waitSame(t, c, 0)
}

func TestReplicaCutFromItsLeaderLags(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 1, 3, true)
	c.cutLinks = true
	c.startAll()
	mustCommit(t, c.store(), simplePut("k", "v"))
	reports := func(want ...uint64) func() bool {
		return func() bool {
			lagging, known := c.lagging()
			return known && slices.Equal(lagging, want)
		}
	}
	c.isolate(3)
	c.eventually("it lags", reports(102))
	c.eventually("it knows of no leader", func() bool { return slices.Equal(c.host(3).Leaderless(), []ashlar.ReplicaID{102}) })
	c.heal()
	c.eventually("nobody lags", reports())
}
