package segment

import (
	"context"
	"errors"
	"sync"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/segment/internal/sched"
)

// turns makes the batches of a writer wait for the scheduler of a rotating disk. Callers of all
// classes share a writer and are served in order, so a batch has the class of the most important one
// that waits.
type turns struct {
	mu      sync.Mutex
	callers [ashlar.IOScrub + 1]int
	batch   *sched.Request // the last one
}

func (t *turns) enter(q *sched.Queue, class ashlar.IOClass) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.callers[class]++
	if t.batch != nil {
		q.Promote(t.batch, class)
	}
}

func (t *turns) leave(class ashlar.IOClass) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.callers[class]--
}

// onlyRepairs reports whether there are callers, and all of them repair or move.
func (t *turns) onlyRepairs() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	repairs := t.callers[ashlar.IOUrgentRepair] + t.callers[ashlar.IORepair]
	return repairs > 0 && t.callers[ashlar.IOClient] == 0 && t.callers[ashlar.IOScrub] == 0
}

// take waits until the batch may be written and flushed.
func (t *turns) take(q *sched.Queue, f *flight) *sched.Request {
	r := &sched.Request{Off: f.at, Bytes: int64(len(f.bytes))}
	t.mu.Lock()
	for class, n := range t.callers {
		if n > 0 {
			r.Class = ashlar.IOClass(class)
			break
		}
	}
	t.batch = r
	q.Add(r)
	t.mu.Unlock()
	_ = q.Await(context.Background(), r, nil) // nothing ends the wait: the callers have their own deadlines
	return r
}

// storeInTurn is store, which on a rotating disk waits for the scheduler.
func (w *writer) storeInTurn(f *flight) error {
	if l := w.log; l.opt.Rotating {
		defer l.queue.Done(w.turns.take(l.queue, f))
	}
	return w.store(f)
}

// readInTurns fills p for a request that has its first turn, and ends the request.
func (l *Log) readInTurns(ctx context.Context, r *sched.Request, p []byte) error {
	for {
		_, err := l.readDevice(ctx, p[:r.Granted()], r.Off)
		if postponed, ok := errors.AsType[*diskstate.Postponed](err); ok {
			if err := l.stepAside(ctx, r, postponed.Until); err != nil {
				return err
			}
			continue
		}
		p = p[r.Granted():]
		if err != nil || len(p) == 0 {
			l.queue.Done(r)
			return err
		}
		if err := l.queue.Next(ctx, r); err != nil {
			return err
		}
	}
}

// stepAside ends the turn of a request, and gets it another once until is closed.
func (l *Log) stepAside(ctx context.Context, r *sched.Request, until <-chan struct{}) error {
	l.queue.Done(r)
	select {
	case <-until:
		return l.queue.Wait(ctx, r, nil)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
