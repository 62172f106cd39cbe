package diskmgr

// Readers of one place share the search for its bad block, because each failed read takes a drive seconds.

import (
	"slices"
	"sync"
	"sync/atomic"
)

// searches are the ranges that are being read again in parts.
type searches struct {
	count   atomic.Int32 // of running, so that other reads need no lock
	mu      sync.Mutex
	running []search
}

type search struct {
	from, to int64
	done     chan struct{} // closed by the function that begin returns
}

// await returns when no search lies within the range. A shorter read may miss the bad block, and need not wait.
func (s *searches) await(off int64, bytes int) {
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitLocked(off, bytes)
}

func (s *searches) awaitLocked(off int64, bytes int) {
	for {
		i := slices.IndexFunc(s.running, func(r search) bool { return off <= r.from && r.to <= off+int64(bytes) })
		if i < 0 {
			return
		}
		done := s.running[i].done
		s.mu.Unlock()
		<-done
		s.mu.Lock()
	}
}

// begin waits as await does, and then keeps others from reading all of the range until end is called.
func (s *searches) begin(off int64, bytes int) (end func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitLocked(off, bytes)
	own := search{off, off + int64(bytes), make(chan struct{})}
	s.running = append(s.running, own)
	s.count.Add(1)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = slices.DeleteFunc(s.running, func(r search) bool { return r == own })
		s.count.Add(-1)
		close(own.done)
	}
}
