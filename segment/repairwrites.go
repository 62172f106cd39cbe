package segment

// How a rotating disk writes for rebuilds and moves.
//
// A flush costs a rotation, so their records wait for one another and share long batches. But a client waits
// for the batch at the device, and its own record waits behind the writer's whole queue. So while clients use
// the disk, only a short batch of repairs is admitted to the writer at a time.

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"ashlar"
)

const (
	// repairBatchBytes completes a batch. With one more piece it still fits a buffer that is kept.
	repairBatchBytes = 10 * ashlar.MiB
	// admittedBytes holds two such batches. Beside clients the limit is admittedBytesBusy, or one record.
	admittedBytes     = 26 * ashlar.MiB
	admittedBytesBusy = 4 * ashlar.MiB
	// clientsExpected is how long after a client's request the next one is expected.
	clientsExpected = 2 * time.Second

	// A batch waits until no record has come for gatherGap, and for gatherMax at most.
	gatherGap = 25 * time.Millisecond
	gatherMax = 200 * time.Millisecond
)

// repairWrites admits the records of repairs.
type repairWrites struct {
	admitted   *semaphore.Weighted
	lastClient atomic.Int64 // Unix ns
}

func newRepairWrites() repairWrites {
	return repairWrites{admitted: semaphore.NewWeighted(admittedBytes)}
}

// noteCaller is told of each read and append. The journal's are too rare to slow a rebuild for.
func (l *Log) noteCaller(ctx context.Context, key Key) {
	if l.opt.Rotating && ashlar.IOClassOf(ctx) == ashlar.IOClient && !key.Stripe.IsJournal() {
		l.repairWrites.lastClient.Store(time.Now().UnixNano())
	}
}

func (r *repairWrites) besideClients() bool {
	return time.Since(time.Unix(0, r.lastClient.Load())).Abs() < clientsExpected
}

// appendRepair stores the record of a repair once it is admitted.
func (l *Log) appendRepair(ctx context.Context, rec *Record, bytes int64) error {
	weight := bytes
	if l.repairWrites.besideClients() {
		weight *= admittedBytes / admittedBytesBusy
	}
	weight = min(weight, admittedBytes)
	limited, cancel := l.limit(ctx)
	defer cancel()
	if err := l.repairWrites.admitted.Acquire(limited, weight); err != nil {
		return l.fail("append", rec.Key, ashlar.Busy, errors.New("too many repairs wait for the device"))
	}
	defer l.repairWrites.admitted.Release(weight)
	return l.storePiece(ctx, rec, bytes)
}

// gather waits for more records while only repairs are queued. It returns the length that completes their batch,
// or 0 for an ordinary batch.
func (w *writer) gather() (batchBytes int64) {
	l := w.log
	if !l.opt.Rotating || !w.turns.onlyRepairs() || l.flushing.slow() == 0 {
		return 0
	}
	batchBytes = repairBatchBytes
	if l.repairWrites.besideClients() {
		batchBytes = admittedBytesBusy * 3 / 4 // records seldom fill all that is admitted
	}
	ticks := time.NewTicker(gatherGap)
	defer ticks.Stop()
	began, records := time.Now(), len(w.queue)
	for w.queued.Load() < batchBytes && len(w.queue) < cap(w.queue) {
		select {
		case <-w.look:
			if !w.turns.onlyRepairs() {
				return 0
			}
		case <-ticks.C:
			if len(w.queue) == records || time.Since(began) >= gatherMax {
				return batchBytes
			}
			records = len(w.queue)
		}
	}
	return batchBytes
}

// batchBytes returns the length that completes the batch that is being planned.
func (w *writer) batchBytes() int64 { return max(int64(w.log.opt.BatchBytes), w.gathered) }
