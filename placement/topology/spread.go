package topology

import (
	"math/bits"
	"slices"

	"ashlar"
)

// SpreadsAsWell reports whether a stripe with one piece on each of the disks survives as many lost drives, hosts,
// machines and zones as on the usual ones.
func (m *Map) SpreadsAsWell(code ashlar.Code, disks, usual []DiskNum) bool {
	sameHost := func(a, b DiskNum) bool { return m.Disks[a].Host == m.Disks[b].Host }
	sameZone := func(a, b DiskNum) bool { return m.Zone(a) == m.Zone(b) }
	for _, together := range []func(a, b DiskNum) bool{sameHost, sameZone, m.SameMachine, m.SameDrive} {
		if tolerated(code, disks, together) < tolerated(code, usual, together) {
			return false
		}
	}
	return true
}

// tolerated returns how many failure domains the stripe can lose, whichever they are. A disk that fails together
// with several domains joins them.
func tolerated(code ashlar.Code, disks []DiskNum, together func(a, b DiskNum) bool) (lost int) {
	domains := make([]uint64, 0, ashlar.PiecesMax) // bit i is piece i
	for i, n := range disks {
		var joined uint64 = 1 << i
		for earlier := range i {
			if together(n, disks[earlier]) {
				joined |= 1 << earlier
			}
		}
		for d, domain := range domains {
			if domain&joined != 0 {
				joined, domains[d] = joined|domain, 0
			}
		}
		domains = append(domains, joined)
	}
	pieces := make([]int, 0, ashlar.PiecesMax)
	for _, domain := range domains {
		if domain != 0 {
			pieces = append(pieces, bits.OnesCount64(domain))
		}
	}
	slices.Sort(pieces)
	parity := int(code.M)
	for _, n := range slices.Backward(pieces) {
		parity -= n
		if parity < 0 {
			break
		}
		lost++
	}
	return lost
}
