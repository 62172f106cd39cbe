package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/account"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// cluster has the rows, and the true sizes of the buckets. Its clock starts on 1 January 2000.
type cluster struct {
	saved atomic.Int64 // in each bucket
	*testing.T
	rows     meta.Store
	quota    atomic.Int64
	sizes    sync.Map // bucket to *atomic.Int64
	measured atomic.Int64
	// lose returns whether the next commit's request or response is lost.
	lose func() (request, response bool)
}

var lab = account.CanonicalOf("123456789012")

func inCluster(t *testing.T, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		test(&cluster{T: t, rows: metatest.NewModel(), lose: func() (_, _ bool) { return }})
	})
}

func (c *cluster) size(bucket string) *atomic.Int64 {
	n, _ := c.sizes.LoadOrStore(bucket, new(atomic.Int64))
	return n.(*atomic.Int64)
}

func (c *cluster) commit(ctx context.Context, _ ashlar.ShardID, txn *meta.Txn) (err error) {
	request, response := c.lose()
	txn.ID = ashlar.RequestID(ashlar.NewID())
	if !request {
		err = c.rows.Commit(ctx, 0, txn)
	}
	if request || response {
		return ashlar.E("test", "", ashlar.Unavailable, nil)
	}
	return err
}

func (c *cluster) gateway() *Meter {
	r := &job.Runner{Scan: c.rows.Scan, Commit: c.commit, Now: time.Now, Log: slog.New(slog.DiscardHandler), Holder: ashlar.NewID()}
	r.Map = func() *topology.Map { return nil }
	r.Get = func(ctx context.Context, _ ashlar.ShardID, key []byte) (*meta.Row, error) {
		if r, err := c.rows.Get(ctx, 0, key); err == nil {
			return &r, nil
		}
		return nil, ctx.Err()
	}
	return New(Config{Runner: r, ID: func(owner string) string { return owner },
		Describe: func(_ context.Context, owner string) (account.Info, error) {
			return account.Info{ID: owner, MaxBytes: c.quota.Load()}, nil
		},
		SizeOf: func(_ context.Context, _, bucket string) (int64, int64, int64, error) {
			c.measured.Add(1)
			return c.size(bucket).Load(), 0, c.saved.Load(), nil
		}})
}

func (c *cluster) running() *Meter {
	m := c.gateway()
	go m.Run(c.Context())
	synctest.Wait()
	return m
}

func (c *cluster) write(m *Meter, bucket string, bytes int64) bool {
	if bytes > 0 && m.Reserve(c.Context(), lab, bytes) != nil {
		return false
	}
	c.size(bucket).Add(bytes)
	m.Changed(lab, bucket, max(bytes, 0), bytes)
	return true
}

func (c *cluster) expect(m *Meter, month time.Month, want string) {
	c.Helper()
	got, flushed := "", m.Flush(c.Context())
	err := m.Report(c.Context(), time.Date(2000, month, 1, 0, 0, 0, 0, time.UTC), "", func(u *account.Usage) error {
		got += fmt.Sprint([]any{u.Bucket, u.Bytes / 1e9, u.GBHours, u.Requests, u.ReceivedBytes, u.SentBytes})
		return nil
	})
	if flushed != nil || err != nil || got != want {
		c.Errorf("%v: %s, want %s: %v, %v", month, got, want, flushed, err)
	}
}

func TestMonths(t *testing.T) {
	inCluster(t, func(c *cluster) {
		const day = 24 * time.Hour
		m := c.gateway()
		time.Sleep(30 * day)
		c.write(m, "a", 2e9)
		c.expect(m, 1, "[a 2 0 0 0 0]")
		for _, bucket := range []string{"", "a", "a", "a-b"} {
			m.Count(lab, bucket, 3, 4)
		}
		time.Sleep(30*day + 10*time.Hour)
		c.write(m, "a", -2e9)
		c.expect(m, 1, "[ 0 0 1 3 4][a 2 48 2 6 8][a-b 0 0 1 3 4]")
		c.expect(m, 2, "[a 2 1392 0 0 0]")
		c.expect(m, 3, "[a 0 20 0 0 0]")
		time.Sleep(765 * day)
		c.expect(m, 4, "")
		c.running()
		time.Sleep(5 * time.Minute)
		c.expect(m, 1, "")
	})
}

func TestRequestsCountOnce(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m, n := c.gateway(), 0
		c.lose = func() (bool, bool) { n++; return n < 20 && n%3 == 0, n < 20 && n%4 == 1 }
		for range 30 {
			m.Count(lab, "a", 1, 2)
			_ = m.Flush(c.Context())
		}
		c.expect(m, 1, "[a 0 0 30 30 60]")
	})
}

func TestQuotaAtOneGateway(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.quota.Store(500)
		m := c.running()
		var writers sync.WaitGroup
		for i := range 16 {
			writers.Go(func() {
				for c.write(m, fmt.Sprint(i%2), 1) {
					time.Sleep(time.Second / 4)
				}
			})
		}
		for writers.Wait(); c.write(m, "0", 1); {
		}
		if held := c.size("0").Load() + c.size("1").Load(); held != c.quota.Load() {
			c.Errorf("%d bytes", held)
		}
	})
}

func TestQuotaAtSeveralGateways(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.quota.Store(1000)
		var writers sync.WaitGroup
		gateways := []*Meter{c.running(), c.running(), c.running()}
		for i, m := range gateways {
			writers.Go(func() {
				for c.write(m, fmt.Sprint(i%2), 1) {
					time.Sleep(time.Second / 10)
				}
			})
		}
		writers.Wait()
		if held := c.size("0").Load() + c.size("1").Load(); held < c.quota.Load()-2 || held > c.quota.Load()+2*6*10 {
			c.Errorf("%d bytes: want the quota, and at most six seconds of the other gateways", held)
		}
		c.write(c.running(), "0", -300)
		time.Sleep(6 * time.Second)
		if !c.write(gateways[0], "1", 100) {
			c.Error("a delete at another gateway has freed nothing")
		}
	})
}

func TestFirstQuotaCountsEarlierWrites(t *testing.T) {
	for _, idle := range []time.Duration{0, 3 * time.Second, 40 * time.Second, 2 * time.Minute} {
		inCluster(t, func(c *cluster) {
			first, second := c.running(), c.running()
			c.write(first, "0", 9)
			time.Sleep(idle)
			synctest.Wait()
			c.quota.Store(10)
			time.Sleep(2 * quotaInterval)
			if c.write(second, "1", 2) || !c.write(second, "1", 1) {
				c.Errorf("after %v, the other gateway does not know that 9 of 10 bytes are used", idle)
			}
		})
	}
}

func TestSurveyFindsWhatNobodyReported(t *testing.T) {
	inCluster(t, func(c *cluster) {
		crashed, txn := c.gateway(), &meta.Txn{}
		c.write(crashed, "gone", 5e9)
		c.expect(crashed, 1, "[gone 5 0 0 0 0]")
		c.write(crashed, "gone", -5e9)
		value, _ := row.Encode(&row.Bucket{Format: row.Format, Owner: lab})
		for i := range 2 * surveyRows {
			c.size(fmt.Sprint(i)).Store(1)
			txn.Puts = append(txn.Puts, meta.Put{Key: row.BucketKey(fmt.Sprint(i)), Value: value})
		}
		failed, m, _ := c.commit(c.Context(), 0, txn), c.running(), c.running()
		time.Sleep(time.Second)
		for c.measured.Store(0); time.Now().Minute() < 10; {
			time.Sleep(time.Minute)
			if c.measured.Swap(0) > surveyRows {
				c.Error("the survey exceeds its budget")
			}
		}
		if total, err := m.Total(c.Context(), lab); total != 2*surveyRows {
			c.Error(total, err, failed)
		}
	})
}

func TestTheSurveyKeepsPaceWithTheBuckets(t *testing.T) {
	const buckets = 3 * surveyRows
	for _, pace := range []struct {
		stored position
		want   int64
	}{
		{position{RowsBefore: surveyRows}, surveyRows},
		{position{RowsBefore: 450 * surveyTurns}, 450},
		{position{Rows: 250 * surveyTurns}, 250}, // the first pass
	} {
		inCluster(t, func(c *cluster) {
			m, key := c.gateway(), row.LeaseKey("usage position")
			stored, _ := json.Marshal(pace.stored)
			txn := &meta.Txn{Puts: []meta.Put{{Key: key, Value: stored}}}
			value, _ := row.Encode(&row.Bucket{Format: row.Format, Owner: lab})
			for i := range buckets {
				c.size(fmt.Sprint(i)).Store(1)
				txn.Puts = append(txn.Puts, meta.Put{Key: row.BucketKey(fmt.Sprint(i)), Value: value})
			}
			if err := c.commit(c.Context(), 0, txn); err != nil {
				c.Fatal(err)
			}
			var at position
			for w, turn := m.worker("usage survey", time.Minute, m.survey), 0; at.Ended.IsZero() && turn < 10; turn++ {
				_, err := w.Round(c.Context())
				if r, _ := m.Get(c.Context(), 0, key); err != nil || json.Unmarshal(r.Value, &at) != nil {
					c.Fatal(err)
				}
				if measured := c.measured.Load(); turn == 0 && measured != pace.want {
					c.Errorf("%+v: a turn measures %d buckets, want %d", pace.stored, measured, pace.want)
				}
			}
			if total, err := m.Total(c.Context(), lab); total != buckets || at.RowsBefore != pace.stored.Rows+2*buckets {
				c.Errorf("%+v: the pass finds %d bytes, and ends with %+v: %v", pace.stored, total, at, err)
			}
		})
	}
}

func TestMetricsAreBounded(t *testing.T) {
	inCluster(t, func(c *cluster) {
		const buckets = 2*seriesMax + 10
		m, reg := c.running(), prometheus.NewPedanticRegistry()
		reg.MustRegister(m.Collector())
		c.saved.Store(1)
		for i := range buckets {
			name := fmt.Sprint(i)
			c.size(name).Store(1)
			m.Changed(name, name, 0, 1)
			m.Count(name, name, 1, 1)
		}
		time.Sleep(3 * time.Minute)
		m.gauges()
		synctest.Wait()
		all, err := reg.Gather()
		sums := map[string]float64{}
		for _, f := range all {
			for _, s := range f.Metric {
				sums[f.GetName()] += s.GetCounter().GetValue() + s.GetGauge().GetValue()
			}
			if len(f.Metric) > seriesMax+1 {
				c.Errorf("%s has %d series", f.GetName(), len(f.Metric))
			}
		}
		for _, name := range []string{"bucket_bytes", "account_bytes", "bucket_saved_bytes", "account_saved_bytes", "bucket_requests_total", "account_sent_bytes_total"} {
			if err != nil || sums["ashlar_"+name] != buckets {
				c.Errorf("%s adds up to %v: %v", name, sums["ashlar_"+name], err)
			}
		}
	})
}

func TestTotalsAreReadInPages(t *testing.T) {
	for accounts, want := range map[int]int{10: 1, 3 * pageRows: 2} {
		inCluster(t, func(c *cluster) {
			m, txn, scans := c.gateway(), &meta.Txn{}, 0
			owner := func(i int) string { return fmt.Sprintf("%06d", i) }
			for i := 1; i < accounts; i += 2 { // the others have never written
				txn.Adds = append(txn.Adds, meta.Add{Key: keyOf(kindTotal, owner(i)), Delta: int64(i)})
			}
			if err := c.commit(c.Context(), 0, txn); err != nil {
				c.Fatal(err)
			}
			m.Get, m.Scan = nil, func(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
				scans++
				return c.rows.Scan(ctx, shard, req)
			}
			totals := m.Totals()
			expect := func(i int) {
				if got, err := totals.Of(c.Context(), owner(i)); err != nil || got != int64(i%2*i) {
					c.Fatalf("account %d has %d bytes: %v", i, got, err)
				}
			}
			for i := range accounts {
				expect(i)
			}
			if scans != want {
				c.Errorf("%d accounts take %d scans, want %d", accounts, scans, want)
			}
			expect(3) // out of order
		})
	}
}
