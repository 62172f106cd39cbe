package owners

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

func TestResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		live := map[ashlar.WriteID]ashlar.Owner{1: {Key: "k"}}
		walks, fail := 0, error(nil)
		f := New(func(_ context.Context, writes map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
			walks++
			time.Sleep(time.Second)
			found := map[ashlar.WriteID]ashlar.Owner{}
			for w := range writes {
				if o, ok := live[w]; ok {
					found[w] = o
				}
			}
			return found, fail
		}, slog.New(slog.DiscardHandler))
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { f.Run(ctx); close(done) }()
		ask := func(w ashlar.WriteID, since time.Time) (Answer, bool) {
			if a, ok := f.Ask(w, since); ok {
				return a, ok
			}
			time.Sleep(time.Minute)
			synctest.Wait() // orders the walk before the test's next use of its variables
			return f.Ask(w, since)
		}
		if _, ok := f.Ask(2, time.Time{}); ok {
			t.Error("a result before any walk")
		}
		if a, ok := ask(1, time.Time{}); !ok || !a.Refers || a.Owner.Key != "k" {
			t.Errorf("%+v %v", a, ok)
		}
		if a, ok := f.Ask(2, time.Time{}); !ok || a.Refers || walks > 2 {
			t.Errorf("%+v %v after %d walks", a, ok, walks)
		}
		before := walks
		if _, ok := f.Ask(1, time.Time{}); !ok || walks != before {
			t.Error("a result was not kept")
		}
		delete(live, 1)
		if a, ok := ask(1, time.Now()); !ok || a.Refers || walks != before+1 {
			t.Errorf("after the delete: %+v %v, %d walks", a, ok, walks-before)
		}
		fail = errors.New("offline")
		if _, ok := ask(3, time.Time{}); ok {
			t.Error("a result of a walk that failed")
		}
		fail = nil
		if a, ok := ask(3, time.Time{}); !ok || a.Refers {
			t.Errorf("after a walk that failed: %+v %v", a, ok)
		}
		stop()
		<-done
	})
}

func TestRestFollowsTheCostOfAWalkNotAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const usual, stalled = 3 * time.Second, 40 * time.Second
		steps := []struct {
			took time.Duration
			err  error
			rest time.Duration
		}{
			{stalled, errors.New("no leader"), stalled},
			{stalled, nil, stalled},
			{usual, nil, usual},
			{usual, nil, 10 * usual},
			{0, errors.New("refused"), 10 * usual},
			{stalled, nil, stalled},
			{stalled, nil, stalled},
			{stalled, nil, 10 * stalled}, // there are more rows
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		var f *Finder
		var ended time.Time
		n := 0
		f = New(func(context.Context, map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
			if n > 0 && time.Since(ended) != steps[n-1].rest {
				t.Errorf("rested %v after walk %d, want %v", time.Since(ended), n, steps[n-1].rest)
			}
			if n == len(steps) {
				stop()
				return nil, ctx.Err()
			}
			step := steps[n]
			time.Sleep(step.took)
			n, ended = n+1, time.Now()
			f.Ask(ashlar.WriteID(n), time.Time{})
			return nil, step.err
		}, slog.New(slog.DiscardHandler))
		f.Ask(0, time.Time{})
		f.Run(ctx)
	})
}

func TestOldOwnerIsLookedForAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		deleted := time.Now().Add(time.Hour)
		f := New(func(context.Context, map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
			if time.Now().After(deleted) {
				return nil, nil
			}
			return map[ashlar.WriteID]ashlar.Owner{1: {Key: "k"}}, nil
		}, slog.New(slog.DiscardHandler))
		go f.Run(t.Context())
		for day, want := range []bool{false, true, false} {
			if a, _ := f.Ask(1, time.Time{}); a.Refers != want {
				t.Errorf("day %d: referred to: %t", day, a.Refers)
			}
			time.Sleep(24 * time.Hour)
		}
	})
}
