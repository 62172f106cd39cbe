package repair

import (
	"bytes"
	"fmt"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// readsBack reports whether a piece is read back before it counts as repaired.
//
// That halves the speed of its disk. So the ordinary pieces of a rebuild, which replace nothing, count once they
// are flushed, as those of clients do. Samples find a disk that loses its writes, and its host scrubs it when
// the rebuild ends.
func (w *work) readsBack(i int) bool {
	id := w.job.missed.Stripe
	previous, filling := w.m.Before(id, i)
	disk, _ := w.m.DiskByID(w.seat(i).Disk)
	rebuilds := filling && (!previous.Live || w.declined[i]) // a mover verifies what it could have copied
	ordinary := rebuilds && !id.IsJournal() && w.job.failures == 0 && !disk.LastResort
	fromDamage := w.corrupt[i] || w.salvaged || w.usedReadOnly()
	return w.sample || !ordinary || fromDamage
}

// readBack compares a piece on a disk with what was written.
func (w *work) readBack(i int, at topology.Seat, data []byte) error {
	return w.columns(func(lo, hi int) error {
		back := w.scratch[0][:hi-lo]
		if err := w.spend(len(back)); err != nil {
			return err
		}
		if err := w.readAt(i, at, lo, back, diskstate.SkipSuspected); err != nil {
			return err
		}
		if !bytes.Equal(back, data[lo:hi]) {
			return ashlar.E("repair: read back", w.job.missed.Stripe.String(), ashlar.Corrupt, fmt.Errorf("piece %d is not what was written", i))
		}
		return nil
	})
}
