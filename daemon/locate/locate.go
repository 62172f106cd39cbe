// Package locate knows which disks may hold a piece, and in which order to ask them.
//
// A piece belongs at its seat. While the seat's disk is being filled, what is not
// there yet is on the disk that had the seat before. Whoever reads a piece, or asks
// whether it is there, asks here for the places and lets Ask go through them:
//
//	seat has it                      done
//	seat fails or does not have it   the disk before
//	neither has it                   the seat again: it may have been brought meanwhile
//
// A piece is NotFound only if every disk that may hold it has said so. With one of
// them away it is Unavailable: nobody may conclude from that that it is gone.
//
// Where fewer pieces are found like that than a stripe needs, a Finder asks all live
// disks of the cluster, for all who search in one sweep after another (search.go).
package locate

import (
	"context"
	"errors"

	"ashlar"
	"ashlar/placement/topology"
)

// Places are the disks that may hold one piece.
type Places struct {
	// Live are those that can be asked, the likeliest first.
	Live []topology.Seat
	// Away: there is one more, which cannot be asked now.
	Away bool
}

var errOffline = errors.New("a disk that may hold it is not up")

// Piece returns the places of piece i of a stripe. The map must be formed.
func Piece(m *topology.Map, s ashlar.StripeID, i int) Places {
	var p Places
	p.add(m.Seat(s, i))
	if before, ok := m.Before(s, i); ok {
		p.add(before)
	}
	return p
}

// Disk returns a disk as a place for any piece.
func Disk(m *topology.Map, n topology.DiskNum) topology.Seat {
	if int(n) >= len(m.Disks) {
		return topology.Seat{}
	}
	return topology.Seat{Disk: m.Disks[n].ID, Host: m.Disks[n].Host, Live: m.Live(n)}
}

func (p *Places) add(at topology.Seat) {
	if at.Live {
		p.Live = append(p.Live, at)
	} else {
		p.Away = true
	}
}

// Ask calls ask with one place after another until it returns nil. Otherwise it
// returns the first error that says more than NotFound, if there is one.
func (p Places) Ask(ctx context.Context, ask func(topology.Seat) error) error {
	var missing, failure error
	if p.Away {
		failure = ashlar.E("locate: ask", "", ashlar.Unavailable, errOffline)
	}
	told := false
	try := func(at topology.Seat) bool {
		err := ask(at)
		switch {
		case err == nil:
			return true
		case ashlar.Is(err, ashlar.NotFound):
			missing = err
		case !told:
			failure, told = err, true
		}
		return false
	}
	for i, at := range p.Live {
		if i > 0 && ctx.Err() != nil {
			break
		}
		if try(at) {
			return nil
		}
	}
	if failure == nil && len(p.Live) > 1 && ctx.Err() == nil && try(p.Live[0]) {
		return nil
	}
	if failure != nil {
		return failure
	}
	return missing
}
