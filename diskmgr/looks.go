package diskmgr

// A read of a device that hangs cannot be cancelled, and keeps its thread. Searches repeat every few seconds, so
// they must leave such a device alone, or the process would run out of threads.

import (
	"os"
	"slices"
	"sync"
	"time"

	"ashlar/internal/timedpath"
)

// unfinishedLooks belongs to the process, as its threads do.
var unfinishedLooks looks

type looks struct {
	mu      sync.Mutex
	running []*labelLook
}

type labelLook struct {
	device os.FileInfo // its path may lead to another device later
	began  time.Time
}

// begin notes a look at a device until end is called. It reports false if the device is absent, or an earlier look
// at it is overdue.
func (l *looks) begin(path string) (end func(), ok bool) {
	device, err := timedpath.Stat(path)
	if err != nil {
		return nil, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, other := range l.running {
		if os.SameFile(other.device, device) && time.Since(other.began) >= lookTimeout {
			return nil, false
		}
	}
	own := &labelLook{device, time.Now()}
	l.running = append(l.running, own)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.running = slices.DeleteFunc(l.running, func(other *labelLook) bool { return other == own })
	}, true
}
