package repair

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
)

// Tests of calls, rounds and timers that the queue must do without.

// rests is a Pacer that notes each pause between two rounds, and the ticker that polls the map meanwhile.
type rests struct {
	mu      sync.Mutex
	last    time.Duration
	pauses  []time.Duration
	tickers []*time.Ticker
}

func (r *rests) Pause(d time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = d
	return d
}

func (r *rests) Ticker(t *time.Ticker, period time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if period == mapPoll {
		r.pauses, r.tickers = append(r.pauses, r.last), append(r.tickers, t)
	}
}

func (r *rests) take() (pauses []time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pauses, r.pauses = r.pauses, nil
	return pauses
}

func TestRoundsBecomeRareUntilOneFinishesAPiece(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		r := &rests{}
		s.cfg.Values = ashlar.WithPacer(t.Context(), r)
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.FailAll(memdisks.Append, 5)
		s.try(5)
		r.take()
		sleep(2 * pauseMax)
		if pauses := r.take(); !slices.IsSorted(pauses) || !slices.Contains(pauses, pauseMax) {
			t.Errorf("while nothing succeeds: %v", pauses)
		}
		s.Intercept(nil)
		sleep(3 * pauseMax)
		if pauses := r.take(); !slices.Contains(pauses, pauseMin) {
			t.Errorf("after a repair: %v", pauses)
		}
		s.close()
		sleep(mapPoll)
		for _, ticker := range r.tickers {
			select {
			case <-ticker.C:
				t.Fatal("a ticker still runs")
			default:
			}
		}
	})
}

func TestEachStepOfAnAttemptReleasesItsTimer(t *testing.T) {
	for name, disks := range map[string][]int{"two pieces are written": {0, 1, 2, 3}, "it is unreadable": {0, 1, 2}} {
		play(t, name, func(t *testing.T, s *scene) {
			var steps []context.Context // they belong to the attempt's goroutine
			note := func(ctx context.Context) {
				if slices.ContainsFunc(steps, func(ctx context.Context) bool { return ctx.Err() == nil }) {
					t.Errorf("a timer is left before step %d", len(steps)+1)
				}
				steps = append(steps, ctx)
			}
			s.cfg.Refers = func(ctx context.Context, _ ashlar.StripeID, _ ashlar.Owner) (string, bool, error) {
				note(ctx)
				return "b/k", true, nil
			}
			s.Intercept(func(ctx context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append {
					note(ctx)
				}
				return nil
			})
			s.age(uploadMax)
			s.Store(s.x, disks...)
			s.try(4, 5)
			note(t.Context())
			if len(steps) == 1 {
				t.Error("nothing was tried")
			}
		})
	}
}

func TestAnOldStripeThatLacksNothingIsNotLookedUp(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) {
			t.Error("it is looked up")
			return "", true, nil
		}
		s.age(uploadMax)
		s.Store(s.x, 0, 1, 2, 3, 4, 5)
		s.open()
		s.q.Add(s.owned(5))
		sleep(gapMin)
		s.want("afterwards", Stats{Present: 1})
	})
}

func TestADiskThatLacksItsPieceIsNotAskedForTheOwner(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.try(0)
		s.want("afterwards", dropped)
		if slices.ContainsFunc(s.Calls(memdisks.Describe), func(c memdisks.Call) bool { return c.Disk == 0 }) {
			t.Errorf("calls: %v", s.Calls(memdisks.Describe))
		}
	})
}
