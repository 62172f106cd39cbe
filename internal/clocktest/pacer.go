package clocktest

import (
	"sync/atomic"
	"time"
)

// Pacer is an ashlar.Pacer that makes quiet hours cheap. It changes nothing outside Idle.
type Pacer struct{ idle atomic.Bool }

const idlePause = 5 * time.Minute

// Idle sleeps for d, which is an hour or more. Polling loops pause for minutes meanwhile, and are
// back at their own pace before it returns.
func (p *Pacer) Idle(d time.Duration) {
	p.idle.Store(true)
	time.Sleep(d - 2*idlePause)
	p.idle.Store(false)
	time.Sleep(2 * idlePause)
}

// Pause implements ashlar.Pacer.
func (p *Pacer) Pause(d time.Duration) time.Duration {
	if p.idle.Load() {
		return max(d, idlePause)
	}
	return d
}

// Ticker implements ashlar.Pacer. Tickers keep their periods.
func (*Pacer) Ticker(*time.Ticker, time.Duration) {}
