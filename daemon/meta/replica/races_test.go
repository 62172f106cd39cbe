package replica

import (
	"errors"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"ashlar/daemon/wire"
)

// overtake starts a call, and lets an event happen while the call waits for a lock. Nothing tells when it
// has reached the lock. So the test must expect a result that is also right if the event comes first.
func overtake(lock sync.Locker, call func() error, event func()) <-chan error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // so the call runs whenever this goroutine yields
	lock.Lock()
	defer lock.Unlock()
	started, result := make(chan struct{}), make(chan error, 1)
	go func() {
		close(started)
		result <- call()
	}()
	<-started
	for range 100 {
		runtime.Gosched()
	}
	event()
	return result
}

func TestAChunkThatMeetsAStopIsRejected(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	install := func() error { return h.InstallSnapshot(t.Context(), &wire.SnapshotChunk{To: 1}) }
	if err := <-overtake(&h.readers, install, h.cancel); !errors.Is(err, errStopped) {
		t.Errorf("the chunk is answered with %v", err)
	}
}

// The announcement comes before the waiter is registered, so it releases nobody.
func TestAWaiterDoesNotMissTheJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term := &Tenure{r: &replica{}, ctx: t.Context()}
		result := overtake(&term.mu, func() error { return term.Await(t.Context(), 10) }, func() { term.durable.Store(10) })
		synctest.Wait()
		if len(result) == 0 {
			t.Fatal("it waits for what the journal has")
		}
		must(t, <-result)
	})
}

// Each waiter that wakes in vain asks the journal to write again.
func TestWaitersSleepWhileNothingChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term := &Tenure{r: &replica{}, ctx: t.Context(), waiters: make(chan struct{}, 1)}
		term.SetDurable(9)
		result := make(chan error, 1)
		go func() { result <- term.Await(t.Context(), 10) }()
		<-term.Waiters()
		term.SetDurable(9)
		term.SetMode(JournalOn)
		synctest.Wait()
		if signalled(term.Waiters()) {
			t.Error("the waiter is woken")
		}
		term.SetDurable(10)
		must(t, <-result)
	})
}
