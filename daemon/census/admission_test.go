package census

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
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// failingStore fails reads or commits while a test says so.
type failingStore struct {
	meta.Store
	gets, commits atomic.Bool
	contexts      sync.Map // of all calls
}

// wantNoTimers fails if the deadline of a call is still running.
func (s *failingStore) wantNoTimers(t *testing.T) {
	for key := range s.contexts.Range {
		ctx := key.(context.Context)
		if _, limited := ctx.Deadline(); limited && ctx.Err() == nil {
			t.Errorf("a timer is left: %v", ctx)
		}
	}
}

func (s *failingStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	s.contexts.Store(ctx, true)
	if s.gets.Load() {
		return meta.Row{}, errStopped
	}
	return s.Store.Get(ctx, shard, key)
}

func (s *failingStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	s.contexts.Store(ctx, true)
	if s.commits.Load() {
		return errStopped
	}
	return s.Store.Commit(ctx, shard, txn)
}

// another runs a second census for host 2, with a changed configuration.
func (o *objects) another(ctx context.Context, change func(*Config)) *Census {
	cfg := o.hosts[2].(member).cfg
	change(&cfg)
	c := New(cfg)
	go c.Run(ctx)
	synctest.Wait()
	return c
}

// slowHost takes a minute for each list.
type slowHost struct{ member }

func (h slowHost) ListPieces(ctx context.Context, req wire.ListRequest) ([]wire.DiskList, error) {
	_ = ashlar.Sleep(ctx, time.Minute)
	return h.member.ListPieces(ctx, req)
}

func TestImpossibleCountsAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		running := o.hosts[2].(member).Census
		unformed := o.another(t.Context(), func(cfg *Config) { cfg.Maps = func() *topology.Map { return nil } })
		for name, c := range map[string]struct {
			on   *Census
			req  wire.CountRequest
			rows *merge
			kind ashlar.Kind
		}{
			"without a map":     {unformed, wire.CountRequest{}, nil, ashlar.Unavailable},
			"before Run":        {New(running.cfg), wire.CountRequest{}, nil, ashlar.Unavailable},
			"with an older map": {running, wire.CountRequest{Parts: 1}, &merge{Epoch: 2}, ashlar.Unavailable},
			"beyond the parts":  {running, wire.CountRequest{Part: 2, Parts: 2}, nil, ashlar.Invalid},
			"too many ranges":   {running, wire.CountRequest{Parts: 1 << 31, Bits: 33}, nil, ashlar.Invalid},
		} {
			if _, err := c.on.begin(c.req, c.rows, nil); !ashlar.Is(err, c.kind) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if _, err := running.CountStripes(t.Context(), wire.CountRequest{Part: 1<<31 - 1, Parts: 1 << 31, Bits: 32}); err != nil {
			t.Errorf("the last part of the finest division: %v", err)
		}
		if _, err := running.CountStripes(t.Context(), wire.CountRequest{Part: 1, Parts: 1}); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("a rejected request: %v", err)
		}
	})
}

func TestOnlyCountsThatHaveEndedMakeSpaceForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.hosts[3] = slowHost{o.hosts[3].(member)}
		o.publish()
		ctx, stop := context.WithCancel(t.Context())
		c := o.another(ctx, func(*Config) {})
		count := func(n int) (wire.Count, error) {
			return c.CountStripes(t.Context(), wire.CountRequest{ID: ashlar.ID{byte(n)}, Parts: 1})
		}
		for n := range runsMax + 1 {
			if _, err := count(n); ashlar.Is(err, ashlar.Busy) != (n == runsMax) {
				t.Fatalf("count %d: %v", n, err)
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Minute)
		if _, err := count(runsMax); err != nil {
			t.Errorf("after the others have ended: %v", err)
		}
		for _, n := range []int{1, runsMax - 1, 0} {
			if got, err := count(n); err != nil || got.Ended.IsZero() != (n == 0) {
				t.Errorf("only the oldest is forgotten, but count %d has ended at %v: %v", n, got.Ended, err)
			}
		}
		stop()
		synctest.Wait()
		if got, err := count(0); !ashlar.Is(err, ashlar.Unavailable) {
			t.Errorf("a count that was stopped is reported: %+v, %v", got, err)
		}
	})
}

func TestTheLeaderRunsOneCheckAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.hosts[3] = slowHost{o.hosts[3].(member)}
		o.publish()
		c := o.hosts[1].(member)
		lead := func() (*tally, error) {
			return c.begin(wire.CountRequest{ID: ashlar.NewID()}, nil, &health.CheckRequest{})
		}
		first, err := lead()
		if _, second := lead(); err != nil || !ashlar.Is(second, ashlar.Busy) {
			t.Fatalf("the first check: %v; the second: %v", err, second)
		}
		<-first.done
		if _, err := lead(); err != nil {
			t.Errorf("after the first has ended: %v", err)
		}
	})
}

func TestAPeriodicCheckBeginsAsSoonAsItIsKnownToBeDue(t *testing.T) {
	for name, c := range map[string]struct {
		age, unreadable, want time.Duration // of the last count; how long shard 0 is down
	}{
		"overdue":    {age: 2 * time.Hour, want: firstAfter},
		"just due":   {age: time.Hour - firstAfter, want: firstAfter},
		"recent":     {age: 0, want: time.Hour},
		"unreadable": {age: 2 * time.Hour, unreadable: 20*time.Minute - time.Second, want: 20 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, start := newObjects(t), time.Now()
			rows := &failingStore{Store: metatest.NewModel()}
			if err := writeRow(t.Context(), rows, []byte{KindCount}, countRow{rowVersion, wire.Count{Ended: start.Add(-c.age)}}); err != nil {
				t.Fatal(err)
			}
			rows.gets.Store(true)
			time.AfterFunc(c.unreadable, func() { rows.gets.Store(false) })
			o.another(t.Context(), func(cfg *Config) { cfg.Store, cfg.Leads = rows, func() bool { return true } })
			time.Sleep(c.want + lookEvery/2)
			if last, err := Last(t.Context(), rows); err != nil || last.Began.Sub(start) != c.want {
				t.Errorf("%s: the check began after %v, want %v: %v", name, last.Began.Sub(start), c.want, err)
			}
		})
	}
}

// countReads counts how often the last count is read.
type countReads struct {
	meta.Store
	n atomic.Int64
}

func (s *countReads) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if slices.Equal(key, []byte{KindCount}) {
		s.n.Add(1)
	}
	return s.Store.Get(ctx, shard, key)
}

func TestARecentCountIsNotReadAgainBeforeTheNextIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, rows := newObjects(t), &countReads{Store: metatest.NewModel()}
		if err := writeRow(t.Context(), rows, []byte{KindCount}, countRow{rowVersion, wire.Count{Ended: time.Now()}}); err != nil {
			t.Fatal(err)
		}
		c := o.another(t.Context(), func(cfg *Config) { cfg.Store, cfg.Leads = rows, func() bool { return true } })
		time.Sleep(firstAfter + lookEvery/2)
		first := rows.n.Load()
		time.Sleep(c.cfg.Period - firstAfter - lookEvery)
		if n := rows.n.Load(); first == 0 || n != first {
			t.Errorf("%d reads until the first look, and %d after it", first, n-first)
		}
	})
}

func TestAPeriodicCheckIsNeitherRepeatedNorSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, start := newObjects(t), time.Now()
		rows := &failingStore{Store: metatest.NewModel()}
		rows.commits.Store(true) // so no result tells of the last check
		c := o.another(t.Context(), func(cfg *Config) { cfg.Store, cfg.Leads = rows, func() bool { return true } })
		wantBegan := func(when string, at, want time.Duration) {
			t.Helper()
			time.Sleep(time.Until(start.Add(at)) + lookEvery/2)
			c.mu.Lock()
			defer c.mu.Unlock()
			if got := c.mu.led.tally.began.Sub(start); got != want {
				t.Errorf("%s: the last check began after %v, want %v", when, got, want)
			}
		}
		wantBegan("within the period", time.Hour, firstAfter)
		c.mu.Lock()
		c.mu.led.ended = time.Time{} // as if it were still running
		c.mu.Unlock()
		wantBegan("during the last one", 80*time.Minute, firstAfter)
		c.mu.Lock()
		c.mu.led.ended = time.Now()
		c.mu.Unlock()
		wantBegan("after its end", 81*time.Minute, 81*time.Minute)
	})
}

func TestRunRecordsRebuildsAndWaitsForItsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, start := newObjects(t), time.Now()
		o.m.Groups[0].Fills = []topology.Fill{{From: 1}}
		o.publish()
		cfg, resume := o.hosts[2].(member).cfg, make(chan struct{})
		cfg.Store, cfg.Leads = metatest.NewModel(), func() bool { return true }
		cfg.Status = func(context.Context) (s health.Status, _ error) {
			if took := time.Since(start); took < time.Minute {
				s.Moves = &health.Progress{Rebuilding: []string{"d"}, BytesDone: uint64(took)}
			} else if took > 2*time.Minute {
				<-resume
			}
			return s, nil
		}
		ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
		defer stop()
		time.AfterFunc(4*time.Minute, func() { close(resume) })
		New(cfg).Run(ctx)
		if all, err := Repairs(t.Context(), cfg.Store); err != nil || len(all) != 1 || time.Since(start) != 4*time.Minute {
			t.Errorf("Run has returned after %v, with %+v, %v", time.Since(start), all, err)
		}
	})
}

func TestAHostTakesPartInItsOwnCheckExactlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newObjects(t).hosts[2].(member)
		for _, able := range [][]ashlar.HostID{{1, 3}, {1, 2, 3}} {
			if got := c.checkers(able); !slices.Equal(got, []ashlar.HostID{1, 2, 3}) {
				t.Errorf("if %v list their pieces: %v", able, got)
			}
		}
	})
}

// scripted fails the calls that a list marks, and then succeeds.
type scripted struct {
	member
	errs  []error
	calls int
}

func (h *scripted) CheckStripes(context.Context, []byte) ([]byte, error) {
	h.calls++
	if h.calls <= len(h.errs) {
		return []byte("{}"), h.errs[h.calls-1]
	}
	return []byte(`{"More":true}`), nil
}

func TestAHostIsAwaitedUntilItHasFailedSeveralTimesInARow(t *testing.T) {
	fails := func(n int) []error { return slices.Repeat([]error{errStopped}, n) }
	for name, c := range map[string]struct {
		errs  []error
		down  bool
		calls int // until it is given up, or 0
	}{
		"just enough":       {fails(failuresMax), false, 0},
		"with a response":   {slices.Concat(fails(failuresMax), []error{nil}, fails(failuresMax)), false, 0},
		"too many":          {fails(failuresMax + 1), false, failuresMax + 1},
		"it is down":        {fails(1), true, 1},
		"it has no results": {[]error{ashlar.E("test", "", ashlar.NotFound, nil)}, false, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			o, h := newObjects(t), &scripted{errs: c.errs}
			o.hosts[3] = h
			if c.down {
				o.m.Hosts[2].State = topology.HostDown
			}
			o.publish()
			r, err := o.hosts[1].(member).await(t.Context(), 3, request{}, func(r reply) bool { return r.More })
			if r.More != (c.calls == 0) || r.More != (err == nil) || err != nil && h.calls != c.calls {
				t.Errorf("%s: %v after %d calls", name, err, h.calls)
			}
		})
	}
}
