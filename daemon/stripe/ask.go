package stripe

// How a fetch asks disks for pieces.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// errSlow says that a read has skipped a disk, because that is late too often, is a last resort, or has declined it.
var errSlow = errors.New("its disk is slow")

// askOwn starts the reads of the data pieces that hold the unit.
func (f *fetch) askOwn() error {
	for i, r := range f.need {
		if r.Hi == 0 {
			f.own[i] = good
			continue
		}
		if f.own[i] == avoided { // by askNearParity
			continue
		}
		piece := i
		if f.u.stripe.Code.K == 1 {
			piece = f.nearest()
			f.copyOf = piece
		}
		at := f.places(piece)
		if len(at.Live) == 0 {
			f.own[i] = failed
			f.errs = append(f.errs, fmt.Errorf("piece %d: its disk is not up", piece))
			continue
		}
		if f.slow(at) {
			f.own[i] = avoided
			f.unread = true
			continue
		}
		buf, err := f.lease.Get(r.Len())
		if err != nil {
			return err
		}
		f.own[i], f.ownAt[i] = flying, buf
		f.reads[i] = f.start(piece, at, r, buf, false, false)
	}
	return nil
}

// places returns the disks from which a piece may be read.
func (f *fetch) places(i int) locate.Places { return f.c.find.Sources(f.m, f.u.stripe.ID, i) }

// avoids reports whether one of a piece's disks is asked only if the others do not suffice.
func (f *fetch) avoids(at locate.Places, disk ashlar.DiskID) bool {
	return slices.Contains(at.LastResort, disk) || f.c.slow.avoid(disk)
}

// slow reports whether a piece is only on such disks.
func (f *fetch) slow(at locate.Places) bool {
	for _, place := range at.Live {
		if !f.avoids(at, place.Disk) {
			return false
		}
	}
	return true
}

// nearest returns the copy to ask first: the one on this server, else the first in this zone, else the first.
// It skips disks that are offline or known to be slow.
func (f *fetch) nearest() int {
	best, least := 0, otherZone+1
	for i := 0; i < f.u.stripe.Code.Pieces() && least > sameServer; i++ {
		if at := f.places(i); len(at.Live) > 0 && !f.slow(at) {
			if d := f.c.distanceTo(f.m, at.Live[0].Host); d < least {
				best, least = i, d
			}
		}
	}
	return best
}

// reading is a read of one piece that is in progress. It may try several disks.
type reading struct{ now atomic.Pointer[asking] }

// asking is the disk that a reading waits for now, and the step that traces the call.
type asking struct {
	disk ashlar.DiskID
	tell *wire.Call
}

// late notes that others overtook the read.
func (r *reading) late(slow *slowness) {
	if now := r.now.Load(); now != nil {
		slow.late(now.disk)
		now.tell.Late()
	}
}

// start reads columns r of a piece into buf in the background, and sends the result to f.answers. It skips slow
// disks unless slowToo is set. Only then, and not for a hedge, does it keep a disk from declining the read.
func (f *fetch) start(piece int, at locate.Places, r ec.Range, buf *buffer.Buf, extra, slowToo bool) *reading {
	f.flights++
	buf.Retain() // the read's reference, which passes to the receiver of the result
	far := f.isFar(at)
	f.askedNear = f.askedNear || !far
	effort := diskstate.WithinBudget
	if slowToo && !f.hedging {
		effort = diskstate.SkipSuspected
	}
	ctx, cancel := context.WithTimeout(peer.WithEffort(f.readContext(far), f.m, effort), f.c.cfg.ReadTimeout)
	a, answers, under := answer{piece: piece, extra: extra, buf: buf, far: far}, f.answers, &reading{}
	f.c.calls.Go(func() { // ends with its calls, which have a deadline together
		defer cancel()
		a.err = at.Ask(ctx, func(place topology.Seat) error {
			if !slowToo && f.avoids(at, place.Disk) {
				a.unread = true
				return errSlow
			}
			begin := time.Now()
			err := f.readAt(ctx, under, place, piece, r, buf)
			a.took = time.Since(begin)
			switch {
			case ashlar.Is(err, ashlar.Corrupt):
				a.hurt, a.unread = true, true
			case ashlar.Is(err, ashlar.Busy) && effort == diskstate.WithinBudget:
				a.unread = true
				return errSlow
			case timedOut(err, a.took, f.c.cfg.ReadTimeout):
				a.unread = true
				a.delayed = append(a.delayed, place.Disk)
			case err != nil && !ashlar.Is(err, ashlar.NotFound):
				a.silent = append(a.silent, place.Disk)
			}
			return err
		})
		a.hurt = a.hurt || ashlar.Is(a.err, ashlar.NotFound)
		answers <- a
	})
	return under
}

// readAt reads columns r of a piece from one disk.
func (f *fetch) readAt(ctx context.Context, under *reading, at topology.Seat, piece int, r ec.Range, buf *buffer.Buf) error {
	tell := f.rec.Begin(wire.Step{Kind: wire.StepRead, Host: at.Host, Disk: at.Disk})
	under.now.Store(&asking{at.Disk, tell})
	err := f.getPiece(ctx, at, piece, r.Lo, buf)
	unwanted := f.ctx.Err() != nil
	if err != nil && unwanted {
		tell.Forget()
	}
	tell.End(err)
	f.c.slow.seen(at.Disk, err == nil && !unwanted, ctx.Err() == context.DeadlineExceeded)
	return err
}

// askExtra starts a read of all columns of a piece, unless that was tried, the
// piece has them already, or its disk is slow and slow ones are not asked yet.
func (f *fetch) askExtra(i int, slowToo bool) (bool, error) {
	if f.all[i] != idle && (f.all[i] != avoided || !slowToo) || f.tried(i) {
		return false, nil
	}
	at := f.places(i)
	if len(at.Live) == 0 {
		f.all[i] = failed
		f.errs = append(f.errs, fmt.Errorf("piece %d: its disk is not up", i))
		return false, nil
	}
	if !slowToo && f.slow(at) {
		return false, nil
	}
	_, err := f.startExtra(i, at, slowToo)
	return err == nil, err
}

// startExtra reads all columns of a piece into memory of the rebuild share.
func (f *fetch) startExtra(i int, at locate.Places, slowToo bool) (*reading, error) {
	buf, err := f.extra.Get(f.cols.Len())
	if err != nil {
		return nil, err
	}
	f.all[i], f.cells[i] = flying, buf
	return f.start(i, at, f.cols, buf, true, slowToo), nil
}
