package job

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/store/row"
)

func (g *gateway) takes(t *testing.T) bool {
	t.Helper()
	mine, err := g.Take(t.Context(), 0, "test", testLease)
	if err != nil {
		t.Fatal(err)
	}
	return mine
}

func TestTakeAtTheLimitsOfALease(t *testing.T) {
	for name, c := range map[string]struct {
		rival        bool
		after        time.Duration
		mine, writes bool
	}{
		"more than half is left":          {after: testLease/2 - 1, mine: true},
		"half is left":                    {after: testLease / 2, mine: true, writes: true},
		"a rival, at once":                {rival: true},
		"a rival, just before the end":    {rival: true, after: testLease - 1},
		"a rival, at the end":             {rival: true, after: testLease, mine: true, writes: true},
		"a rival, the holder's clock ran": {rival: true, after: -1, mine: true, writes: true},
	} {
		rows, began := metatest.NewModel(), time.Unix(1e9, 0)
		g := newGateway(rows, 1)
		g.Now = func() time.Time { return began }
		g.takes(t)
		if c.rival {
			g = newGateway(rows, 1)
		}
		g.Now = func() time.Time { return began.Add(c.after) }
		commit, writes := g.Commit, false
		g.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
			writes = true
			return commit(ctx, shard, txn)
		}
		if mine := g.takes(t); mine != c.mine || writes != c.writes {
			t.Errorf("%s: gets the lease: %v, writes: %v", name, mine, writes)
		}
	}
}

// Hold promises half of the lease, also if it only finds the gateway's own older renewal.
func TestAnOvertakingRenewalMustHaveHalfLeft(t *testing.T) {
	for age, want := range map[time.Duration]bool{testLease/2 - 1: true, testLease / 2: false} {
		g, now := newGateway(metatest.NewModel(), 1), time.Unix(1e9, 0)
		g.Now = func() time.Time { return now }
		commit := g.Commit
		g.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
			g.Commit, now = commit, now.Add(-age)
			g.takes(t)
			return commit(ctx, shard, txn)
		}
		if mine := g.takes(t); mine != want {
			t.Errorf("after a renewal of age %v: gets the lease: %v", age, mine)
		}
	}
}

func TestLeaseCallsReportFailures(t *testing.T) {
	for name, c := range map[string]struct {
		spoil    func(*gateway)
		expected func(error) bool
	}{
		"no read": {
			func(g *gateway) {
				g.Get = func(context.Context, ashlar.ShardID, []byte) (*meta.Row, error) { return nil, errTest }
			},
			func(err error) bool { return errors.Is(err, errTest) },
		},
		"no write": {
			func(g *gateway) { g.cutOff.Store(true) },
			func(err error) bool { return errors.Is(err, errTest) },
		},
		"a damaged row": {
			func(g *gateway) {
				if err := g.Commit(t.Context(), 0, &meta.Txn{Puts: []meta.Put{{Key: row.LeaseKey("test"), Value: []byte{0xff}}}}); err != nil {
					t.Fatal(err)
				}
			},
			func(err error) bool { return ashlar.Is(err, ashlar.Corrupt) },
		},
	} {
		g := newGateway(metatest.NewModel(), 1)
		g.takes(t)
		g.Now = func() time.Time { return time.Now().Add(testLease) }
		c.spoil(g)
		if mine, err := g.Take(t.Context(), 0, "test", testLease); mine || !c.expected(err) {
			t.Errorf("%s: Take returns %v, %v", name, mine, err)
		}
		if err := g.Release(t.Context(), 0, "test"); !c.expected(err) {
			t.Errorf("%s: Release returns %v", name, err)
		}
	}
}

// A turn counts once, however often it calls Hold. When it ends, so has its renewal, and a job that
// yields has released the lease.
func TestTheEndOfATurn(t *testing.T) {
	for _, yield := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			rows := metatest.NewModel()
			g := newGateway(rows, 1)
			get, counts := g.Get, g.countsOf("test")
			g.Get = func(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
				time.Sleep(time.Second)
				return get(ctx, shard, key)
			}
			_, err := g.Worker(Job{Name: "test", Lease: testLease, Yield: yield, Turn: func(ctx context.Context, turn *Turn) error {
				for range 2 {
					if mine, err := turn.Hold(ctx); !mine || counts.running.Load() != 1 {
						t.Errorf("holds: %v, %v; %d shards are running", mine, err, counts.running.Load())
					}
				}
				time.Sleep(testLease/4 - time.Second/2) // the first renewal is half done
				return nil
			}}).Round(t.Context())
			if err != nil || counts.turns.Load() != 1 || counts.running.Load() != 0 {
				t.Errorf("%d turns, %d shards are running: %v", counts.turns.Load(), counts.running.Load(), err)
			}
			if free := newGateway(rows, 1).takes(t); free != yield {
				t.Errorf("yields: %v; the lease is free: %v", yield, free)
			}
		})
	}
}

func TestAnExclusiveTurnEndsBeforeItsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newGateway(metatest.NewModel(), 1), time.Now()
		_, err := g.Worker(Job{Name: "test", Lease: testLease, Exclusive: true, Turn: func(ctx context.Context, turn *Turn) error {
			if mine, err := turn.Hold(ctx); !mine {
				return err
			}
			g.cutOff.Store(true)
			return ashlar.Sleep(ctx, testLease)
		}}).Round(t.Context())
		if lasted := time.Since(began); err != nil || lasted < testLease/2 || lasted >= testLease {
			t.Errorf("the turn has lasted %v: %v", lasted, err)
		}
	})
}

func TestALeaseIsReleasedAfterAFailedHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := metatest.NewModel()
		g := newGateway(rows, 1)
		_, err := g.Worker(Job{Name: "test", Lease: testLease, Yield: true, Turn: func(ctx context.Context, turn *Turn) error {
			if mine, err := turn.Hold(ctx); !mine {
				return err
			}
			g.cutOff.Store(true)
			defer g.cutOff.Store(false)
			time.Sleep(testLease * 5 / 8)
			_, err := turn.Hold(ctx)
			return err
		}}).Round(t.Context())
		if free := newGateway(rows, 1).takes(t); !free || !errors.Is(err, errTest) {
			t.Errorf("the lease is free: %v, after %v", free, err)
		}
	})
}
