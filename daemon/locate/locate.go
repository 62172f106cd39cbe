// Package locate knows which disks may hold a piece, and in which order to ask them.
//
// A piece belongs on the disk of its position. While that disk is being filled, a piece that has not arrived
// yet is on the position's previous disk. Code that reads a piece, or checks that it exists, gets these places
// from Piece and lets Ask try them:
//
//	the position has it                 done
//	the position fails or lacks it      ask the previous disk
//	neither has it                      ask the position again: it may have moved meanwhile
//
// A piece is NotFound only if every disk that may hold it has said so. If one of them is offline, the piece is
// Unavailable, so that nobody concludes that it is gone.
//
// If that finds fewer pieces than a stripe needs, a Finder asks all live disks of the cluster. It combines
// concurrent searches into one sweep at a time (search.go).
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
	// Away says that another disk may hold the piece, but is offline.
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

// Ask calls ask with one place after another until it returns nil. If none does, Ask returns the first error
// other than NotFound, or else Unavailable if a place is offline, or else NotFound.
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
