package state

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// compare lets hosts report every position as compared under the current map.
func (c *crew) compare(hosts ...int) {
	for _, h := range hosts {
		filled := c.beats[h].Moves.Filled
		c.fill(h)
		c.beats[h].Moves = &health.Moves{Filled: filled, Compares: true, Compared: c.beats[h].Moves.Filled, ComparedAt: c.m().Epoch}
	}
}

func (c *crew) drain(h, d int, on bool) {
	c.t.Helper()
	_, n := c.m().DiskByID(ashlar.DiskID{byte(h + 1), byte(d)})
	if err := c.s.Drain([]topology.DiskNum{n}, on); err != nil {
		c.t.Fatal(err)
	}
	c.pass(time.Second)
}

func TestFillEndsOnlyAfterComparison(t *testing.T) {
	c := newCrew(t)
	c.compare(0, 1, 2, 3, 4, 5)
	has, _ := c.positions(1, 1)
	c.drain(1, 1, true)
	c.fill(1)
	c.compare(1)
	c.pass(time.Second)
	c.want("copied, but not compared by the other hosts", 1, 1, 0, has)

	c.beats[1].Moves = &health.Moves{}
	c.compare(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	c.want("compared, but not copied", 1, 1, 0, has)

	c.fail(1, 1, true)
	c.fill(1)
	c.compare(1)
	c.pass(time.Second)
	c.want("compared while the previous disk was still up", 1, 1, 0, has)

	c.compare(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	c.want("compared without it", 1, 1, 0, 0)
}

func TestPiecesOfADeadTargetCountAsMissing(t *testing.T) {
	c := newCrew(t)
	c.compare(0, 1, 2, 3, 4, 5)
	c.drain(0, 0, true)
	g := slices.IndexFunc(c.m().Groups, func(g topology.Group) bool { return len(g.Fills) > 0 })
	position := c.m().Groups[g].Fills[0].Position
	id := c.m().Disks[c.m().Groups[g].Disks[position]].ID
	c.fail(int(id[0])-1, int(id[1]), true)
	c.pass(14 * time.Second)
	stripe := ashlar.StripeID{byte(g << 3)}
	survives := func() int { return health.Stripe(c.m(), stripe, c.cfg.Settings.Large, nil, nil).Disks }
	if !c.m().Live(c.m().Groups[g].Disks[position]) || survives() != 1 {
		t.Errorf("with a new target, the group is said to survive %d disks", survives())
	}
	c.compare(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	if c.m().Groups[g].Fill(int(position)) == nil || survives() != 2 {
		t.Errorf("compared but not copied, the group is said to survive %d disks", survives())
	}
}
