package health

import (
	"slices"

	"ashlar/placement/topology"
)

// cover lists, for each failure domain, the pieces that are lost with it. A piece that is moving from
// one disk to another is lost with either.
type cover[K comparable] struct {
	of   []K
	sets []topology.PieceSet
}

func (c *cover[K]) add(k K, piece int) { c.addAll(k, 1<<piece) }

func (c *cover[K]) addAll(k K, pieces topology.PieceSet) {
	i := slices.Index(c.of, k)
	if i < 0 {
		i = len(c.of)
		c.of, c.sets = append(c.of, k), append(c.sets, 0)
	}
	c.sets[i] |= pieces
}
