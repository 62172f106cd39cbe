package devtest

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"ashlar/internal/race"
)

const (
	admitEvery = 50 * time.Millisecond
	// waitingMax is the default of -parallel, so that all tests reach Admit.
	waitingMax = "64"
)

var admission struct {
	sync.Mutex
	atOnce           int // 0 admits all
	longest, alone   []string
	waiting, running []testing.TB
}

// MainOfClusters is Main for tests that start clusters and call Admit. atOnce of them run side by side.
// The tests named in longest start first, in that order.
// Their directories are in memory if enough is free, unless GOTMPDIR is set.
func MainOfClusters(m *testing.M, atOnce int, longest ...string) int {
	err := coalesceTimers() // restarts the program, so nothing may be created before
	if err == nil {
		err = flag.Set("test.parallel", waitingMax)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	flag.Parse()
	defer useMemory()()
	admission.atOnce, admission.longest = AtOnce(atOnce), longest
	return Main(m)
}

// Alone names tests that run first, one at a time; call it before MainOfClusters.
func Alone(tests ...string) { admission.alone = append(admission.alone, tests...) }

// AloneUnderDetector names the tests with about ten processes or more; call it before MainOfClusters.
// Under the race detector they need a quarter of a core when idle, so they run first, one at a time.
func AloneUnderDetector(tests ...string) {
	if race.Enabled {
		Alone(tests...)
	}
}

// Admit waits until the test may start clusters; call it after t.Parallel. The permission
// includes its subtests, and ends with the test.
func Admit(t testing.TB) {
	a := &admission
	a.Lock()
	defer a.Unlock()
	if a.atOnce == 0 || slices.ContainsFunc(a.running, func(r testing.TB) bool { return within(t, r.Name()) }) {
		return
	}
	a.waiting = append(a.waiting, t)
	slices.SortStableFunc(a.waiting, func(x, y testing.TB) int { return rankLocked(x) - rankLocked(y) })
	began := time.Now()
	for admitted := false; !admitted; admitted = a.waiting[0] == t && fitsLocked(t) {
		a.Unlock()
		time.Sleep(admitEvery) // the first time, for the other tests to arrive
		a.Lock()
	}
	a.waiting, a.running = a.waiting[1:], append(a.running, t)
	t.Logf("waited %.1f s for other tests", time.Since(began).Seconds())
	t.Cleanup(func() {
		a.Lock()
		defer a.Unlock()
		a.running = slices.DeleteFunc(a.running, func(r testing.TB) bool { return r == t })
	})
}

func within(t testing.TB, name string) bool { return strings.HasPrefix(t.Name()+"/", name+"/") }

func runsAloneLocked(t testing.TB) bool {
	return slices.ContainsFunc(admission.alone, func(name string) bool { return within(t, name) })
}

// fitsLocked reports whether a test may start beside those that run.
func fitsLocked(t testing.TB) bool {
	a := &admission
	if runsAloneLocked(t) || slices.ContainsFunc(a.running, runsAloneLocked) {
		return len(a.running) == 0
	}
	return len(a.running) < a.atOnce
}

func rankLocked(t testing.TB) int {
	if runsAloneLocked(t) {
		return -1
	}
	if i := slices.IndexFunc(admission.longest, func(name string) bool { return within(t, name) }); i >= 0 {
		return i
	}
	return len(admission.longest)
}
