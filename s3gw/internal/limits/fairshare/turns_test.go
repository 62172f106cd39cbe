package fairshare

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var heavy, light = Client{"heavy", "u"}, Client{"light", "u"}

// inBubble runs a test in virtual time, with four turns on a CPU with that load. It must release its turns.
func inBubble(t *testing.T, load func() (busy, own float64), test func(*testing.T, *Turns)) {
	synctest.Test(t, func(t *testing.T) {
		turns := NewTurns(4, load)
		test(t, turns)
		time.Sleep(3 * adjustEvery)
		if held, waiting := turns.Load(); held != 0 || waiting != 0 || len(turns.budget.accounts) != 0 {
			t.Errorf("%d turns are left, and %d requests wait", held, waiting)
		}
	})
}

func saturated() (busy, own float64) { return 1, 1 }

// keepBusy keeps n requests of a client in flight until the context ends.
func keepBusy(ctx context.Context, wg *sync.WaitGroup, turns *Turns, c Client, n int, serve func()) {
	for range n {
		wg.Go(func() {
			for ctx.Err() == nil {
				turn, err := turns.Take(ctx, c)
				if err == nil {
					serve()
				}
				turn.Release()
			}
		})
	}
}

func TestAClientAloneNeedsNoTurn(t *testing.T) {
	inBubble(t, saturated, func(t *testing.T, turns *Turns) {
		needsTurn := func(c Client) bool {
			turn, _ := turns.Take(t.Context(), c)
			turn.Release()
			return turn != nil
		}
		if needsTurn(heavy) || needsTurn(heavy) || !needsTurn(light) || !needsTurn(heavy) || !needsTurn(heavy) {
			t.Error("turns did not begin with the second client")
		}
		time.Sleep(sharedFor)
		if needsTurn(heavy) {
			t.Error("turns continue without the second client")
		}
	})
}

// The CPU is a queue of two cores. Without turns, a light request would wait for 250 others.
func TestAFloodHardlyDelaysAnotherClient(t *testing.T) {
	const cost = 10 * time.Millisecond
	for _, users := range []int{1, 100} {
		inBubble(t, saturated, func(t *testing.T, turns *Turns) {
			cores := make(chan struct{}, 2)
			var served atomic.Int64
			serve := func() { cores <- struct{}{}; time.Sleep(cost); <-cores; served.Add(1) }
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			turns.shared(light)
			var wg sync.WaitGroup
			for u := range users {
				keepBusy(ctx, &wg, turns, Client{"heavy", fmt.Sprint(u)}, 500/users, serve)
			}
			for ; ctx.Err() == nil; time.Sleep(5 * cost) {
				began := time.Now()
				turn, _ := turns.Take(t.Context(), light)
				serve()
				turn.Release()
				if took := time.Since(began); took > 4*cost {
					t.Errorf("beside %d users, a request took %v", users, took)
				}
			}
			wg.Wait()
			if n := served.Load(); n < 1980 {
				t.Errorf("%d of 2000 possible requests were served", n)
			}
		})
	}
}

func TestTurnsFollowTheLoad(t *testing.T) {
	var percent atomic.Int64
	load := func() (busy, own float64) { busy = float64(percent.Load()) / 100; return busy, busy }
	inBubble(t, load, func(t *testing.T, turns *Turns) {
		ctx, cancel := context.WithCancel(t.Context())
		turns.shared(light)
		var wg sync.WaitGroup
		keepBusy(ctx, &wg, turns, heavy, 500, func() { time.Sleep(23 * time.Millisecond) })
		for _, step := range []struct{ percent, running int64 }{{80, 4}, {10, 500}, {80, 500}, {100, 4}, {60, 500}} {
			percent.Store(step.percent)
			time.Sleep(1900 * time.Millisecond)
			synctest.Wait()
			if held, _ := turns.Load(); held != step.running {
				t.Errorf("%d requests run at %d %%, want %d", held, step.percent, step.running)
			}
		}
		cancel()
		wg.Wait()
	})
}

// The machine is always busy. Each request waits for a disk, and uses a share of the process's cores.
func TestABusyMachineLimitsOnlyCostlyRequests(t *testing.T) {
	for _, c := range []struct {
		what          string
		cost, waits   time.Duration
		clients, want int64
	}{
		{"cheap requests", 100 * time.Microsecond, 7 * time.Millisecond, 64, 64},
		{"a process that is nearly idle", time.Millisecond, 490 * time.Millisecond, 32, 32},
		{"a flood of cheap requests", 100 * time.Microsecond, 7 * time.Millisecond, 500, 18}, // 20, less the reserve
		{"costly requests", 5 * time.Millisecond, 23 * time.Millisecond, 64, 4},
	} {
		var running atomic.Int64
		load := func() (busy, own float64) {
			return 1, min(1, float64(running.Load())*c.cost.Seconds()/c.waits.Seconds())
		}
		inBubble(t, load, func(t *testing.T, turns *Turns) {
			ctx, cancel := context.WithCancel(t.Context())
			turns.shared(light)
			var wg sync.WaitGroup
			keepBusy(ctx, &wg, turns, heavy, int(c.clients), func() { running.Add(1); time.Sleep(c.waits); running.Add(-1) })
			time.Sleep(3*time.Second + time.Microsecond)
			synctest.Wait()
			if n := running.Load(); n != c.want {
				t.Errorf("%s: %d run, want %d", c.what, n, c.want)
			}
			cancel()
			wg.Wait()
		})
	}
}

func TestRejectionsEarnNoTurns(t *testing.T) {
	inBubble(t, saturated, func(t *testing.T, turns *Turns) {
		turns.shared(light)
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				for range 200 {
					turn, _ := turns.TakeToReject(t.Context(), heavy)
					time.Sleep(time.Millisecond)
					turn.Release()
				}
			})
		}
		time.Sleep(10 * adjustEvery)
		if size := turns.budget.Size(); size != 4 {
			t.Errorf("there are %d turns", size)
		}
		wg.Wait()
	})
}

func TestARequestThatWaitsHoldsNoTurn(t *testing.T) {
	inBubble(t, saturated, func(t *testing.T, turns *Turns) {
		after := func(d time.Duration, want int64, what string) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if held, _ := turns.Load(); held != want {
				t.Errorf("%s: %d turns are held, want %d", what, held, want)
			}
		}
		turns.shared(light)
		slow, _ := turns.Take(t.Context(), heavy)
		slow.Pause()
		after(grace/2, 1, "in a short pause")
		slow.Resume()
		after(grace, 1, "after it")
		slow.Pause()
		after(grace, 0, "in a long pause")
		for range 4 {
			hung, _ := turns.Take(t.Context(), heavy)
			defer hung.Release()
		}
		slow.Resume()
		after(0, 5, "when a stream continues")
		slow.Pause()
		after(grace, 4, "in its next pause")
		began := time.Now()
		if err := slow.Await(t.Context()); err != nil || time.Since(began) != lease-grace {
			t.Errorf("behind hanging requests: %v after %v", err, time.Since(began))
		}
		after(0, 1, "after their lease")
		slow.Release()
		slow.Resume()
		_ = slow.Await(t.Context())
		after(0, 0, "when a body is read after its request's end")
	})
}
