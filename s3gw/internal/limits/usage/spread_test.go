package usage

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// sharded is a cluster with several shards, and the counts that its reports must have.
type sharded struct {
	*testing.T
	rows meta.Store
	want map[monthly]counts

	mu      sync.Mutex
	cluster topology.Map
	faults  *rand.Rand // loses requests and responses unless it is nil
	down    map[ashlar.ShardID]bool
	scanned int
}

var errDown = ashlar.E("test", "", ashlar.Unavailable, nil)

func withShards(t *testing.T, shards int, test func(*sharded)) {
	synctest.Test(t, func(t *testing.T) {
		test(&sharded{T: t, rows: metatest.NewModel(), want: map[monthly]counts{}, down: map[ashlar.ShardID]bool{},
			cluster: topology.Map{Level: topology.Level6, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, shards)}})
	})
}

func (c *sharded) with(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *sharded) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *sharded) fault(shard ashlar.ShardID) (err error) {
	c.with(func() {
		if c.down[shard] || c.faults != nil && c.faults.IntN(5) == 0 {
			err = errDown
		}
	})
	return err
}

// gateway returns a meter. An old one stores as version 4 does.
func (c *sharded) gateway(old bool) *Meter {
	r := &job.Runner{Now: time.Now, Log: slog.New(slog.DiscardHandler), Holder: ashlar.NewID()}
	r.Map = func() (m *topology.Map) { c.with(func() { m = new(c.cluster) }); return m }
	r.Get = func(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
		if found, err := c.rows.Get(ctx, shard, key); err == nil {
			return &found, nil
		}
		return nil, c.fault(shard)
	}
	r.Scan = func(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
		if err := c.fault(shard); err != nil {
			return meta.ScanPage{}, err
		}
		page, err := c.rows.Scan(ctx, shard, req)
		c.with(func() { c.scanned += len(page.Rows) })
		return page, err
	}
	r.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
		if shard != 0 && !mapSaysSpread(r.Map()) {
			c.Error("a shard is written before the map has the format")
		}
		txn.ID = ashlar.RequestID(ashlar.NewID())
		if c.fault(shard) != nil {
			return errDown
		}
		if err := c.rows.Commit(ctx, shard, txn); err != nil {
			return err
		}
		return c.fault(shard)
	}
	cfg := Config{Runner: r, Describe: func(_ context.Context, owner string) (account.Info, error) { return account.Info{ID: owner}, nil }}
	if !old {
		cfg.RecordFormats = func(_ context.Context, formats topology.StoredFormats) error {
			c.with(func() { c.cluster.Stored |= formats })
			return nil
		}
	}
	return New(cfg)
}

// count adds a request to each of some buckets. An owner has ten of them.
func (c *sharded) count(m *Meter, first, buckets int) {
	for i := first; i < first+buckets; i++ {
		key := monthly{subject{fmt.Sprint(i / 10), fmt.Sprint("b", i)}, MonthOf(time.Now()).Unix()}
		m.Count(key.owner, key.bucket, 2, int64(i+1))
		sum := c.want[key]
		sum.add(counts{1, 2, int64(i + 1)})
		c.want[key] = sum
	}
}

func (c *sharded) report(m *Meter, month time.Time, owner string) (map[monthly]counts, error) {
	got, last := map[monthly]counts{}, ""
	return got, m.Report(c.Context(), month, owner, func(u *account.Usage) error {
		of := subject{u.AccountID, u.Bucket}
		if of.String() <= last {
			c.Errorf("%q follows %q", of, last)
		}
		got[monthly{of, month.Unix()}], last = counts{u.Requests, u.ReceivedBytes, u.SentBytes}, of.String()
		return nil
	})
}

func (c *sharded) expect(month time.Time, owner string) {
	c.Helper()
	want := maps.Clone(c.want)
	maps.DeleteFunc(want, func(key monthly, _ counts) bool {
		return key.month != month.Unix() || owner != "" && key.owner != owner
	})
	if got, err := c.report(c.gateway(false), month, owner); err != nil || !maps.Equal(got, want) {
		c.Errorf("%v, owner %q: the %d lines differ from the %d that were counted: %v", month, owner, len(got), len(want), err)
	}
}

func (c *sharded) rowsOn(shard ashlar.ShardID) (n int) {
	prefix := []byte{row.KindUsage}
	for _, err := range meta.Shard(c.rows, shard).Rows(c.Context(), meta.ScanRequest{Start: prefix, End: row.Successor(prefix)}) {
		c.must(err)
		n++
	}
	return n
}

func TestCountsLeaveShardZeroWhenItIsCrowded(t *testing.T) {
	withShards(t, 3, func(c *sharded) {
		m, buckets := c.gateway(false), 0
		use := func(more int) (added int) {
			before := c.rowsOn(0)
			time.Sleep(countEvery)
			c.count(m, buckets, more)
			c.must(m.Flush(c.Context()))
			buckets += more
			return c.rowsOn(0) - before
		}
		m.traffic.crowdedAt = 300
		use(99)
		use(1)
		if c.cluster.Stored != 0 {
			c.Error("a small cluster spreads its counts")
		}
		if added := use(10); added != 1 {
			c.Errorf("shard 0 gets %d rows, want only the mark", added)
		}
		c.expect(MonthOf(time.Now()), "")
	})
}

func TestCostsOfSpreadCounts(t *testing.T) {
	for _, buckets := range []int{100, 1000} {
		withShards(t, 5, func(c *sharded) {
			c.cluster.Stored = topology.StoresSpreadUsage
			m, month := c.gateway(false), MonthOf(time.Now())
			c.count(m, 0, buckets)
			c.must(m.Flush(c.Context()))
			c.expect(month, "7")
			if c.rowsOn(0) != 1 || c.scanned != 30 {
				c.Errorf("%d buckets: shard 0 has %d rows, and the report of ten buckets reads %d", buckets, c.rowsOn(0), c.scanned)
			}
			for shard := ashlar.ShardID(1); shard < 5; shard++ {
				if n := c.rowsOn(shard); n > buckets {
					c.Errorf("shard %d has %d of %d rows", shard, n, 3*buckets)
				}
			}
			time.Sleep(time.Until(month.AddDate(0, MonthsKept, 1)))
			c.must(m.expire(c.Context()))
			c.expect(month, "")
			time.Sleep(time.Until(month.AddDate(0, MonthsKept+1, 1)))
			c.must(m.expire(c.Context()))
			if c.rowsOn(1)+c.rowsOn(2)+c.rowsOn(3)+c.rowsOn(4) != 0 {
				c.Error("expired rows are left")
			}
		})
	}
}

func TestAShardThatIsDownDelaysOnlyItsCounts(t *testing.T) {
	withShards(t, 3, func(c *sharded) {
		c.cluster.Stored, c.down[1] = topology.StoresSpreadUsage, true
		m, month := c.gateway(false), MonthOf(time.Now())
		c.count(m, 0, 50)
		if err := m.Flush(c.Context()); err == nil || c.rowsOn(2) == 0 {
			c.Errorf("the other shard has %d rows: %v", c.rowsOn(2), err)
		}
		if got, err := c.report(m, month, ""); err == nil || len(got) > 0 {
			c.Errorf("a report without a shard has %d lines: %v", len(got), err)
		}
		clear(c.down)
		c.must(m.Flush(c.Context()))
		c.expect(month, "")
	})
}

func TestSpreadCountsSurviveAnOlderMapOrShardZero(t *testing.T) {
	withShards(t, 3, func(c *sharded) {
		c.cluster.Stored = topology.StoresSpreadUsage
		m, month := c.gateway(false), MonthOf(time.Now())
		for _, goBack := range []func(){
			func() { c.must(m.Commit(c.Context(), 0, &meta.Txn{Deletes: [][]byte{keyOf(kindSpread, "")}})) },
			func() { c.cluster.Stored = 0 },
			func() {},
		} {
			c.count(m, 0, 20)
			c.must(m.Flush(c.Context()))
			if formats, err := m.Survey(c.Context()); formats != topology.StoresSpreadUsage || c.cluster.Stored != formats || c.rowsOn(0) != 1 {
				c.Errorf("the survey finds %q, and the map has %q: %v", formats, c.cluster.Stored, err)
			}
			goBack()
			c.expect(month, "")
		}
	})
}

func TestAReportNeedsAMapWithAllShards(t *testing.T) {
	withShards(t, 2, func(c *sharded) {
		c.cluster.Stored = topology.StoresSpreadUsage
		m, month, older := c.gateway(false), MonthOf(time.Now()), c.cluster
		for _, shards := range []int{2, 3} {
			c.cluster.Shards, c.cluster.Epoch = make([]topology.Shard, shards), c.cluster.Epoch+1
			c.count(m, 0, 20)
			c.must(m.Flush(c.Context()))
		}
		c.expect(month, "")
		c.cluster = older
		if got, err := c.report(m, month, ""); !ashlar.Is(err, ashlar.Unavailable) {
			c.Errorf("with an older map, a report has %d lines: %v", len(got), err)
		}
		c.cluster.Epoch += 3
		if _, err := c.report(m, month, ""); err != nil {
			c.Errorf("a shard that was lost permanently prevents reports: %v", err)
		}
	})
}

// What varies: lost requests and responses, shards that are down or new, months, the time of the
// switch, and which of an old and two new gateways store at the same time.
func TestSpreadCountsAreExact(t *testing.T) {
	for seed := range uint64(10) {
		withShards(t, 1, func(c *sharded) {
			r, first := rand.New(rand.NewPCG(seed, 0)), MonthOf(time.Now())
			gateways := []*Meter{c.gateway(true), c.gateway(false), c.gateway(false)}
			c.faults = rand.New(rand.NewPCG(seed, 1))
			for range 30 {
				switch r.IntN(8) {
				case 0, 1:
					c.cluster.Shards = make([]topology.Shard, len(c.cluster.Shards)+1)
				case 2:
					c.cluster.Stored = topology.StoresSpreadUsage
				case 3:
					c.down = map[ashlar.ShardID]bool{ashlar.ShardID(r.IntN(8)): true}
				case 4:
					time.Sleep(10 * 24 * time.Hour)
				}
				var storing sync.WaitGroup
				for _, m := range gateways {
					storing.Go(func() { _ = m.Flush(c.Context()) })
					c.count(m, r.IntN(40), r.IntN(15))
				}
				storing.Wait()
			}
			c.faults, c.down = nil, nil
			for _, m := range gateways {
				c.must(m.Flush(c.Context()))
			}
			for month := first; !month.After(time.Now()); month = month.AddDate(0, 1, 0) {
				c.expect(month, "")
				c.expect(month, "1")
			}
		})
	}
}
