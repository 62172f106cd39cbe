package recovery

// While the drive still tries, a daemon reports a block that it cannot read as it reports its own failure.
// Neither may pass for a lost piece.
// But one bad block must not stop every recovery, so such a failure counts only if the stripe needs the piece.

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"ashlar"
	"ashlar/daemon/wire"
)

// undescribedMax pieces of a disk may fail before the listing gives up: its host or the whole disk has failed then.
const undescribedMax = 64

// undescribed is a piece of the journal whose header could not be read, although its host responds.
type undescribed struct {
	stripe ashlar.StripeID
	err    error
}

// heldPiece is one of the Pieces of a disk.
type heldPiece struct {
	disk   *Disk
	number int
	// failed is set by a read for the journal's reader, which does not try the piece again.
	failed atomic.Bool
}

// spares finds the other pieces of a stripe.
type spares map[ashlar.StripeID][]*heldPiece

func sparesOn(disks []Disk) spares {
	all := spares{}
	for d := range disks {
		for number, p := range disks[d].Pieces {
			all[p.Stripe] = append(all[p.Stripe], &heldPiece{disk: &disks[d], number: number})
		}
	}
	return all
}

// suffice reports whether enough different pieces of a stripe can be read.
func (s spares) suffice(ctx context.Context, stripe ashlar.StripeID) bool {
	good := map[uint8]bool{}
	for _, held := range s[stripe] {
		if held.failed.Load() {
			continue
		}
		if _, err := held.disk.read(ctx, held.number); err != nil {
			continue
		}
		p := held.disk.Pieces[held.number]
		good[p.Index] = true
		if len(good) >= int(p.Code.K) {
			return true
		}
	}
	return false
}

// replace reports whether other pieces make up for one that has failed.
func (s spares) replace(ctx context.Context, d *Disk, number int) bool {
	stripe := d.Pieces[number].Stripe
	for _, held := range s[stripe] {
		if held.disk == d && held.number == number {
			held.failed.Store(true)
		}
	}
	return s.suffice(ctx, stripe)
}

// tolerateBadBlocks returns the disks with reads that note in r.failed each failure that other pieces do not
// make up for. Of the pieces without a header, it keeps those that their stripes need.
func (r *Run) tolerateBadBlocks(ctx context.Context, disks []Disk) (all []Disk) {
	others := sync.OnceValue(func() spares { return sparesOn(disks) }) // they are rarely needed
	for i := range disks {
		d, noting := &disks[i], disks[i]
		noting.undescribed = nil
		for _, p := range d.undescribed {
			if !others().suffice(ctx, p.stripe) {
				noting.undescribed = append(noting.undescribed, p)
			}
		}
		for _, id := range d.Headless {
			if len(others()[id.Stripe]) == 0 { // otherwise the journal's reader knows of the stripe
				noting.undescribed = append(noting.undescribed, undescribed{id.Stripe, errors.New("the record header is damaged")})
			}
		}
		noting.readPart = func(ctx context.Context, id wire.PieceID, off int, dst []byte) error {
			err := d.readPart(ctx, id, off, dst)
			if err != nil && !absent(err) {
				err = r.failed.note(err)
			}
			return err
		}
		noting.read = func(ctx context.Context, number int) ([]byte, error) {
			b, err := d.read(ctx, number)
			if err != nil && !absent(err) && (r.failed.check() != nil || !others().replace(ctx, d, number)) {
				err = r.failed.note(err)
			}
			return b, err
		}
		all = append(all, noting)
	}
	return all
}

// noteUndescribed lists those pieces as a loss. Nothing tells what they are: perhaps the end of a journal.
func (f *Findings) noteUndescribed(disks []Disk) {
	for _, d := range disks {
		if n := len(d.undescribed); n > 0 {
			f.beyondTolerance = true
			f.Losses = append(f.Losses, fmt.Sprintf("a disk of %s has %d unreadable pieces of the journal that no other disk makes up for. "+
				"They may have been deleted, or hold the newest metadata: %v", d.Where, n, d.undescribed[0].err))
		}
	}
}

// newlyUndescribed fails if a later listing has such a piece that the findings do not know of.
func newlyUndescribed(first, later []Disk) error {
	known := map[ashlar.StripeID]bool{}
	for _, d := range first {
		for _, p := range d.undescribed {
			known[p.stripe] = true
		}
	}
	for _, d := range later {
		for _, p := range d.undescribed {
			if !known[p.stripe] {
				return fmt.Errorf("a piece of the journal on %s has become unreadable; run the command again: %w", d.Where, p.err)
			}
		}
	}
	return nil
}
