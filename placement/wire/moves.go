package wire

import (
	"fmt"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func fromFills(fills []topology.Fill) []*Fill {
	var out []*Fill
	for _, f := range fills {
		out = append(out, &Fill{Position: uint32(f.Position), From: uint32(f.From), Since: uint64(f.Since), Lost: f.Lost, Gap: f.Gap})
	}
	return out
}

// toFills checks that positions and disks exist.
func toFills(w []*Fill, positions, disks int) ([]topology.Fill, error) {
	var out []topology.Fill
	for _, f := range w {
		if int(f.GetPosition()) >= positions || int(f.GetFrom()) >= disks {
			return nil, fmt.Errorf("position %d is filled from disk %d: there is no such position or disk", f.GetPosition(), f.GetFrom())
		}
		out = append(out, topology.Fill{
			Position: uint8(f.GetPosition()), From: topology.DiskNum(f.GetFrom()), Since: ashlar.Epoch(f.GetSince()),
			Lost: f.GetLost(), Gap: f.GetGap(),
		})
	}
	return out, nil
}

// FromMoves encodes a host's report about moves. The result is never nil, because nil is what an older
// host sends.
func FromMoves(m health.Moves) *Moves {
	return &Moves{
		BytesDone: m.Done, BytesLeft: m.Left, Stalled: m.Stalled, Filled: fromFilled(m.Filled),
		Compares: m.Compares, Compared: fromFilled(m.Compared), ComparedAt: uint64(m.ComparedAt),
		PiecesDone: m.PiecesDone, ListedPositions: m.Listed.Positions, ListedBytes: m.Listed.Left.Bytes, ListedPieces: m.Listed.Left.Pieces,
		ListedDisks: fromListedDisks(m.Listed.Disks),
	}
}

func fromListedDisks(disks map[topology.DiskNum]health.DiskListed) map[uint32]*DiskListed {
	w := make(map[uint32]*DiskListed, len(disks))
	for n, d := range disks {
		w[uint32(n)] = &DiskListed{Positions: d.Positions, Bytes: d.Bytes}
	}
	return w
}

func toListed(w *Moves) health.Listed {
	l := health.Listed{Positions: w.GetListedPositions(), Left: health.Work{Bytes: w.GetListedBytes(), Pieces: w.GetListedPieces()}}
	if len(w.GetListedDisks()) > 0 {
		l.Disks = map[topology.DiskNum]health.DiskListed{}
	}
	for n, d := range w.GetListedDisks() {
		l.Disks[topology.DiskNum(n)] = health.DiskListed{Positions: d.GetPositions(), Bytes: d.GetBytes()}
	}
	return l
}

func fromFilled(all []health.Filled) (w []*Filled) {
	for _, f := range all {
		w = append(w, &Filled{Group: uint32(f.Group), Position: uint32(f.Position), Since: uint64(f.Since)})
	}
	return w
}

// ToMoves is the inverse of FromMoves. It returns nil for a host whose release cannot reassign positions.
func ToMoves(w *Moves) *health.Moves {
	if w == nil {
		return nil
	}
	return &health.Moves{
		Done: w.GetBytesDone(), Left: w.GetBytesLeft(), Stalled: w.GetStalled(), Filled: toFilled(w.GetFilled()),
		Compares: w.GetCompares(), Compared: toFilled(w.GetCompared()), ComparedAt: ashlar.Epoch(w.GetComparedAt()),
		PiecesDone: w.GetPiecesDone(),
		Listed:     toListed(w),
	}
}

func toFilled(w []*Filled) (all []health.Filled) {
	for _, f := range w {
		all = append(all, health.Filled{
			Group: ashlar.GroupID(f.GetGroup()), Position: uint8(f.GetPosition()), Since: ashlar.Epoch(f.GetSince()),
		})
	}
	return all
}
