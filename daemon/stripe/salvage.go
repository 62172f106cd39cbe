package stripe

// The last attempt at a unit for which fewer than k pieces could be read in full.

import (
	"context"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/wire"
	"ashlar/ec"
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
	if err := coder.Salvage(f.remainingSources(ctx), want); err != nil {
		w.release()
		f.errs = append(f.errs, fmt.Errorf("their readable parts do not suffice: %w", err))
		return nil, f.tooFew()
	}
	return w, nil
}

// remainingSources lists the disks that may still have something, the damaged and slow ones last.
func (f *fetch) remainingSources(ctx context.Context) []ec.Source {
	var first, last []ec.Source
	for i := range f.u.stripe.Code.Pieces() {
		places := f.places(i)
		for _, at := range places.Live {
			read := func(off int, dst []byte) error {
				id := wire.PieceID{Stripe: f.u.stripe.ID, Index: uint8(i)}
				r := wire.PieceRange{PieceID: id, Disk: at.Disk, Epoch: f.m.Epoch, Off: uint32(off)}
				err := peer.Get(ctx, f.c.cfg.Dial, at.Host, f.c.cfg.ReadTimeout, r, dst)
				f.hurt[i] = f.hurt[i] || ashlar.Is(err, ashlar.Corrupt)
				return err
			}
			switch {
			case slices.Contains(f.silent, at.Disk):
			case f.hurt[i] || f.avoids(places, at.Disk):
				last = append(last, ec.Source{Piece: i, Read: read})
			default:
				first = append(first, ec.Source{Piece: i, Read: read})
			}
		}
	}
	return append(first, last...)
}
