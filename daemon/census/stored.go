package census

import (
	"cmp"
	"slices"

	"ashlar"
	"ashlar/placement/health"
)

// countStored counts a page of stripes by table and erasure code. The placement leader retires
// a former code by that, so every stripe counts, whoever refers to it.
func (s *share) countStored(all map[ashlar.StripeID]*found) {
	if s.merge == nil {
		return
	}
	var page []health.Stored
	for id, f := range all {
		group, _ := f.m.Group(id)
		x := health.Stored{Table: uint8(f.m.TableOf(group)), Code: f.Code, Others: 1}
		if f.live() {
			x.Stripes, x.Bytes, x.Others = 1, uint64(f.Bytes), 0
		}
		if f.Code.K > 0 && f.Code.Pieces() <= ashlar.PiecesMax {
			page = addStored(page, x)
		}
	}
	s.tally.find(func(all *findings) { all.add(findings{Stored: page}) })
}

// addStored adds a count to a list that is sorted by table and code.
func addStored(all []health.Stored, x health.Stored) []health.Stored {
	i, ok := slices.BinarySearchFunc(all, x, func(a, b health.Stored) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Code.K, b.Code.K), cmp.Compare(a.Code.M, b.Code.M))
	})
	if !ok {
		return slices.Insert(all, i, x)
	}
	all[i].Stripes += x.Stripes
	all[i].Bytes += x.Bytes
	all[i].Others += x.Others
	return all
}
