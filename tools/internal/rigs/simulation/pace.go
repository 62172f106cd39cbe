package simulation

import (
	"sync"
	"testing/synctest"
	"time"
)

// Polling would take nearly all the CPU time, so quiet periods pass at a slower pace.
// Deadlines, grace periods and everything that a message triggers are the same at every pace.
type pace int

const (
	// fullPace: every timer has its production period.
	fullPace pace = iota
	// slowPace: polls are slowed down, and heartbeats come just often enough.
	slowPace
	// suspended: no poll runs, as if all machines slept.
	suspended
)

const (
	slowPoll      = 10 * time.Second
	slowHeartbeat = 2500 * time.Millisecond
	slowScheduler = 1250 * time.Millisecond
)

// pacer is the ashlar.Pacer of one process.
type pacer struct {
	// slowed returns the period of a poll at slowPace.
	slowed func(time.Duration) time.Duration

	mu      sync.Mutex
	pace    pace
	until   time.Time // when the suspension ends
	tickers []poll
}

// poll is a ticker with its period at fullPace.
type poll struct {
	ticker *time.Ticker
	period time.Duration
}

func slowedOnHost(d time.Duration) time.Duration {
	if d == time.Second {
		return slowHeartbeat
	}
	return max(slowPoll, min(6*d, time.Minute), d)
}

func slowedOnLeader(d time.Duration) time.Duration {
	switch {
	case d < time.Second:
		return slowScheduler
	case d == time.Second:
		return slowHeartbeat
	}
	return time.Minute
}

func (p *pacer) period(d time.Duration) time.Duration {
	switch p.pace {
	case slowPace:
		return p.slowed(d)
	case suspended:
		return max(time.Until(p.until), time.Millisecond)
	}
	return d
}

// Ticker implements ashlar.Pacer.
func (p *pacer) Ticker(t *time.Ticker, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.tickers = append(p.tickers, poll{t, d})
	if p.pace != fullPace {
		t.Reset(p.period(d))
	}
}

// Pause implements ashlar.Pacer.
func (p *pacer) Pause(d time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(d, p.period(d))
}

// set resets only the tickers whose period changes: a slow one must not be put off for ever.
func (p *pacer) set(to pace, until time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	from := p.pace
	if from == to && until.Equal(p.until) {
		return
	}
	p.pace, p.until = to, until
	for _, t := range p.tickers {
		if from == suspended || to == suspended || p.slowed(t.period) != t.period {
			t.ticker.Reset(p.period(t.period))
		}
	}
}

// setPace changes the pace of all processes.
func (w *world) setPace(to pace, until time.Time) {
	w.quorum.pacer.set(to, until)
	w.gatewayPacer.set(to, until)
	for _, h := range w.hosts {
		h.pacer.set(to, until)
	}
}

// suspend lets d pass without any poll. Each poll runs once at the end.
func (w *world) suspend(d time.Duration) {
	w.setPace(suspended, time.Now().Add(d))
	time.Sleep(d)
	synctest.Wait()
	w.setPace(fullPace, time.Time{})
}
