package usage

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/ctxleak"
	"ashlar/s3gw/account"
	"ashlar/s3gw/s3"
)

var errInjected = errors.New("injected")

// intercept runs the function before ahead of each call of a dependency. If it returns an error, that call fails.
func intercept(m *Meter, before func(call string) error) {
	get, commit, sizeOf, describe := m.Get, m.Commit, m.SizeOf, m.Describe
	m.Get = func(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
		if err := before("Get"); err != nil {
			return nil, err
		}
		return get(ctx, shard, key)
	}
	m.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
		if err := before("Commit"); err != nil {
			return err
		}
		return commit(ctx, shard, txn)
	}
	m.SizeOf = func(ctx context.Context, owner, bucket string) (int64, int64, int64, error) {
		if err := before("SizeOf"); err != nil {
			return 0, 0, 0, err
		}
		return sizeOf(ctx, owner, bucket)
	}
	m.Describe = func(ctx context.Context, owner string) (account.Info, error) {
		if err := before("Describe"); err != nil {
			return account.Info{}, err
		}
		return describe(ctx, owner)
	}
}

func countCalls(m *Meter, name string) *atomic.Int64 {
	var calls atomic.Int64
	intercept(m, func(call string) error {
		if call == name {
			calls.Add(1)
		}
		return nil
	})
	return &calls
}

func (c *cluster) flush(m *Meter) {
	c.Helper()
	if err := m.Flush(c.Context()); err != nil {
		c.Fatal(err)
	}
}

// expectFree fails unless exactly so many bytes fit into the quota.
func (c *cluster) expectFree(m *Meter, when string, bytes int64) {
	c.Helper()
	if err := m.Reserve(c.Context(), lab, bytes+1); err == nil || s3.Classify(err).Code != s3.QuotaExceeded {
		c.Errorf("%s: %d bytes: %v, want QuotaExceeded", when, bytes+1, err)
	}
	if err := m.Reserve(c.Context(), lab, bytes); err != nil {
		c.Errorf("%s: %d bytes: %v", when, bytes, err)
	}
}

// The write fits only after a recount. Whichever call fails, Reserve returns that error, and
// neither loses nor gains free space.
func TestReserveWithEachCallFailing(t *testing.T) {
	for failAt, reached := 1, true; reached; failAt++ {
		inCluster(t, func(c *cluster) {
			c.quota.Store(100)
			m, other := c.gateway(), c.gateway()
			c.write(other, "a", 30)
			c.flush(other)
			c.write(m, "b", 60)
			c.flush(m)
			c.write(m, "b", -60)
			time.Sleep(quotaInterval)
			calls := 0
			intercept(m, func(string) error {
				calls++
				if calls == failAt {
					return errInjected
				}
				return nil
			})
			err, free := m.Reserve(c.Context(), lab, 50), int64(70)
			if reached = calls >= failAt; !reached {
				free, calls = 20, failAt
			}
			if reached && !errors.Is(err, errInjected) || !reached && err != nil {
				c.Errorf("call %d fails: %v", failAt, err)
			}
			c.expectFree(m, fmt.Sprintf("after call %d has failed", failAt), free)
		})
	}
}

func TestTheTotalIsReadOnceInAnInterval(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m := c.gateway()
		gets := countCalls(m, "Get")
		for _, step := range []struct {
			quota int64
			after time.Duration
			reads int64
		}{{0, 0, 0}, {100, 0, 1}, {100, quotaInterval - 1, 0}, {100, 1, 1}} {
			c.quota.Store(step.quota)
			time.Sleep(step.after)
			if accepted, reads := c.write(m, "a", 1), gets.Swap(0); !accepted || reads != step.reads {
				c.Errorf("%+v: accepted: %v, %d reads", step, accepted, reads)
			}
		}
	})
}

// Only changes that another gateway may wait for are stored within seconds. Afterwards the gateway is idle.
func TestWhichChangesAreUrgent(t *testing.T) {
	for name, change := range map[string]struct {
		owner        string
		quota, added int64
		urgent       bool
	}{
		"a tenant's write":               {owner: lab, added: 1},
		"a tenant's empty write":         {owner: lab},
		"a tenant's delete":              {owner: lab, added: -1, urgent: true},
		"a write under a quota":          {owner: lab, quota: 10, added: 1, urgent: true},
		"another account's delete":       {owner: "configured", added: -1},
		"another account, under a quota": {owner: "configured", quota: 10, added: 1, urgent: true},
	} {
		inCluster(t, func(c *cluster) {
			c.quota.Store(change.quota)
			m := c.gateway()
			asked := countCalls(m, "Describe")
			go m.Run(c.Context())
			synctest.Wait()
			reserved := max(change.added, 0)
			if err := m.Reserve(c.Context(), change.owner, reserved); err != nil {
				c.Fatal(err)
			}
			m.Changed(change.owner, "a", reserved, change.added)
			time.Sleep(2 * quotaInterval)
			if (c.measured.Load() == 1) != change.urgent {
				c.Errorf("%s: %d measurements within seconds", name, c.measured.Load())
			}
			time.Sleep(5 * time.Minute)
			if m.needsQuotaTurn() {
				c.Errorf("%s: the account is still watched", name)
			}
			asked.Store(0)
			c.measured.Store(0)
			time.Sleep(5 * time.Minute)
			if asked.Load() != 0 || c.measured.Load() != 0 {
				c.Errorf("%s: the idle gateway asks for %d quotas and %d sizes", name, asked.Load(), c.measured.Load())
			}
		})
	}
}

func TestFindingNewQuotasLeavesNoContext(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m, parent := c.gateway(), ctxleak.New()
		c.write(m, "a", 1)
		for urgent, quota := range []int64{0, 10} {
			c.quota.Store(quota)
			m.findNewQuotas(parent)
			if got := len(m.urgentChanges()); got != urgent || parent.Left() != 0 {
				c.Errorf("with the quota %d: %d urgent changes, want %d; %d contexts are left", quota, got, urgent, parent.Left())
			}
		}
	})
}

func TestWaitingChangesAreBounded(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m := c.gateway()
		m.sizes.changed = bucketsMax - 1 // as if other accounts had them
		expect := func(when string, want int64) {
			c.write(m, "a", 1)
			c.write(m, "b", 1)
			c.flush(m)
			if got := c.measured.Swap(0); got != want {
				c.Errorf("%s: %d of two buckets are measured, want %d", when, got, want)
			}
		}
		expect("with space for one", 1)
		expect("when that one is stored", 1)
		c.quota.Store(100)
		expect("under a quota", 2)
	})
}

func TestATurnMeasuresWithinItsBudget(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m := c.gateway()
		for i := range changesMax + 1 {
			c.write(m, fmt.Sprint(i), 1)
		}
		var running atomic.Int64
		intercept(m, func(call string) error {
			if call == "SizeOf" {
				if running.Add(1) > measuresAtOnce {
					return errInjected
				}
				time.Sleep(time.Millisecond)
				running.Add(-1)
			}
			return nil
		})
		for _, want := range []int64{changesMax, 1, 0} {
			c.flush(m)
			if c.measured.Swap(0) != want {
				c.Fatalf("a turn does not measure %d buckets, %d at a time", want, measuresAtOnce)
			}
		}
	})
}

func TestAnotherGatewaysMeasurementIsUsed(t *testing.T) {
	const spacing = time.Minute
	for name, m := range map[string]struct {
		// The other gateway measures some time after the change, and that is of some age.
		after, age      time.Duration
		measures, waits bool
	}{
		"clearly later":         {after: clockSkew + 1},
		"within the clock skew": {after: clockSkew, age: spacing, measures: true},
		"recent":                {age: spacing - 1, waits: true},
		"by a clock ahead":      {after: clockSkew + 1, age: -1, waits: true},
		"by a clock far ahead":  {after: time.Hour, age: -spacing, measures: true},
	} {
		inCluster(t, func(c *cluster) {
			first, other := c.gateway(), c.gateway()
			c.write(first, "a", 1)
			c.write(other, "a", 1)
			other.Now = func() time.Time { return time.Now().Add(m.after) }
			first.Now = func() time.Time { return time.Now().Add(m.after + m.age) }
			c.flush(other)
			c.measured.Store(0)
			err := first.record(c.Context(), first.changes(), spacing)
			if measures, waits := c.measured.Load() > 0, len(first.changes()) > 0; err != nil || measures != m.measures || waits != m.waits {
				c.Errorf("%s: measures: %v, waits: %v, %v", name, measures, waits, err)
			}
		})
	}
}

func TestWritesDuringAMeasurementCountOnce(t *testing.T) {
	for name, during := range map[string]func(c *cluster, m *Meter){
		"at the same gateway": func(c *cluster, m *Meter) { c.write(m, "a", 20) },
		"measured by another": func(c *cluster, _ *Meter) {
			other := c.gateway()
			c.write(other, "a", 20)
			c.flush(other)
		},
	} {
		inCluster(t, func(c *cluster) {
			c.quota.Store(100)
			m := c.gateway()
			c.write(m, "a", 10)
			once := true
			intercept(m, func(call string) error {
				if call == "Commit" && once {
					once = false
					during(c, m)
				}
				return nil
			})
			if err := m.record(c.Context(), m.changes(), 0); err != nil {
				c.Errorf("%s: %v", name, err)
			}
			c.flush(m)
			if total, err := m.Total(c.Context(), lab); total != 30 {
				c.Errorf("%s: the total is %d, want 30: %v", name, total, err)
			}
			time.Sleep(quotaInterval)
			c.expectFree(m, name, 70)
		})
	}
}

func TestAnUnreadableHistoryIsNotReplaced(t *testing.T) {
	for _, value := range []string{`{"Format":1,`, `{"Format":2}`} {
		inCluster(t, func(c *cluster) {
			m, key := c.gateway(), keyOf(kindHistory, subject{lab, "a"}.String())
			if err := c.commit(c.Context(), 0, &meta.Txn{Puts: []meta.Put{{Key: key, Value: []byte(value)}}}); err != nil {
				c.Fatal(err)
			}
			c.write(m, "a", 1)
			err := m.record(c.Context(), m.changes(), 0)
			if r, _ := c.rows.Get(c.Context(), 0, key); !ashlar.Is(err, ashlar.Corrupt) || string(r.Value) != value {
				c.Errorf("%s has become %s: %v", value, r.Value, err)
			}
		})
	}
}

func TestAnEmptyBucketIsForgottenWithItsLastMonth(t *testing.T) {
	inCluster(t, func(c *cluster) {
		m, began := c.gateway(), time.Now()
		c.write(m, "a", 0)
		c.flush(m)
		for _, months := range []int{MonthsKept, MonthsKept + 1} {
			time.Sleep(time.Until(began.AddDate(0, months, 0)))
			s, err := m.load(c.Context(), subject{lab, "a"})
			if err == nil {
				err = m.measure(c.Context(), s, false)
			}
			if r, _ := m.Get(c.Context(), 0, s.cond.Key); err != nil || (r != nil) != (months == MonthsKept) {
				c.Errorf("after %d months the row exists: %v, %v", months, r != nil, err)
			}
		}
	})
}

func TestIdleAccountsAreForgotten(t *testing.T) {
	for _, accounts := range []int{10, forgetBatch + 10} {
		inCluster(t, func(c *cluster) {
			m := c.running()
			expect := func(when string, kept int) {
				synctest.Wait()
				m.sizes.Lock()
				defer m.sizes.Unlock()
				if s := &m.sizes; len(s.owners) != kept || len(s.pending)+len(s.urgent)+len(s.watched) > 0 {
					c.Errorf("%s: %d accounts are kept, want %d; a turn visits %d", when, len(s.owners), kept, len(s.pending))
				}
			}
			for i := range accounts {
				m.Changed(account.CanonicalOf(fmt.Sprint(int64(1e11)+int64(i))), "a", 0, int64(i%2-1))
			}
			time.Sleep(idleFor / 2)
			expect("when the changes are stored", accounts)
			time.Sleep(idleFor)
			expect("later", 0)
		})
	}
}

func TestForgettingGainsNoSpace(t *testing.T) {
	for name, use := range map[string]func(c *cluster, m *Meter){
		"stored":     func(c *cluster, m *Meter) { c.write(m, "a", 60); c.flush(m) },
		"not stored": func(c *cluster, m *Meter) { c.write(m, "a", 60) },
		"reserved":   func(c *cluster, m *Meter) { _ = m.Reserve(c.Context(), lab, 60) },
		"while its total is read": func(c *cluster, m *Meter) {
			c.write(m, "a", 60)
			c.flush(m)
			stall := sync.OnceFunc(func() { time.Sleep(idleFor); m.forgetIdle() })
			intercept(m, func(call string) error {
				if call == "Get" {
					stall()
				}
				return nil
			})
		},
	} {
		inCluster(t, func(c *cluster) {
			c.quota.Store(100)
			m := c.gateway()
			use(c, m)
			time.Sleep(idleFor)
			m.forgetIdle()
			c.expectFree(m, name, 40)
		})
	}
}
