package repair

// Most rows need no flush. If a host crashes after a heartbeat has counted them, the placement quorum asks for a
// data check. Before that heartbeat only the consistency check follows, which covers the stripes of the last minutes.

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/daemon/internal/loop"
)

// flush makes the rows durable that were written before it began.
type flush struct {
	done chan struct{} // closed by the flusher, after it has set err
	err  error
}

func newFlush() *flush { return &flush{done: make(chan struct{})} }

// Flush waits until the pieces that are queued now would survive a crash. Concurrent calls share a flush. It
// fails with Unavailable, also after Close: a closed queue drops what it is given.
func (q *Queue) Flush(ctx context.Context) error {
	next := q.nextFlush.Load()
	loop.Wake(q.flushNow)
	var err error
	select {
	case <-next.done:
		err = next.err
	case <-q.flusherDone:
		err = errors.New("the queue is closed")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if err != nil {
		return ashlar.E("repair: flush", q.cfg.Dir, ashlar.Unavailable, err)
	}
	return nil
}

// runFlusher serves Flush until ctx ends.
func (q *Queue) runFlusher(ctx context.Context) {
	defer close(q.flusherDone)
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.flushNow:
		}
		f := q.nextFlush.Swap(newFlush())
		f.err = q.syncStore()
		close(f.done)
	}
}

// syncStore avoids DB.LogData, which ends the process if the flush fails.
func (q *Queue) syncStore() error {
	batch := q.db.NewBatch()
	defer batch.Close()
	if err := batch.LogData(nil, nil); err != nil {
		return err
	}
	if err := q.db.ApplyNoSyncWait(batch, pebble.Sync); err != nil {
		return err
	}
	return batch.SyncWait()
}
