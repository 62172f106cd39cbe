package topology

import (
	"cmp"
	"math/bits"
	"slices"

	"ashlar"
)

// SpreadsAsWell reports whether a stripe with one piece on each of the disks survives as many lost drives, hosts,
// machines and zones as on the usual ones. Each piece may return to its usual disk at any time and by itself, so
// it counts on both.
func (m *Map) SpreadsAsWell(code ashlar.Code, disks, usual []DiskNum) bool {
	sameHost := func(a, b DiskNum) bool { return m.Disks[a].Host == m.Disks[b].Host }
	sameZone := func(a, b DiskNum) bool { return m.Zone(a) == m.Zone(b) }
	places := make([]piecePlace, 0, 2*ashlar.PiecesMax)
	for i, n := range usual {
		places = append(places, piecePlace{1 << i, n})
	}
	for i, n := range disks {
		if n != usual[i] {
			places = append(places, piecePlace{1 << i, n})
		}
	}
	for _, together := range []func(a, b DiskNum) bool{sameHost, sameZone, m.SameMachine, m.SameDrive} {
		if Tolerated(lostTogether(places, together), int(code.M)) < Tolerated(lostTogether(places[:len(usual)], together), int(code.M)) {
			return false
		}
	}
	return true
}

// PieceSet is a set of pieces of one stripe: bit i is piece i.
type PieceSet uint32

func (p PieceSet) len() int { return bits.OnesCount32(uint32(p)) }

type piecePlace struct {
	piece PieceSet
	disk  DiskNum
}

// lostTogether returns the pieces of each failure domain. A disk that fails together with several domains joins them.
func lostTogether(places []piecePlace, together func(a, b DiskNum) bool) []PieceSet {
	domains := make([]uint64, len(places)) // bit i is places[i]
	sets := make([]PieceSet, len(places))
	for i, p := range places {
		domains[i], sets[i] = 1<<i, p.piece
		var beside uint64
		for earlier := range i {
			if together(p.disk, places[earlier].disk) {
				beside |= 1 << earlier
			}
		}
		for d := range i {
			if domains[d]&beside != 0 {
				domains[i], sets[i] = domains[i]|domains[d], sets[i]|sets[d]
				domains[d], sets[d] = 0, 0
			}
		}
	}
	return slices.DeleteFunc(sets, func(s PieceSet) bool { return s == 0 })
}

// Tolerated returns the greatest n for which any n of the sets have at most left pieces together. It sorts the sets.
func Tolerated(sets []PieceSet, left int) int {
	slices.SortFunc(sets, func(a, b PieceSet) int { return cmp.Compare(b.len(), a.len()) })
	for n := range sets {
		if exceed(sets, 0, n+1, left) {
			return n
		}
	}
	return len(sets)
}

// exceed reports whether n of the sets, together with the pieces that are already lost, can have more
// than left pieces. The sets are sorted, the largest first. It has to search only where a piece is in
// two sets.
func exceed(sets []PieceSet, lost PieceSet, n, left int) bool {
	if lost.len() > left {
		return true
	}
	for i := range sets {
		reach := lost.len()
		for _, s := range sets[i:min(i+n, len(sets))] {
			reach += s.len()
		}
		if n == 0 || reach <= left {
			return false
		}
		if exceed(sets[i+1:], lost|sets[i], n-1, left) {
			return true
		}
	}
	return false
}
