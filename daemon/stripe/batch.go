package stripe

// Deletes of one disk's pieces are collected and sent together, so that their tombstones share
// a flush: on a hard disk each flush costs as much as reading 2 MB.

import (
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

// A batch is sent when no delete has joined it for batchQuiet, or after batchWaitMax.
const (
	batchQuiet   = 20 * time.Millisecond
	batchWaitMax = 10 * batchQuiet
)

type batchKey struct {
	host  ashlar.HostID
	disk  ashlar.DiskID
	epoch ashlar.Epoch
}

type queuedDelete struct {
	ctx  context.Context
	id   wire.PieceID
	done chan error // capacity 1
}

// batches holds the deletes that wait. A key is there for as long as its sender runs.
type batches struct {
	mu     sync.Mutex
	queued map[batchKey][]queuedDelete
}

// deleteInBatch is DeletePiece, together with others of the disk.
func (c *Coordinator) deleteInBatch(ctx context.Context, host wire.Pieces, key batchKey, id wire.PieceID) error {
	d := queuedDelete{ctx: ctx, id: id, done: make(chan error, 1)}
	c.batches.mu.Lock()
	queued, running := c.batches.queued[key]
	running = running || c.background(func() { c.sendBatches(host, key) })
	if running {
		c.batches.queued[key] = append(queued, d)
	}
	c.batches.mu.Unlock()
	if !running {
		return host.DeletePiece(ctx, key.disk, key.epoch, id)
	}
	select {
	case err := <-d.done:
		return err
	case <-ctx.Done():
		return ashlar.E("stripe: delete", key.disk.String(), ashlar.Unavailable, context.Cause(ctx))
	}
}

// sendBatches sends one batch after the other until no delete waits.
func (c *Coordinator) sendBatches(host wire.Pieces, key batchKey) {
	for c.batches.gather(key) {
		c.sweep <- struct{}{}
		batch := c.batches.take(key)
		ids := make([]wire.PieceID, len(batch))
		for i, d := range batch {
			ids[i] = d.id
		}
		ctx, cancel := context.WithTimeout(c.ctx, c.cfg.DeleteTimeout)
		for i, err := range wire.DeletePieces(ctx, host, key.disk, key.epoch, ids) {
			batch[i].done <- err
		}
		cancel()
		<-c.sweep
	}
}

// gather waits while deletes keep coming. If there are none it removes the key and reports false.
func (b *batches) gather(key batchKey) bool {
	for before, waited := 0, time.Duration(0); ; waited += batchQuiet {
		b.mu.Lock()
		n := len(b.queued[key])
		if n == 0 {
			delete(b.queued, key)
		}
		b.mu.Unlock()
		if n == before || n >= wire.DeletePiecesMax || waited >= batchWaitMax {
			return n > 0
		}
		before = n
		time.Sleep(batchQuiet)
	}
}

// take returns the next batch. A delete whose caller no longer waits is not sent.
func (b *batches) take(key batchKey) []queuedDelete {
	b.mu.Lock()
	defer b.mu.Unlock()
	queued := slices.DeleteFunc(b.queued[key], func(d queuedDelete) bool { return d.ctx.Err() != nil })
	n := min(len(queued), wire.DeletePiecesMax)
	b.queued[key] = queued[n:]
	return queued[:n]
}
