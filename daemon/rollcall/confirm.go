package rollcall

// A piece that seems to be missing is a suspect. It is asked for again after a pause, in which a delete in progress
// ends, and reported if it is still missing. The comparison continues during that pause, so its batches share it, and
// so do the placement groups of compareFills.

import (
	"context"
	"slices"
	"time"

	"ashlar"
)

const (
	// confirmAfter is the least time between the two queries for a missing piece.
	confirmAfter = 2 * time.Second
	// suspectsMax suspects make a comparison wait for them before its next batch.
	suspectsMax = batchLen
	// describeFor bounds the time for reading the owners of the pieces that are confirmed together, so that the
	// pieces of a whole disk are still found quickly.
	describeFor = 2 * time.Second
)

type suspect struct {
	*query  // the second one
	foundBy *comparison
	due     time.Time
}

// suspects wait for their second query. The comparisons of one goroutine can share them.
type suspects struct {
	waiting []suspect // oldest first
}

// suspectMissing makes suspects of the missing pieces. A stripe may have more of them than its parity, because some
// pieces may be on handoff disks.
func (c *comparison) suspectMissing(ctx context.Context, stripes []*candidate) {
	due := time.Now().Add(c.r.cfg.confirm)
	for _, s := range stripes {
		if len(s.missing) == 0 || c.postpone != nil && c.postpone(s) {
			continue
		}
		for _, i := range s.missing {
			c.suspects.waiting = append(c.suspects.waiting, suspect{query: s.query(i), foundBy: c, due: due})
			c.unconfirmed++
		}
	}
	if len(c.suspects.waiting) >= suspectsMax {
		c.confirmAll(ctx)
	} else {
		c.confirmDue(ctx, time.Now())
	}
}

// confirmAll waits until all suspects are due, and confirms them. A comparison has no result before that.
func (c *comparison) confirmAll(ctx context.Context) {
	waiting := c.suspects.waiting
	if len(waiting) == 0 {
		return
	}
	due := waiting[len(waiting)-1].due
	pause := max(0, time.Until(due))
	if ashlar.Sleep(ctx, pause) != nil {
		return
	}
	c.waited += pause
	c.confirmDue(ctx, due)
}

// confirmDue asks for the suspects that are due at a time, and reports those that are still missing. They are asked
// for together, so that a silent disk costs one timeout, however many batches they come from.
func (c *comparison) confirmDue(ctx context.Context, now time.Time) {
	var queries []*query
	for _, s := range c.suspects.waiting {
		if s.due.After(now) {
			break
		}
		queries = append(queries, s.query)
	}
	c.send(ctx, queries)
	until := time.Now().Add(describeFor)
	for _, s := range c.suspects.waiting[:len(queries)] {
		switch s.result {
		case absent:
			s.foundBy.report(ctx, s.stripe.Held, []int{s.position}, time.Now().Before(until))
		case unknown:
			s.foundBy.silent[s.at.Disk] = true
		}
		s.foundBy.unconfirmed--
	}
	c.suspects.waiting = slices.Delete(c.suspects.waiting, 0, len(queries))
}
