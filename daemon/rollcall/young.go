package rollcall

// Young stripes are those that have not settled. A piece that one of them lacks may still be in flight, and is
// not reported. But a check need not wait for a young stripe whose write has evidently ended: one that is
// complete, or lacks only the pieces of lost disks.

import (
	"context"
	"slices"
	"time"
)

func (c *scope) young(written time.Time) bool { return written.After(c.settled) }

// includes reports whether the stripes of that time are compared.
func (c *scope) includes(written time.Time) bool {
	return !c.young(written) || !written.After(c.required)
}

// leaveToWriters drops the missing pieces of the stripes that may still be written, and notes that there are some.
func (c *comparison) leaveToWriters(ctx context.Context, stripes []*candidate) {
	var queries []*query
	for _, s := range stripes {
		if len(s.missing) == 0 || !c.young(s.Written) {
			continue
		}
		if c.filling == nil || !s.lacksOnlyLost() {
			s.missing, c.unsettled = nil, true
			continue
		}
		for i, at := range s.current {
			if at.Live && i != s.position() && !s.previousOffline(i) {
				queries = append(queries, s.query(i))
			}
		}
	}
	for _, q := range c.send(ctx, queries) {
		if q.result != present {
			q.stripe.missing, c.unsettled = nil, true
		}
	}
}

// lacksOnlyLost reports whether all pieces that are known to be missing are those of a rebuild.
func (s *candidate) lacksOnlyLost() bool {
	return !slices.ContainsFunc(s.missing, func(i int) bool { return !s.previousOffline(i) })
}
