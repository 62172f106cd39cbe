package governor

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
)

const (
	step = 256 * ashlar.KiB
	// capacity is what the modelled store serves in a second, in the order of arrival.
	capacity = 200 * ashlar.MiB
	lasts    = 30 * time.Second
)

var (
	quiet = fairshare.Client{Account: "quiet", User: "q"}
	noisy = fairshare.Client{Account: "noisy", User: "n"}
)

// world runs clients against a store in virtual time.
type world struct {
	*Governor
	ctx     context.Context
	clients sync.WaitGroup
	// delay is added to each request, whatever the load. It is called under mu.
	delay func() time.Duration

	mu       sync.Mutex
	freeAt   time.Time
	running  int
	arrivals []time.Time                          // at the store
	took     map[fairshare.Client][]time.Duration // with the wait for the pace
}

func simulate(t *testing.T, start, check func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), lasts)
		defer cancel()
		w := &world{Governor: New(10 * time.Second), ctx: ctx, took: map[fairshare.Client][]time.Duration{},
			delay: func() time.Duration { return 2 * time.Millisecond }}
		w.start = 2 * startPerCore // the same on every machine
		start(t, w)
		w.clients.Wait()
		check(t, w)
	})
}

// send starts n loops of requests of a client, with a pause after each.
func (w *world) send(c fairshare.Client, n int, after, pause time.Duration) {
	for range n {
		w.clients.Go(func() {
			for time.Sleep(after); w.request(c) == nil; {
				time.Sleep(pause)
			}
		})
	}
}

func (w *world) request(c fairshare.Client) error {
	began := time.Now()
	w.mu.Lock()
	w.running++
	w.mu.Unlock()
	waited, _ := w.Spend(w.ctx, c, step)
	if err := w.ctx.Err(); err != nil {
		return err
	}
	w.mu.Lock()
	w.arrivals = append(w.arrivals, time.Now())
	w.freeAt = time.Now().Add(max(time.Until(w.freeAt), 0) + time.Second*step/capacity)
	served := time.Until(w.freeAt) + w.delay()
	w.mu.Unlock()
	if err := ashlar.Sleep(w.ctx, served); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	w.took[c] = append(w.took[c], time.Since(began))
	w.Observe(Observation{Client: c, Began: began, Took: time.Since(began) - waited, Alone: w.running == 0})
	return nil
}

func (w *world) wantShare(t *testing.T, least float64, clients ...fairshare.Client) {
	t.Helper()
	var got float64
	for _, c := range clients {
		got += float64(len(w.took[c])) * step / capacity / lasts.Seconds()
	}
	if got < least {
		t.Errorf("%v got %.2f of the store, want at least %.2f", clients, got, least)
	}
}

// wantFast allows a tenth of the 625 ms that a request takes behind 500 others.
func (w *world) wantFast(t *testing.T, c fairshare.Client) {
	t.Helper()
	took := slices.Sorted(slices.Values(w.took[c]))
	if got := took[len(took)*99/100]; got > 62*time.Millisecond {
		t.Errorf("the 99th percentile of %v is %v", c, got)
	}
}

func TestAloneAClientGetsEverything(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) { w.send(noisy, 500, 0, 0) }, func(t *testing.T, w *world) { w.wantShare(t, 0.99, noisy) })
}

func TestEqualsGetEverythingTogether(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.send(noisy, 200, 0, 0)
		w.send(quiet, 200, 0, 0)
	}, func(t *testing.T, w *world) {
		w.wantShare(t, 0.98, noisy, quiet)
		w.wantShare(t, 0.45, noisy)
		w.wantShare(t, 0.45, quiet)
	})
}

func TestALightClientStaysFast(t *testing.T) {
	var crowd, accounts []fairshare.Client
	for i := range 100 {
		crowd = append(crowd, fairshare.Client{Account: noisy.Account, User: fmt.Sprint(i)})
	}
	for i := range 4 {
		accounts = append(accounts, fairshare.Client{Account: fmt.Sprint(i)})
	}
	for name, c := range map[string]struct {
		light                  fairshare.Client
		heavy                  []fairshare.Client
		lightAfter, heavyAfter time.Duration
	}{
		"beside an account":            {quiet, []fairshare.Client{noisy}, 0, time.Second},
		"beside a flood that it joins": {quiet, []fairshare.Client{noisy}, time.Second, 0},
		"beside a user of its account": {fairshare.Client{Account: noisy.Account}, []fairshare.Client{noisy}, 0, time.Second},
		"beside many light users":      {quiet, crowd, 0, time.Second},
		"beside several accounts":      {quiet, accounts, 0, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, w *world) {
				w.send(c.light, 1, c.lightAfter, 10*time.Millisecond)
				for _, heavy := range c.heavy {
					w.send(heavy, 500/len(c.heavy), c.heavyAfter, 0)
				}
			}, func(t *testing.T, w *world) {
				w.wantFast(t, c.light)
				w.wantShare(t, 0.6, c.heavy...)
			})
		})
	}
}

func TestMoreRequestsAtOnceGainLittle(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.send(noisy, 500, 0, 0)
		w.send(quiet, 20, 0, 0)
	}, func(t *testing.T, w *world) {
		w.wantShare(t, 0.25, quiet) // a third once the limit has settled, and 0.04 by its number of requests
		w.wantShare(t, 0.3, noisy)
		w.wantShare(t, 0.9, noisy, quiet)
	})
}

func TestLatencyWithAnotherCauseStarvesNobody(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, delay := range map[string]func() time.Duration{
		"slow disks":  func() time.Duration { return 80 * time.Millisecond },
		"a long tail": func() time.Duration { return time.Duration(random.ExpFloat64() * float64(20*time.Millisecond)) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(_ *testing.T, w *world) {
				w.delay = delay
				w.send(noisy, 500, 0, 0)
				w.send(quiet, 1, time.Second, 10*time.Millisecond) // so its idle latency is unknown
			}, func(t *testing.T, w *world) { w.wantShare(t, 1.0/3, noisy) })
		})
	}
}

func TestCostsThatAreTooLowAreFollowed(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		_, _ = w.Spend(w.ctx, noisy, 20*capacity) // a peak that the store cannot repeat
		w.send(noisy, 500, 0, 0)
		w.send(quiet, 1, time.Second, 10*time.Millisecond)
	}, func(t *testing.T, w *world) {
		w.took[quiet] = w.took[quiet][len(w.took[quiet])/2:]
		w.wantFast(t, quiet)
		w.wantShare(t, 0.5, noisy)
	})
}

// Some work delays others long before the store is busy all the time.
func TestHarmAtTheFloorIsNotExcused(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.delay = func() time.Duration {
			const window = 100 * time.Millisecond
			before, _ := slices.BinarySearchFunc(w.arrivals, time.Now().Add(-window), time.Time.Compare)
			if float64(len(w.arrivals)-before)*step/window.Seconds() > capacity/4 {
				return 100 * time.Millisecond
			}
			return 2 * time.Millisecond
		}
		w.send(quiet, 1, 0, 10*time.Millisecond)
		w.send(noisy, 100, time.Second, 0)
	}, func(t *testing.T, w *world) {
		took := slices.Sorted(slices.Values(w.took[quiet]))
		if got := took[len(took)*95/100]; got > 20*time.Millisecond {
			t.Errorf("the 95th percentile is %v", got)
		}
		w.wantShare(t, 0.05, noisy)
	})
}

func TestAStallInAProbeExcusesLittle(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		stalled := false
		w.delay = func() time.Duration {
			if since := time.Since(w.probe.began); !stalled && w.probe.suspects != nil && since > probeDrain {
				stalled = true
				return 5 * time.Second
			}
			return 2 * time.Millisecond
		}
		_, _ = w.Spend(w.ctx, noisy, 20*capacity) // so that it takes a probe
		w.send(noisy, 500, 0, 0)
		w.send(quiet, 1, time.Second, 10*time.Millisecond)
	}, func(t *testing.T, w *world) {
		w.took[quiet] = w.took[quiet][len(w.took[quiet])/2:]
		w.wantFast(t, quiet)
	})
}

func TestARareClientIsNoEvidence(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.delay = func() time.Duration { return 80 * time.Millisecond }
		w.send(noisy, 500, 0, 0)
		w.send(quiet, 1, time.Second, 650*time.Millisecond)
	}, func(t *testing.T, w *world) {
		if w.probe.excuse.value != 0 {
			t.Errorf("a lateness of %.1f is excused", w.probe.excuse.value)
		}
		if floor := w.accounts[noisy.Account].floor(); floor < 0.9*capacity/floorDivisor {
			t.Errorf("the floor has sunk to %.0f", floor)
		}
		w.wantShare(t, 0.3, noisy)
	})
}

func TestALateRequestAtTheStartCostsLittle(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.send(quiet, 1, 0, 10*time.Millisecond)
		time.Sleep(time.Second)
		_, _ = w.Spend(w.ctx, noisy, 40*ashlar.MiB)
		w.Observe(Observation{Client: quiet, Began: time.Now(), Took: time.Hour})
		w.send(noisy, 8, 0, 0)
	}, func(t *testing.T, w *world) { w.wantShare(t, 0.75, noisy) })
}

func TestRareStallsConvictNobody(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.send(noisy, 8, 0, 0)
		w.send(quiet, 1, time.Second, 10*time.Millisecond)
		for range lasts / (2 * time.Second) {
			time.Sleep(2 * time.Second)
			w.Observe(Observation{Client: quiet, Began: time.Now(), Took: time.Second})
		}
	}, func(t *testing.T, w *world) { w.wantShare(t, 1.0/3, noisy) })
}

func TestAStallCostsLittle(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.send(noisy, 8, 0, 0)
		w.send(quiet, 1, time.Second, 10*time.Millisecond)
		time.Sleep(lasts / 2)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.freeAt = time.Now().Add(800 * time.Millisecond)
	}, func(t *testing.T, w *world) { w.wantShare(t, 0.75, noisy) })
}

func TestNewUsersDoNotEscape(t *testing.T) {
	simulate(t, func(_ *testing.T, w *world) {
		w.send(quiet, 1, 0, 10*time.Millisecond)
		w.send(noisy, 20, time.Second, 0)
		for loop := range 200 {
			w.clients.Go(func() {
				time.Sleep(2 * time.Second)
				for i := 0; w.request(fairshare.Client{Account: noisy.Account, User: fmt.Sprint(loop, "-", i)}) == nil; i++ {
				}
			})
		}
	}, func(t *testing.T, w *world) { w.wantFast(t, quiet) })
}

func TestANewcomerPassesAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(time.Second)
		g.Observe(Observation{Client: quiet})
		_, _ = g.Spend(t.Context(), noisy, step)
		g.Reassign(noisy, quiet, step)
		g.hold(g.accounts[noisy.Account], limitMin, probeLasts, time.Now())
		if waited, _ := g.Spend(t.Context(), fairshare.Client{Account: noisy.Account, User: "new"}, step); waited > 0 {
			t.Errorf("it waited %v", waited)
		}
	})
}

func TestARefundRestoresTheBalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(time.Second)
		g.Observe(Observation{Client: quiet})
		for range 3 {
			if waited, _ := g.Spend(t.Context(), noisy, ashlar.GiB); waited != 0 {
				t.Errorf("an expense after a refund waited %v", waited)
			}
			g.Refund(noisy, ashlar.GiB)
		}
	})
}

func TestExpensesThatGiveUpLeaveTheBalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(5 * time.Second)
		g.Observe(Observation{Client: quiet})
		g.Refund(noisy, 0)
		g.accounts[noisy.Account].limit.set(limitMin, time.Now())
		var flood sync.WaitGroup
		for range 2000 {
			flood.Go(func() { _, _ = g.Spend(t.Context(), noisy, step) })
		}
		flood.Wait()
		if waited, _ := g.Spend(t.Context(), noisy, step); waited > time.Second*step/limitMin {
			t.Errorf("the next expense waited %v", waited)
		}
	})
}

func TestWaitsEndAndLeaveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(time.Second)
		g.Observe(Observation{Client: quiet})
		if waited, err := g.Spend(t.Context(), noisy, ashlar.GiB); waited != 0 || err != nil {
			t.Fatalf("the first expense waited %v: %v", waited, err)
		}
		g.accounts[noisy.Account].limit.set(limitMin, time.Now())
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := g.Spend(gone, noisy, 1); !errors.Is(err, context.Canceled) {
			t.Errorf("a client that left got %v", err)
		}
		go g.Spend(t.Context(), noisy, ashlar.GiB)
		synctest.Wait()
		if waited, err := g.Spend(t.Context(), noisy, 1); waited != time.Second || !errors.Is(err, fairshare.ErrBusy) {
			t.Errorf("an expense behind a large one waited %v: %v", waited, err)
		}
		time.Sleep(2 * forgetAfter)
		g.Refund(quiet, 0)
		if len(g.accounts) != 1 {
			t.Errorf("%d accounts are remembered, want only the one that is active", len(g.accounts))
		}
	})
}
