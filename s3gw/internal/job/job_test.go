package job

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

const testLease = 12 * time.Second

var errTest = errors.New("no leader")

// gateway has a runner whose commits fail while it is cut off.
type gateway struct {
	*Runner
	cutOff atomic.Bool
}

func newGateway(rows meta.Store, shards int) *gateway {
	m := &topology.Map{Epoch: 1, Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, shards)}
	g := &gateway{Runner: &Runner{
		Scan: rows.Scan, Map: func() *topology.Map { return m }, Now: time.Now, Log: slog.New(slog.DiscardHandler), Holder: ashlar.NewID(),
	}}
	g.Get = func(ctx context.Context, shard ashlar.ShardID, key []byte) (*meta.Row, error) {
		r, err := rows.Get(ctx, shard, key)
		if ashlar.Is(err, ashlar.NotFound) {
			return nil, nil
		}
		return &r, err
	}
	g.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
		if g.cutOff.Load() {
			return errTest
		}
		txn.ID = ashlar.RequestID(ashlar.NewID())
		return rows.Commit(ctx, shard, txn)
	}
	return g
}

// run runs a worker until stop is called or the test ends.
func run(t *testing.T, w *Worker) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var done sync.WaitGroup
	done.Go(func() { w.Run(ctx) })
	stop = func() { cancel(); done.Wait() }
	t.Cleanup(stop)
	return stop
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// endless is a job whose turns last as long as they may.
func endless(working *atomic.Bool, exclusive bool) Job {
	return Job{Name: "test", Every: time.Second, Eager: true, Lease: testLease, Exclusive: exclusive, Turn: func(ctx context.Context, t *Turn) error {
		if mine, err := t.Hold(ctx); !mine {
			return err
		}
		working.Store(true)
		defer working.Store(false)
		<-ctx.Done()
		return ctx.Err()
	}}
}

func TestLeaseIsRenewedLostAndReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := metatest.NewModel()
		a, b := newGateway(rows, 1), newGateway(rows, 1)
		var inA, inB atomic.Bool
		expect := func(when string, wantA, wantB bool) {
			if inA.Load() != wantA || inB.Load() != wantB {
				t.Fatalf("%s: a works: %v, b works: %v", when, inA.Load(), inB.Load())
			}
		}
		run(t, a.Worker(endless(&inA, false)))
		pass(0)
		stopB := run(t, b.Worker(endless(&inB, false)))
		pass(10 * testLease)
		expect("in a long turn", true, false)
		a.cutOff.Store(true)
		pass(2 * testLease)
		expect("after the lease has expired", false, true)
		a.cutOff.Store(false)
		stopB()
		pass(time.Second)
		expect("after a release", true, false)
		if n := a.Failures("test") + b.Failures("test"); n != 0 {
			t.Errorf("%d cancelled turns count as failures", n)
		}
	})
}

func TestOnlyExclusiveTurnsEndWithoutRenewal(t *testing.T) {
	for _, exclusive := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			g := newGateway(metatest.NewModel(), 1)
			var working atomic.Bool
			run(t, g.Worker(endless(&working, exclusive)))
			pass(0)
			g.cutOff.Store(true)
			pass(testLease / 2)
			if !working.Load() {
				t.Error("one failed renewal ends the turn")
			}
			pass(testLease / 2)
			if working.Load() == exclusive {
				t.Errorf("exclusive: %v; works after the lease has expired: %v", exclusive, working.Load())
			}
		})
	}
}

func TestRenewalThatOvertakesHoldIsNoLoss(t *testing.T) {
	g := newGateway(metatest.NewModel(), 1)
	commit := g.Commit
	g.Commit = func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
		g.Commit = commit
		_, err := g.Take(ctx, shard, "test", time.Hour)
		return errors.Join(err, commit(ctx, shard, txn))
	}
	if mine, err := g.Take(t.Context(), 0, "test", time.Hour); !mine || err != nil {
		t.Errorf("mine: %v, %v", mine, err)
	}
}

func TestFailuresBackOffAndAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGateway(metatest.NewModel(), 1)
		var at []int
		var repaired atomic.Bool
		began := time.Now()
		backoff := ashlar.Backoff{Min: 15 * time.Second, Max: 35 * time.Second}
		stop := run(t, g.Worker(Job{Name: "test", Every: 10 * time.Second, Backoff: backoff, Turn: func(context.Context, *Turn) error {
			at = append(at, int(time.Since(began).Seconds()))
			if repaired.Load() {
				return nil
			}
			return errTest
		}}))
		failing := func(after time.Duration) string {
			pass(after)
			name, cause := g.Failing(func(string) bool { return true })
			return name + " " + cause
		}
		if got := failing(90 * time.Second); got != " " {
			t.Errorf("reported early: %s", got)
		}
		if got := failing(10 * time.Second); got != "test shard 0: no leader" {
			t.Errorf("while it fails: %q", got)
		}
		repaired.Store(true)
		if got := failing(50 * time.Second); got != " " {
			t.Errorf("after a success: %s", got)
		}
		stop()
		if !slices.Equal(at, []int{10, 30, 60, 100, 140, 150}) || g.Failures("test") != 4 {
			t.Errorf("turns at %v, %d failures", at, g.Failures("test"))
		}
	})
}

func TestBusyShardsShareTheSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Int32
		var pages [6]atomic.Int32
		run(t, newGateway(metatest.NewModel(), len(pages)).Worker(Job{Name: "test", Every: time.Hour, Eager: true, AtOnce: 2,
			Turn: func(ctx context.Context, turn *Turn) error {
				if n := running.Add(1); n > 2 {
					t.Errorf("%d turns at once", n)
				}
				defer running.Add(-1)
				turn.Cursor, turn.Advanced = append(turn.Cursor, 0), true
				pages[turn.Shard].Store(int32(len(turn.Cursor)))
				return ashlar.Sleep(ctx, time.Second)
			}}))
		pass(30*time.Second - 1)
		for shard := range pages {
			if n := pages[shard].Load(); n < 9 || n > 11 {
				t.Errorf("shard %d has had %d of 60 turns", shard, n)
			}
		}
	})
}

func TestSuperviseFollowsTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revision, starts, running atomic.Int32 // of the task; a negative revision fails the list
		list := func(context.Context) (map[string]Task, error) {
			switch n := revision.Load(); {
			case n < 0:
				return nil, errTest
			case n > 1:
				return nil, nil
			}
			return map[string]Task{"t": {Revision: int(revision.Load()), Run: func(ctx context.Context) error {
				starts.Add(1)
				running.Add(1)
				defer running.Add(-1)
				<-ctx.Done()
				return ctx.Err()
			}}}, nil
		}
		g := newGateway(metatest.NewModel(), 1)
		run(t, g.Worker(Job{Name: "test", Every: time.Second, Turn: func(ctx context.Context, turn *Turn) error {
			turn.Supervise(ctx, 0, list)
			return nil
		}}))
		for _, step := range []struct{ revision, starts, running int32 }{{0, 1, 1}, {-1, 1, 1}, {1, 2, 1}, {0, 2, 1}, {2, 2, 0}} {
			revision.Store(step.revision)
			pass(5 * time.Second)
			if starts.Load() != step.starts || running.Load() != step.running || g.Failures("test") != 0 {
				t.Fatalf("want %+v, got %d starts, %d running, %d failures", step, starts.Load(), running.Load(), g.Failures("test"))
			}
		}
	})
}

func TestUnreadableRowsAreReportedAndOutagesAreNot(t *testing.T) {
	for _, tc := range []struct {
		name    string
		lease   []byte
		list    error
		failing bool
	}{
		{name: "damaged lease", lease: []byte{0xff}, failing: true},
		{name: "damaged list", list: ashlar.E("test", "", ashlar.Corrupt, nil), failing: true},
		{name: "no leader", list: ashlar.E("test", "", ashlar.Unavailable, errTest)},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGateway(metatest.NewModel(), 1)
			if tc.lease != nil {
				if err := g.Commit(t.Context(), 0, &meta.Txn{Puts: []meta.Put{{Key: row.LeaseKey("test"), Value: tc.lease}}}); err != nil {
					t.Fatal(err)
				}
			}
			run(t, g.Worker(Job{Name: "test", Every: time.Second, Lease: testLease, Turn: func(ctx context.Context, t *Turn) error {
				if mine, err := t.Hold(ctx); !mine {
					return Skip(err)
				}
				t.Supervise(ctx, 0, func(context.Context) (map[string]Task, error) { return nil, tc.list })
				return nil
			}}))
			pass(2 * failingAfter)
			if name, cause := g.Failing(func(string) bool { return true }); (name != "") != tc.failing {
				t.Errorf("%s: failing is %q: %q", tc.name, name, cause)
			}
		})
	}
}
