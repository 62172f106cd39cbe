package topology

import (
	"slices"

	"ashlar"
)

// SpreadsAsWell reports whether a stripe with one piece on each of the disks survives as many lost hosts, and as
// many lost zones, as on the usual ones.
func (m *Map) SpreadsAsWell(code ashlar.Code, disks, usual []DiskNum) bool {
	host := func(n DiskNum) ashlar.HostID { return m.Disks[n].Host }
	return tolerated(code, disks, host) >= tolerated(code, usual, host) && tolerated(code, disks, m.Zone) >= tolerated(code, usual, m.Zone)
}

// tolerated returns how many failure domains the stripe can lose, whichever they are.
func tolerated[D comparable](code ashlar.Code, disks []DiskNum, domainOf func(DiskNum) D) (lost int) {
	domains, pieces := make([]D, 0, ashlar.PiecesMax), make([]int, 0, ashlar.PiecesMax)
	for _, n := range disks {
		domain := domainOf(n)
		if i := slices.Index(domains, domain); i >= 0 {
			pieces[i]++
		} else {
			domains, pieces = append(domains, domain), append(pieces, 1)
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
