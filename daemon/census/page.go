package census

import (
	"bytes"
	"fmt"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// page is what the rows and the disks have of the stripes from one id on and before another. A
// stripe that it lacks on one side counts as an orphan or as lost.
//
// Invariants:
//   - End is after from, so that the walk advances; zero is no end.
//   - The stripes of each source and each disk ascend, and none is before from. Only therefore does a
//     list that was cut short at end have every stripe before that.
type page struct {
	from, end ashlar.StripeID
	rows      []row // source after source
	lists     []placed
}

// check names the invariant that the page violates.
func (p *page) check() error {
	if !before(p.from, p.end) {
		return fmt.Errorf("invariant violated: the page of the data check from %v ends at %v", p.from, p.end)
	}
	last := p.from
	ascends := func(id ashlar.StripeID) (ok bool) {
		ok, last = bytes.Compare(last[:], id[:]) <= 0, id
		return ok
	}
	for i, r := range p.rows {
		if i > 0 && r.source != p.rows[i-1].source {
			last = p.from
		}
		if !ascends(r.ID) {
			return fmt.Errorf("invariant violated: the rows of host %v have stripe %v out of order", r.source.Host, r.ID)
		}
	}
	for _, l := range p.lists {
		last = p.from
		for _, piece := range l.Pieces {
			if !ascends(piece.Stripe) {
				return fmt.Errorf("invariant violated: disk %v lists stripe %v out of order", l.Disk, piece.Stripe)
			}
		}
	}
	return nil
}

// placed is the list of a disk, with the host that has sent it.
type placed struct {
	wire.DiskList
	host ashlar.HostID
}

// join groups the pieces before end by stripe.
func join(m *topology.Map, lists []placed, end ashlar.StripeID) map[ashlar.StripeID]*found {
	all := map[ashlar.StripeID]*found{}
	for _, l := range lists {
		readOnly := len(l.Pieces) > 0 && locate.ReadOnly(m, l.Disk)
		unreliable := false
		if readOnly {
			_, n := m.DiskByID(l.Disk)
			unreliable = !m.Reliable(n)
		}
		for _, p := range l.Pieces {
			if !before(p.Stripe, end) {
				break
			}
			if int(p.Index) >= min(p.Code.Pieces(), ashlar.PiecesMax) {
				continue
			}
			f := all[p.Stripe]
			if f == nil {
				f = &found{m: m}
				all[p.Stripe] = f
			}
			if !f.at.Live {
				f.ListedPiece = p
				f.at = topology.Seat{Disk: l.Disk, Host: l.host, Live: !readOnly}
			}
			if unreliable {
				f.unreliable |= 1 << p.Index
				continue
			}
			if readOnly {
				f.readOnly |= 1 << p.Index
				continue
			}
			f.pieces |= 1 << p.Index
			if m.Seat(p.Stripe, int(p.Index)).Disk == l.Disk {
				f.positioned |= 1 << p.Index
				f.mapped |= 1 << p.Index
			} else if was, ok := m.Before(p.Stripe, int(p.Index)); ok && was.Disk == l.Disk {
				f.mapped |= 1 << p.Index
			}
			if f.mapped&(1<<p.Index) == 0 {
				f.handedOff = f.handedOff.With(int(p.Index), l.Disk)
			} else {
				f.handedOff = f.handedOff.Without(int(p.Index))
			}
		}
	}
	return all
}
