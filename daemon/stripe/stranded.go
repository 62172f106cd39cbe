package stripe

// A write continues without a disk that is late or offline, because repair brings the piece later. If that disk is
// full and no other could take the piece, repair never can. So such a write is rejected, as if the disk had responded.

import (
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/placement/topology"
)

// full reports whether a disk had no space when it was last heard. The map lags behind, so the disk's last response
// counts too, unless the disk may have got space since and cannot be asked.
func (f *flight) full(n topology.DiskNum) bool {
	d := &f.m.Disks[n]
	return f.m.StaysFull(n) || within(&f.c.rejecting, d.ID, saidFullFor) && f.m.Live(n)
}

// stranded returns the pieces that are not stored, and that no disk is known to have space for. An offline disk
// with space suffices, because an outage must not be what fails the write.
func (f *flight) stranded() (pieces []int) {
	if f.journal {
		return nil
	}
	_, group := f.m.Group(f.stripe.ID)
	var spares *locate.Handoffs
	for i, p := range f.states {
		if p.stored || i >= len(group.Disks) || !f.full(group.Disks[i]) {
			continue
		}
		if spares == nil {
			spares = locate.NewHandoffs(f.m, f.stripe.ID, f.stripe.Code)
			for other, q := range f.states {
				if q.stored && !q.atPosition && other < len(group.Disks) && f.full(group.Disks[other]) {
					spares.Holds(q.on, other)
				}
			}
		}
		if !spares.ClaimUnavailable(i, func(n topology.DiskNum) bool { return !f.m.Disks[n].Full && !f.full(n) }) {
			pieces = append(pieces, i)
		}
	}
	return pieces
}

// mayRespond allows a stranded piece the time of markOverdue. It does so also if the disk was overdue before: a
// write that does not wait would never learn that the disk has space again.
func (f *flight) mayRespond(i int) bool {
	return f.states[i].calls > 0 && time.Since(f.states[i].sent) < 2*f.c.cfg.StragglerTimeout
}

func (f *flight) errStranded(i int) error {
	_, group := f.m.Group(f.stripe.ID)
	return ashlar.E("stripe: write", f.stripe.ID.String(), ashlar.Full, fmt.Errorf(
		"disk %s is full and does not respond, and no suitable disk has free space for its piece: bring it online, or add disks",
		f.m.Disks[group.Disks[i]].Name))
}
