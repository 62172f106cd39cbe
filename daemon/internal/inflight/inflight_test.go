package inflight

import (
	"testing"
	"testing/synctest"
	"time"
)

// serve keeps a window full for 20 s, at a server that takes each piece in turn. It returns the server's
// use, and the longest wait.
func serve(t *testing.T, w *Window, each, distance time.Duration, yields bool) (used float64, longest time.Duration) {
	done := make(chan Outcome)
	began, served := time.Now(), 0
	free := began
	for time.Since(began) < 20*time.Second || w.Running() > 0 {
		for time.Since(began) < 20*time.Second && w.Open() {
			w.Start()
			wait := max(time.Until(free), 0) + each
			free, longest = time.Now().Add(wait), max(longest, wait)
			go func() {
				done <- Do(t.Context(), func() bool { return yields }, func() error {
					time.Sleep(wait + distance)
					return nil
				})
			}()
		}
		w.Finish(<-done)
		served++
	}
	return float64(served) * each.Seconds() / time.Since(began).Seconds(), longest
}

func TestTheWindowUsesAnyServerWithoutALongQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &Window{Min: 4, Max: PerDisk}
		for _, each := range []time.Duration{2 * time.Millisecond, 200 * time.Millisecond, 20 * time.Millisecond} {
			for range 4 { // it adapts, by a factor of two for each window
				serve(t, w, each, 200*time.Millisecond, false)
			}
			if used, longest := serve(t, w, each, 200*time.Millisecond, false); used < 0.9 || longest > 2*slowMin {
				t.Errorf("at %v a piece: %.2f of the server is used, and a piece waits %v", each, used, longest)
			}
		}
	})
}

func TestTheWindowYieldsToClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if used, _ := serve(t, &Window{Min: 1, Max: PerDisk}, 10*time.Millisecond, 0, true); used < 0.24 || used > 0.26 {
			t.Errorf("%.2f of the server is used, want a quarter", used)
		}
	})
}
