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
// A failed disk may still serve reads. Nothing may count on it, so only Finder.Sources includes it.
//
// If there are fewer pieces than a stripe needs, a Finder asks all readable disks of the cluster. It combines
// concurrent searches into one sweep at a time (search.go).
//
// Handoffs chooses other disks for pieces whose positions are offline or full (handoff.go).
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
	// LastResort names those of Live that are to be read only if other pieces do not suffice.
	LastResort []ashlar.DiskID
}

var errOffline = errors.New("a disk that may hold it is not up")

// Piece returns the places of piece i of a stripe. The map must be formed.
func Piece(m *topology.Map, s ashlar.StripeID, i int) Places {
	return places(m, s, i, nil, m.Live)
}

// places returns the usable ones among the disks that the map names for a piece and those that a search has found.
func places(m *topology.Map, s ashlar.StripeID, i int, found []topology.DiskNum, usable func(topology.DiskNum) bool) Places {
	_, g := m.Group(s)
	p := Places{Away: i >= len(g.Disks)}
	mapped := make([]topology.DiskNum, 0, 2)
	if i < len(g.Disks) {
		mapped = append(mapped, g.Disks[i])
	}
	if f := g.Fill(i); f != nil && int(f.From) < len(m.Disks) {
		mapped = append(mapped, f.From)
	}
	for _, n := range mapped {
		p.Away = p.Away || !m.Live(n)
	}
	for _, n := range append(mapped, found...) {
		if !usable(n) || p.has(m.Disks[n].ID) {
			continue
		}
		p.Live = append(p.Live, Disk(m, n))
		if m.Disks[n].LastResort {
			p.LastResort = append(p.LastResort, m.Disks[n].ID)
		}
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

// ReadOnly reports whether a disk has failed or is marked out, and is known to serve reads all the same.
// Deletes do not reach it, so what it has may be garbage.
func ReadOnly(m *topology.Map, id ashlar.DiskID) bool {
	d, n := m.DiskByID(id)
	return d != nil && !m.Live(n) && m.Readable(n)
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
