package owners

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

// walker finds an owner for write 1, and remembers how many writes it was last asked for.
type walker struct {
	asked int
	err   error
}

func (w *walker) walk(_ context.Context, writes map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error) {
	w.asked = len(writes)
	return map[ashlar.WriteID]ashlar.Owner{1: {Key: "k"}}, w.err
}

func TestAWalkLooksForABoundedNumberOfWrites(t *testing.T) {
	var w walker
	f := New(w.walk, slog.New(slog.DiscardHandler))
	for write := range ashlar.WriteID(askedMax + 1) {
		f.Ask(write, time.Time{})
	}
	f.walkOnce(t.Context(), time.Now())
	if w.asked != askedMax {
		t.Errorf("%d writes in one walk", w.asked)
	}
	if f.walkOnce(t.Context(), time.Now()) {
		t.Error("a second walk, although nobody has asked again")
	}
}

func TestResultsAge(t *testing.T) {
	for _, c := range []struct {
		age           time.Duration
		otherWalk     bool
		known, reread bool
	}{
		{refreshAfter - 1, false, true, false},
		{refreshAfter, false, true, true},
		{keepMin, true, true, false},
		{keepMin + 1, true, false, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := New(new(walker).walk, slog.New(slog.DiscardHandler))
			f.Ask(1, time.Time{})
			f.walkOnce(t.Context(), time.Now())
			time.Sleep(c.age)
			if c.otherWalk {
				f.Ask(2, time.Time{})
				f.walkOnce(t.Context(), time.Now())
			}
			if _, known := f.Ask(1, time.Time{}); known != c.known || f.walkOnce(t.Context(), time.Now()) != c.reread {
				t.Errorf("%+v: known %t", c, known)
			}
			if a, known := f.Ask(1, time.Now().Add(1)); known || a != (Answer{}) {
				t.Errorf("%+v: a walk from before is used: %+v", c, a)
			}
		})
	}
}

func TestOnlyAWalkThatFailsByItselfIsLogged(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		var log strings.Builder
		f := New((&walker{err: errors.New("no leader")}).walk, slog.New(slog.NewTextHandler(&log, nil)))
		ctx, stop := context.WithCancel(t.Context())
		if stopped {
			stop()
		}
		f.Ask(1, time.Time{})
		f.walkOnce(ctx, time.Now())
		if strings.Contains(log.String(), "no leader") == stopped {
			t.Errorf("stopped %t: the log has %q", stopped, log.String())
		}
		stop()
	}
}
