package split

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
)

const (
	// paceFor is how long a gateway uses a Pace before it reads it again.
	paceFor = 100 * time.Millisecond
	// drainWrites are in flight from a gateway to each shard of a bucket that drains.
	drainWrites = 16
)

// Source names a partition that is being copied.
type Source struct {
	Bucket ashlar.BucketID
	Guard  uint64
}

// Writers makes the writes of one gateway keep the Pace of all copies. It only delays them, and each
// wait is bounded: no write fails for it, and no copy depends on it. The zero value is ready.
type Writers struct {
	// Delayed counts the waits.
	Delayed atomic.Int64

	draining atomic.Bool // drains is not empty
	mu       sync.Mutex
	delays   map[Source]delay
	drains   map[ashlar.BucketID]*drain
}

type delay struct {
	time.Duration
	asked time.Time
}

type drain struct {
	until    time.Time
	inFlight map[ashlar.ShardID]chan struct{} // by shard, so that one that hangs holds up no other
}

// Delay waits before a write to a source. One write in a while calls read.
func (w *Writers) Delay(ctx context.Context, source Source, read func(context.Context) (Pace, error)) {
	d, due := w.known(source)
	if due {
		reading, cancel := context.WithTimeout(ctx, delayMax)
		if pace, err := read(reading); err == nil {
			w.learn(source, pace)
			d = pace.Delay
		}
		cancel()
	}
	if d > 0 {
		w.Delayed.Add(1)
		_ = ashlar.Sleep(ctx, min(d, delayMax)) // the write fails if ctx has ended
	}
}

func (w *Writers) known(source Source) (_ time.Duration, due bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.delays[source]
	if due = time.Since(d.asked) >= paceFor; due {
		if w.delays == nil {
			w.delays, w.drains = map[Source]delay{}, map[ashlar.BucketID]*drain{}
		}
		maps.DeleteFunc(w.delays, func(_ Source, d delay) bool { return time.Since(d.asked) > time.Minute })
		w.delays[source] = delay{d.Duration, time.Now()}
	}
	return d.Duration, due
}

func (w *Writers) learn(source Source, pace Pace) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delays[source] = delay{pace.Delay, time.Now()}
	if !pace.Drain {
		return
	}
	if w.drains[source.Bucket] == nil {
		w.drains[source.Bucket] = &drain{inFlight: map[ashlar.ShardID]chan struct{}{}}
	}
	w.drains[source.Bucket].until = time.Now().Add(drainFor)
	w.draining.Store(true)
}

// Enter waits for a write's turn while its bucket drains. Call leave after the write.
func (w *Writers) Enter(ctx context.Context, bucket ashlar.BucketID, shard ashlar.ShardID) (leave func()) {
	turns := w.turns(bucket, shard)
	if turns == nil {
		return func() {}
	}
	if len(turns) == cap(turns) {
		w.Delayed.Add(1)
	}
	select {
	case turns <- struct{}{}:
		return func() { <-turns }
	case <-time.After(drainFor):
	case <-ctx.Done():
	}
	return func() {}
}

func (w *Writers) turns(bucket ashlar.BucketID, shard ashlar.ShardID) chan struct{} {
	if !w.draining.Load() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(w.drains, func(_ ashlar.BucketID, d *drain) bool { return now.After(d.until) })
	w.draining.Store(len(w.drains) > 0)
	d := w.drains[bucket]
	if d == nil {
		return nil
	}
	if d.inFlight[shard] == nil {
		d.inFlight[shard] = make(chan struct{}, drainWrites)
	}
	return d.inFlight[shard]
}

// Switches gives the switches of one gateway precedence over its copies and purges, whose
// transactions are large. The zero value is ready.
type Switches struct{ running atomic.Int64 }

// Begin announces a switch. One that hangs loses its precedence.
func (s *Switches) Begin() (end func()) {
	s.running.Add(1)
	overdue := time.AfterFunc(drainFor, func() { s.running.Add(-1) })
	return func() {
		if overdue.Stop() {
			s.running.Add(-1)
		}
	}
}

// Yield waits, for a second at most, until no switch has precedence.
func (s *Switches) Yield(ctx context.Context) {
	for end := time.Now().Add(drainFor); s.running.Load() > 0 && time.Now().Before(end); {
		if ashlar.Sleep(ctx, quickStep/2) != nil {
			return
		}
	}
}
