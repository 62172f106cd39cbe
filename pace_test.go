package ashlar

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestAlignedPollsShareInstantsAndAreNeverLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(123 * time.Millisecond) // the instants must not follow the time of day
		AlignPolls()
		defer pollOrigin.Store(nil)
		const length = time.Minute
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), length)
		defer cancel()
		var loops sync.WaitGroup
		for quarters := range 40 {
			period := time.Duration(quarters+1) * time.Second / 4
			loops.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(quarters)))
				time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
				polls := 0
				for last := time.Now(); Sleep(ctx, PollPause(ctx, period)) == nil; last = time.Now() {
					at := time.Since(began)
					polls++
					if time.Since(last) > period || at%(time.Second/4) != 0 || period%time.Second == 0 && at%time.Second != 0 {
						t.Errorf("period %v: a poll at %v, after a pause of %v", period, at, time.Since(last))
					}
					time.Sleep(time.Duration(random.Int64N(int64(100 * time.Millisecond)))) // the work
				}
				if most := int(length/period) + 1; polls > most {
					t.Errorf("period %v: %d polls, want at most %d", period, polls, most)
				}
			})
		}
		loops.Wait()
	})
}

type hourlyPacer struct{ Pacer }

func (hourlyPacer) Pause(time.Duration) time.Duration { return time.Hour }

func TestPausesThatAreNotAligned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if got := PollPause(t.Context(), time.Second); got != time.Second {
			t.Errorf("before AlignPolls: %v", got)
		}
		AlignPolls()
		defer pollOrigin.Store(nil)
		time.Sleep(30 * time.Millisecond)
		for _, d := range []time.Duration{-time.Second, 0, 100 * time.Millisecond, 1100 * time.Millisecond} {
			if got := PollPause(t.Context(), d); got != d {
				t.Errorf("%v became %v", d, got)
			}
		}
		if got := PollPause(WithPacer(t.Context(), hourlyPacer{}), time.Second); got != time.Hour {
			t.Errorf("with a pacer: %v", got)
		}
	})
}
