package measure

import (
	"os"
	"sync"
	"syscall"
	"testing"
)

func TestWakeupsOfAllThreads(t *testing.T) {
	before, err := ProcessesWakeups([]int{os.Getpid()})
	if err != nil {
		t.Fatal(err)
	}
	const threads, sleeps = 4, 10
	var all sync.WaitGroup
	for range threads {
		all.Go(func() {
			for range sleeps {
				syscall.Nanosleep(&syscall.Timespec{Nsec: 2e6}, nil) // blocks its thread
			}
		})
	}
	all.Wait()
	after, err := ProcessesWakeups([]int{os.Getpid()})
	// A sleep that a signal interrupts at once may not switch.
	if n := after.Since(before); err != nil || n < threads*sleeps/2 || len(after) < 2 {
		t.Errorf("%d wake-ups in %d threads after %d sleeps: %v", n, len(after), threads*sleeps, err)
	}
	if n := (Wakeups{"stays": 7, "new": 2}).Since(Wakeups{"stays": 4, "ended": 100}); n != 5 {
		t.Errorf("%d wake-ups, want 5", n)
	}
	if _, err := ProcessesWakeups([]int{1 << 30}); err == nil {
		t.Error("a process that does not run has wake-ups")
	}
}
