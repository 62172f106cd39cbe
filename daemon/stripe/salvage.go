package stripe

// The last attempt at a unit for which fewer than k pieces could be read in full.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/diskstate"
)

const (
	// A salvage first gives each read one part in hasteFactor of ReadTimeout. It makes no new attempt once its fetch
	// has taken salvageTimeouts times ReadTimeout, which outlasts a failed read of 30 seconds.
	hasteFactor     = 5
	salvageTimeouts = 4
)

// salvage assembles the unit from whatever is readable of its pieces, on slow disks too. The fetch must
// have failed, and its reads ended.
func (f *fetch) salvage(ctx context.Context) (*window, error) {
	coder, err := ec.For(f.u.stripe.Code)
	if err != nil {
		return nil, err
	}
	scratch, err := f.c.cfg.Memory.Rebuild.Lease(ctx, rebuildWeight(f.u)) // accounts for the coder's buffers
	if err != nil {
		return nil, err
	}
	defer scratch.Close()
	w := &window{layout: f.layout, off: f.u.off, n: f.u.n, parts: make([]part, len(f.need))}
	var want []ec.Part
	for i, r := range f.need {
		if r.Hi == 0 {
			continue
		}
		buf, err := f.lease.Get(r.Len())
		if err != nil {
			w.release()
			return nil, err
		}
		w.parts[i] = part{buf: buf, lo: r.Lo}
		want = append(want, ec.Part{Piece: i, Off: r.Lo, Data: buf.B})
	}
	if err := f.assemble(ctx, coder, want); err != nil {
		w.release()
		f.errs = append(f.errs, fmt.Errorf("their readable parts do not suffice: %w", err))
		return nil, f.tooFew()
	}
	return w, nil
}

// assemble fills the wanted parts. It first goes past every source that keeps it waiting. If the others do not
// suffice, it asks those again until their drives have had the time for a failed read.
func (f *fetch) assemble(ctx context.Context, coder *ec.Coder, want []ec.Part) error {
	timeout := f.c.cfg.ReadTimeout
	for patience := timeout / hasteFactor; ; patience = timeout {
		var waited atomic.Bool
		err := coder.Salvage(f.remainingSources(ctx, patience, &waited), want)
		if err == nil || !waited.Load() || ctx.Err() != nil || time.Since(f.began) > salvageTimeouts*timeout {
			return err
		}
		if m, err := f.c.formed("stripe: read"); err == nil { // a disk may have been reported as offline
			f.m = m
		}
	}
}

// timedOut reports whether a read has failed only after much of its time.
func timedOut(err error, took, limit time.Duration) bool {
	return ashlar.Is(err, ashlar.Unavailable) && took >= limit/2
}

// errElsewhere makes the coder prefer other sources, and keep this one for other bytes.
var errElsewhere = ashlar.E("stripe: read", "", ashlar.Corrupt, errors.New("the disk keeps the read waiting"))

// remainingSources lists the disks that may still have something, the damaged and slow ones last. A read that takes
// longer than patience sets waited.
func (f *fetch) remainingSources(ctx context.Context, patience time.Duration, waited *atomic.Bool) []ec.Source {
	var first, last []ec.Source
	for i := range f.u.stripe.Code.Pieces() {
		places := f.places(i)
		for _, at := range places.Live {
			delayed := slices.Contains(f.delayed, at.Disk)
			read := func(off int, dst []byte) error {
				effort := peer.SalvageEffort(off, len(dst))
				if delayed && effort != diskstate.FullEffort { // it would meet the same sector
					return errElsewhere
				}
				id := wire.PieceID{Stripe: f.u.stripe.ID, Index: uint8(i)}
				r := wire.PieceRange{PieceID: id, Disk: at.Disk, Epoch: f.m.Epoch, Off: uint32(off)}
				began := time.Now()
				err := peer.Get(peer.WithEffort(ctx, f.m, effort), f.c.cfg.Dial, at.Host, patience, r, dst)
				f.hurt[i] = f.hurt[i] || ashlar.Is(err, ashlar.Corrupt)
				if timedOut(err, time.Since(began), patience) {
					delayed = true
					waited.Store(true)
					return errElsewhere
				}
				return err
			}
			switch {
			case slices.Contains(f.silent, at.Disk):
			case f.hurt[i] || delayed || f.avoids(places, at.Disk):
				last = append(last, ec.Source{Piece: i, Read: read})
			default:
				first = append(first, ec.Source{Piece: i, Read: read})
			}
		}
	}
	return append(first, last...)
}
