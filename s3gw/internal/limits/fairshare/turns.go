package fairshare

import (
	"context"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// sharedFor is how long requests take turns after one came from a different client.
	sharedFor = 10 * time.Second
	// assuredTurns is what a user gets even if others hold all turns.
	assuredTurns = 1
	// lease is how long a turn counts. A request that takes longer may hang, and must not hold up others.
	lease = 2 * time.Second
	// grace is how long a request keeps its turn in a pause. A fast client causes short ones all the time.
	grace = 10 * time.Millisecond

	adjustEvery = 50 * time.Millisecond
	// loadMax is the CPU load that the turns may cause. The rest lets a newcomer run at once.
	loadMax = 0.9
	// peakDecay keeps a short lull, such as a slow flush, from admitting many long requests.
	peakDecay = 0.95
	// causedMax is how many times its own load the process may cause on its machine, for example in the daemon.
	// The rest comes from elsewhere, and fewer turns would not lessen it.
	causedMax = 10
	// Cheap requests cost several times more if they cannot share flushes and packets. So whatever the load,
	// all run if together they keep the process's cores busy for at most ordinaryWork, and are at most
	// ordinaryMax for each of the least turns. More are a flood, of which floodWork runs.
	ordinaryWork, floodWork = 25 * time.Millisecond, 2 * time.Millisecond
	ordinaryMax             = 192
	// costDecay averages the cost of a request over several adjustments, because requests end in batches.
	costDecay = 0.75
)

// Turns is a budget of running requests, which shares the CPU. Costly requests finish no sooner together
// than one after another, and in a queue they do not delay other clients. But requests that wait for disks
// should all run. So the number of turns follows the CPU load, and the cost of a request.
//
// A client that is alone needs no turn, and with a nil Turns nobody does.
type Turns struct {
	budget *Budget
	least  int64
	load   func() (busy, own float64)
	begun  atomic.Int64 // by Take since the last adjustment

	mu struct {
		sync.Mutex
		last        Client
		sharedUntil time.Time
		adjusting   bool
	}
}

// NewTurns returns a budget of at least that many turns. Load returns the shares of the CPU that were busy,
// and that this process has used, since its last call. It is not called concurrently.
func NewTurns(least int, load func() (busy, own float64)) *Turns {
	// The queue needs no bounds: it always moves, and the memory for requests limits its length.
	t := &Turns{budget: New(0, math.MaxInt32, math.MaxInt64), least: max(int64(least), assuredTurns), load: load}
	t.budget.assured = assuredTurns
	t.budget.resizeLocked(t.least)
	return t
}

// Take waits until a request of the client may run. It fails only with the context's error.
func (t *Turns) Take(ctx context.Context, c Client) (*Turn, error) {
	turn, err := t.TakeToReject(ctx, c)
	if turn != nil {
		t.begun.Add(1)
	}
	return turn, err
}

// TakeToReject is Take for a rejection. Those gain nothing from running together, so they earn no more turns.
func (t *Turns) TakeToReject(ctx context.Context, c Client) (*Turn, error) {
	if t == nil || !t.shared(c) {
		return nil, nil
	}
	return t.TakeAlways(ctx, c)
}

// TakeAlways is Take for work whose client may be any of the others, so that nobody knows if it is alone.
func (t *Turns) TakeAlways(ctx context.Context, c Client) (*Turn, error) {
	if t == nil {
		return nil, nil
	}
	t.mu.Lock()
	if !t.mu.adjusting {
		t.mu.adjusting = true
		go t.adjust()
	}
	t.mu.Unlock()
	turn := &Turn{budget: t.budget, client: c}
	return turn, turn.Await(ctx)
}

// shared notes a request, and reports whether different clients have sent some lately.
func (t *Turns) shared(c Client) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.last != c && t.mu.last != (Client{}) {
		t.mu.sharedUntil = time.Now().Add(sharedFor)
	}
	t.mu.last = c
	return time.Until(t.mu.sharedUntil) > 0
}

// adjust follows the load and the cost of a request, and ends when requests have ceased.
func (t *Turns) adjust() {
	b := t.budget
	peak, _ := t.load()
	byLoad := b.Size()
	var recent cost
	for running := true; running; {
		time.Sleep(adjustEvery)
		busy, own := t.load()
		begun := t.begun.Swap(0)
		recent.add(begun, own)
		load := min(busy, causedMax*max(own, recent.own))
		peak = max(load, peak*peakDecay)
		t.mu.Lock()
		b.mu.Lock()
		held, waiting := b.loadLocked()
		switch {
		case load > loadMax:
			byLoad = max(t.least, min(byLoad, held)*3/4)
		case waiting > 0:
			byLoad = max(byLoad, int64(float64(byLoad)*loadMax/max(peak, loadMax/2)))
		}
		// The waiting requests may cost more than the recent ones, so they are admitted in steps.
		byCost := min(recent.turnsFor(held+waiting, ordinaryMax*t.least), b.size+min(b.size, 2*waiting))
		b.resizeLocked(max(byLoad, byCost))
		running = held+begun > 0
		t.mu.adjusting = running
		b.mu.Unlock()
		t.mu.Unlock()
	}
}

// cost is a moving average of the requests that began in an adjustment, and of the process's load.
type cost struct{ begun, own float64 }

func (c *cost) add(begun int64, own float64) {
	c.begun = costDecay*c.begun + (1-costDecay)*float64(begun)
	c.own = costDecay*c.own + (1-costDecay)*own
}

// turnsFor returns the turns that so many running and waiting requests get even on a busy CPU.
func (c *cost) turnsFor(requests, most int64) int64 {
	// On an idle process the quotient means nothing, and the turns grow anyway.
	perSecond := c.begun / adjustEvery.Seconds() / max(c.own, loadMax/causedMax)
	if ordinary := min(most, int64(perSecond*ordinaryWork.Seconds())); requests <= ordinary {
		return min(ordinary, 2*requests) // the budget keeps a reserve
	}
	return int64(perSecond * floodWork.Seconds())
}

func (b *Budget) resizeLocked(size int64) {
	b.free.amount += size - b.size
	b.size = size
	b.grant()
}

// Load returns how many turns are held, and how many requests wait.
func (t *Turns) Load() (held, waiting int64) { return t.budget.Load() }

// Turn is one request's permission to run. It is safe for concurrent use, and a nil Turn does nothing.
type Turn struct {
	budget *Budget
	client Client

	mu struct {
		sync.Mutex
		hold *Hold
		// The hold lapses at due, which is the end of the lease or of a pause's grace.
		due, leaseEnd time.Time
		timer         *time.Timer
		released      bool
	}
}

// Pause says that the request now waits for its client, a rate or memory. Await or Resume follows.
func (t *Turn) Pause() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.hold != nil && time.Until(t.mu.leaseEnd) > grace {
		t.lapseAtLocked(time.Now().Add(grace))
	}
}

// Await ends a pause. If the request has lost its turn, it waits for another.
func (t *Turn) Await(ctx context.Context) error {
	if t == nil || t.keep() {
		return nil
	}
	hold, err := t.budget.Take(ctx, t.client, 1)
	if err != nil {
		return err
	}
	t.mu.Lock()
	if t.mu.released || t.mu.hold != nil {
		hold.Release()
	} else {
		t.mu.hold, t.mu.leaseEnd = hold, time.Now().Add(lease)
		t.lapseAtLocked(t.mu.leaseEnd)
	}
	t.mu.Unlock()
	// Requests that never block would queue for the CPU without a turn, ahead of everybody else.
	runtime.Gosched()
	return nil
}

// keep ends a pause, and reports whether the request needs no new turn.
func (t *Turn) keep() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.hold != nil {
		t.lapseAtLocked(t.mu.leaseEnd)
	}
	return t.mu.hold != nil || t.mu.released
}

// Resume ends a pause of a request that must not wait, because those with a turn may need its buffers.
// It counts again even if no turn is free, so its client's next request waits instead.
func (t *Turn) Resume() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.released || time.Until(t.mu.leaseEnd) <= 0 {
		return
	}
	if t.mu.hold == nil {
		t.mu.hold = t.budget.overdraw(t.client, 1)
	}
	t.lapseAtLocked(t.mu.leaseEnd)
}

func (b *Budget) overdraw(c Client, amount int64) *Hold {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := &Hold{budget: b, user: b.join(c), amount: amount}
	b.charge(h.user, amount, 0)
	return h
}

func (t *Turn) lapseAtLocked(due time.Time) {
	t.mu.due = due
	if t.mu.timer == nil {
		t.mu.timer = time.AfterFunc(time.Until(due), t.lapse)
	} else {
		t.mu.timer.Reset(time.Until(due))
	}
}

func (t *Turn) lapse() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Until(t.mu.due) <= 0 { // else it was put off while this call waited for the lock
		t.mu.hold.Release()
		t.mu.hold = nil
	}
}

// Release ends the turn permanently. It may be repeated.
func (t *Turn) Release() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.timer != nil {
		t.mu.timer.Stop()
	}
	t.mu.hold.Release()
	t.mu.hold, t.mu.released = nil, true
}
