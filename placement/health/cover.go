package health

import (
	"cmp"
	"math/bits"
	"slices"
)

// pieceSet is a set of pieces of one stripe: bit i is piece i.
type pieceSet uint32

func (p pieceSet) len() int { return bits.OnesCount32(uint32(p)) }

// cover lists, for each failure domain, the pieces that are lost with it. A piece that is moving from
// one disk to another is lost with either.
type cover[K comparable] struct {
	of   []K
	sets []pieceSet
}

func (c *cover[K]) add(k K, piece int) { c.addAll(k, 1<<piece) }

func (c *cover[K]) addAll(k K, pieces pieceSet) {
	i := slices.Index(c.of, k)
	if i < 0 {
		i = len(c.of)
		c.of, c.sets = append(c.of, k), append(c.sets, 0)
	}
	c.sets[i] |= pieces
}

// most returns the greatest n for which any n of the sets have at most left pieces
// together. It sorts the sets.
func most(sets []pieceSet, left int) int {
	slices.SortFunc(sets, func(a, b pieceSet) int { return cmp.Compare(b.len(), a.len()) })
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
func exceed(sets []pieceSet, lost pieceSet, n, left int) bool {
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
