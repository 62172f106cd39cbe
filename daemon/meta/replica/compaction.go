package replica

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
)

// Pebble repeats a failed compaction at once and without limit, so a damaged file would occupy a core.
// The pause doubles with each such failure.
var compactionBackoff = ashlar.Backoff{Min: time.Second, Max: time.Hour}

// pausing is a scheduler of compactions that starts none for a while after one has met damage.
type pausing struct {
	pebble.CompactionScheduler
	pebble.DBForCompaction

	mu       sync.Mutex
	failures int
	resume   *time.Timer // nil unless paused
}

// pauseAfterDamage sets the scheduler of the options.
func pauseAfterDamage(opts *pebble.Options) {
	// This is the default scheduler, which is not exported, without its poll. That only raises the
	// concurrency, and the store runs one compaction at a time.
	p := &pausing{CompactionScheduler: pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()}
	opts.Experimental.CompactionScheduler, opts.EventListener.CompactionEnd = p, p.ended
}

func (p *pausing) ended(info pebble.CompactionInfo) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !pebble.IsCorruptionError(info.Err) || p.resume != nil {
		return
	}
	p.failures++
	p.resume = time.AfterFunc(compactionBackoff.Pause(p.failures-1), func() {
		p.mu.Lock()
		p.resume = nil
		p.mu.Unlock()
		if granted, handle := p.TrySchedule(); granted {
			handle.Done() // starts the compaction that waits
		}
	})
}

func (p *pausing) Register(goroutines int, db pebble.DBForCompaction) {
	p.DBForCompaction = db
	p.CompactionScheduler.Register(goroutines, p)
}

func (p *pausing) GetAllowedWithoutPermission() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resume != nil {
		return 0
	}
	return p.DBForCompaction.GetAllowedWithoutPermission()
}
