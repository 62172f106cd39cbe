package repair

// How a repair reads pieces and their records from the disks.

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// spend waits until that many bytes may be read or written.
func (w *work) spend(n int) error {
	if err := w.q.Spend(w.ctx, n, w.urgent); err != nil {
		return ashlar.E("repair: wait", "", ashlar.Unavailable, err)
	}
	return nil
}

// places returns the disks from which a piece may be read.
func (w *work) places(i int) locate.Places { return w.q.find.Sources(w.m, w.job.missed.Stripe, i) }

// A read that fails after timeoutMin may only have waited for clients. So its stripe is not reported as
// unreadable before timeoutsMax attempts have failed.
const timeoutMin, timeoutsMax = 2 * time.Second, 4

// readAt fills dst with verified bytes of a piece from one disk.
func (w *work) readAt(i int, at topology.Seat, off int, dst []byte, effort diskstate.Effort) error {
	r := wire.PieceRange{PieceID: w.id(i), Disk: at.Disk, Epoch: w.m.Epoch, Off: uint32(off)}
	began := time.Now()
	err := peer.Get(peer.WithEffort(w.ctx, w.m, effort), w.q.cfg.Dial, at.Host, callMax, r, dst)
	if ashlar.Is(err, ashlar.Busy) && effort < diskstate.WithinBudget || ashlar.Is(err, ashlar.Unavailable) && time.Since(began) >= timeoutMin {
		w.timedOut.Store(true)
	}
	return err
}

// describeAt reads the record of a piece from one disk.
func (w *work) describeAt(i int, at topology.Seat, effort diskstate.Effort) (wire.Piece, error) {
	r := wire.PieceRange{PieceID: w.id(i), Disk: at.Disk, Epoch: w.m.Epoch}
	return peer.Call(peer.WithEffort(w.ctx, w.m, effort), w.q.cfg.Dial, at.Host, callMax, wire.Pieces.DescribePiece, r)
}

// describe reads the record of a piece from any disk that has it.
func (w *work) describe(i int) (told wire.Piece, err error) {
	err = w.places(i).Ask(w.ctx, func(at topology.Seat) (err error) {
		told, err = w.describeAt(i, at, diskstate.FullEffort)
		return err
	})
	if err == nil && told.Encrypted.NamesKey != 0 {
		w.encrypted = told.Encrypted
	}
	return told, err
}

// holds returns nil if the disk has the piece, and NotFound if it responds that it does not.
func (w *work) holds(i int, at topology.Seat) error {
	has, err := peer.Has(w.ctx, w.q.cfg.Dial, at, callMax, w.id(i))
	if err == nil && !has[0] {
		err = ashlar.E("repair: look", at.Disk.String(), ashlar.NotFound, nil)
	}
	return err
}

// sourceRead is the read of one source, and its result.
type sourceRead struct {
	piece   int
	dst     []byte
	effort  diskstate.Effort
	changed bool // one of its disks has it corrupt
	err     error
}

// readSource changes only r, so that several may run at once.
func (w *work) readSource(r *sourceRead, off int) {
	r.err = w.places(r.piece).Ask(w.ctx, func(at topology.Seat) error {
		err := w.readAt(r.piece, at, off, r.dst, r.effort)
		r.changed = r.changed || ashlar.Is(err, ashlar.Corrupt)
		return err
	})
}

// sources reads one column range of k good pieces, in parallel. A source that is gone or
// changed is queued itself, unless the stripe proves to be deleted.
func (w *work) sources(lo, hi int) ([][]byte, error) {
	code, have := w.job.missed.Code, 0
	good := make([][]byte, code.Pieces())
	var damaged []int
	free := slices.Clone(w.scratch[:code.K])
	for next := w.candidates(); len(free) > 0 && len(next) > 0; {
		reads := make([]sourceRead, min(len(free), len(next)))
		if err := w.spend(len(reads) * (hi - lo)); err != nil {
			return nil, err
		}
		var wg sync.WaitGroup
		for n := range reads {
			reads[n] = sourceRead{piece: next[n], dst: free[n][:hi-lo], effort: diskstate.WithinBudget}
			if w.declined[next[n]] {
				reads[n].effort = diskstate.SkipSuspected
			}
			wg.Go(func() { w.readSource(&reads[n], lo) })
		}
		wg.Wait()
		free, next = free[len(reads):], next[len(reads):]
		for _, r := range reads {
			w.corrupt[r.piece] = w.corrupt[r.piece] || r.changed
			if r.changed || ashlar.Is(r.err, ashlar.NotFound) {
				damaged = append(damaged, r.piece)
			}
			if ashlar.Is(r.err, ashlar.Busy) && !w.declined[r.piece] { // it is asked again after the others
				w.declined[r.piece], next, free = true, append(next, r.piece), append(free, r.dst)
				continue
			}
			if r.err != nil {
				w.bad[r.piece], w.gone[r.piece] = true, ashlar.Is(r.err, ashlar.NotFound)
				w.short[r.piece] = ashlar.Is(r.err, ashlar.Invalid)
				w.errs, free = append(w.errs, r.err), append(free, r.dst)
				continue
			}
			good[r.piece], w.used[r.piece] = r.dst, true
			w.gone[r.piece] = false // look does not ask read-only disks
			have++
		}
	}
	if w.goneCount() > int(code.M) {
		return nil, errGone
	}
	for _, i := range damaged {
		miss := w.job.missed
		miss.PieceID = w.id(i)
		w.q.Add(miss)
	}
	if have < int(code.K) {
		return nil, ashlar.E("repair: read", w.job.missed.Stripe.String(), ashlar.Unavailable,
			fmt.Errorf("%w: %d, %d needed: %v", errTooFew, have, code.K, errors.Join(w.errs...)))
	}
	return good, nil
}

// candidates lists the pieces that may serve as sources, the slow and failing disks after the others, and
// those that have declined a read or were reported missing last.
// Each stripe begins at another position, so that all disks share the reads.
func (w *work) candidates() (list []int) {
	first, _ := locate.Rebuilder(w.m, w.job.missed.Stripe, w.job.missed.Code)
	var lastResort, missing []int
	for n := range w.job.missed.Code.Pieces() {
		i := (first + n) % w.job.missed.Code.Pieces()
		switch places := w.places(i); {
		case w.bad[i] || len(places.Live) == 0:
		case slices.Contains(w.todo, i) && (w.corrupt[i] || !w.onReadOnly(i) && !w.declined[i]): // look has tried the live disks
		case w.job.missing[i] || w.declined[i]:
			missing = append(missing, i)
		case len(places.LastResort) > 0:
			lastResort = append(lastResort, i)
		default:
			list = append(list, i)
		}
	}
	return slices.Concat(list, lastResort, missing)
}

// onReadOnly reports whether a piece may be read from a disk that is not live.
func (w *work) onReadOnly(i int) bool {
	return slices.ContainsFunc(w.places(i).Live, func(at topology.Seat) bool { return !at.Live })
}

// usedReadOnly reports whether that holds for one of the sources.
func (w *work) usedReadOnly() bool {
	for i, used := range w.used {
		if used && w.onReadOnly(i) {
			return true
		}
	}
	return false
}

// owned returns the stripe's report with its owner. The report lacks one if the header that it came from is
// damaged; the owner is then read from the sources. A piece without an owner is hard to free, so a source that
// does not respond is an error until the retries have reached their longest pause.
func (w *work) owned() (miss stripe.Missed, failure error) {
	miss = w.job.missed
	for i, used := range w.used {
		if miss.Owner != (ashlar.Owner{}) {
			break
		}
		if !used {
			continue
		}
		if told, err := w.describe(i); err == nil {
			miss.Owner, miss.Written = told.Owner, told.Written
		} else if !ashlar.Is(err, ashlar.Corrupt) && !w.isRemnant(i, err) {
			failure = err
		}
	}
	if miss.Owner == (ashlar.Owner{}) && failure == nil { // the headers of all sources are damaged
		miss.Owner, _ = w.owner()
	}
	if miss.Owner != (ashlar.Owner{}) || w.encrypted.NamesKey != 0 || backoff.Pause(w.job.failures-1) == pauseMax {
		return miss, nil
	}
	return miss, failure
}

// stands returns errGone if one of the sources no longer exists. A delete removes all pieces of a stripe at
// about the same time, so one missing source is sufficient evidence.
func (w *work) stands() error {
	m := w.q.cfg.Maps() // a source may have moved since the repair began
	for i, used := range w.used {
		if !used {
			continue
		}
		err := w.q.find.Sources(m, w.job.missed.Stripe, i).Ask(w.ctx, func(at topology.Seat) error { return w.holds(i, at) })
		switch {
		case w.isRemnant(i, err):
		case ashlar.Is(err, ashlar.NotFound):
			return errGone
		case err != nil:
			return err
		}
	}
	return nil
}

// isRemnant reports whether a disk denies a source because it only keeps readable parts of it.
func (w *work) isRemnant(i int, response error) bool {
	return w.corrupt[i] && ashlar.Is(response, ashlar.NotFound)
}

// goneCount returns the number of pieces that none of their possible disks has, and that are not known as padding.
func (w *work) goneCount() (n int) {
	for i, gone := range w.gone {
		if gone && !slices.Contains(w.padding, i) {
			n++
		}
	}
	return n
}
