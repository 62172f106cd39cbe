package segment

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
)

// pulse is the clock of deadlines on the way of an append, where a timer for each
// caller would cost as much as the checksums. It beats pulseBeats times in IOTimeout,
// and who has seen more beats than that has waited long enough. It rests while the log is idle.
type pulse struct {
	beats   atomic.Int64                  // since the log was opened; the first is 1
	next    atomic.Pointer[chan struct{}] // closed with the next beat
	unheard atomic.Int64                  // beats since the last call of wait
	wake    chan struct{}                 // ends a rest; never closed
}

const pulseBeats = 8

// wait returns what is closed with the next beat, or already if none will come.
func (p *pulse) wait() <-chan struct{} {
	next := *p.next.Load()
	if p.unheard.Load() != 0 {
		p.unheard.Store(0)
		select {
		case p.wake <- struct{}{}:
		default:
		}
	}
	return next
}

func (p *pulse) start() {
	next := make(chan struct{})
	p.next.Store(&next)
	p.beats.Store(1)
	p.wake = make(chan struct{}, 1)
}

// run beats until all writers have ended, and once more.
func (p *pulse) run(timeout time.Duration, writers []*writer) {
	period := max(1, timeout/pulseBeats)
	tick := time.NewTicker(period)
	defer tick.Stop()
	resting := false
	for _, w := range writers {
		for ended := false; !ended; {
			select {
			case <-tick.C:
				tick.Reset(ashlar.PollPause(context.Background(), period)) // no Pacer may stretch a deadline
				next := make(chan struct{})
				p.beats.Add(1)
				close(*p.next.Swap(&next))
				resting = p.unheard.Add(1) > pulseBeats && !slices.ContainsFunc(writers, func(w *writer) bool { return w.busy.Load() != 0 })
				if resting {
					tick.Stop()
				}
			case <-p.wake:
				if resting {
					resting = false
					tick.Reset(period)
				}
			case <-w.ended:
				ended = true
			}
		}
	}
	close(*p.next.Load())
}
