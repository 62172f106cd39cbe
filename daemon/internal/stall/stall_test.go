package stall

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/placement/health"
)

func TestWhatIsAStall(t *testing.T) {
	fault := errors.New("fault")
	work := func(w *Watch, minutes int) {
		for range minutes {
			w.Step()
			time.Sleep(time.Minute)
		}
	}
	fail := func(w *Watch, attempts, minutesEach int) {
		for range attempts {
			work(w, minutesEach)
			w.Ended(fault)
		}
	}
	for name, c := range map[string]struct {
		run  func(*Watch)
		want string
	}{
		"days of work":           {func(w *Watch) { work(w, 5000) }, ""},
		"a long rest":            {func(w *Watch) { w.Step(); w.Rest(); time.Sleep(time.Hour) }, ""},
		"no step":                {func(w *Watch) { w.Step(); time.Sleep(Limit) }, health.CheckHangs},
		"expected again":         {func(w *Watch) { w.Expect(); time.Sleep(Limit); w.Expect() }, health.CheckHangs},
		"failures, then work":    {func(w *Watch) { fail(w, 10, 1); work(w, 60) }, ""},
		"lasting failures":       {func(w *Watch) { fail(w, 11, 1); work(w, 60) }, "fault"},
		"two long failures":      {func(w *Watch) { fail(w, 2, 60) }, ""},
		"three long failures":    {func(w *Watch) { fail(w, 3, 60) }, "fault"},
		"a success between them": {func(w *Watch) { fail(w, 11, 1); w.Ended(nil); fail(w, 3, 1) }, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var w Watch
			c.run(&w)
			if got := w.Why(); got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		})
	}
}
