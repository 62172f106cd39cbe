package replica

import "testing"

// tickHosts gives all hosts whole ticks, and returns how often they have synced meanwhile.
func (c *stepped) tickHosts(n int) (syncs int64) {
	for _, h := range c.hosts {
		h.syncs.Store(0)
	}
	for range n {
		for _, h := range c.hosts {
			h.core.tickAll()
		}
		c.settle()
	}
	for _, h := range c.hosts {
		syncs += h.syncs.Load()
	}
	return syncs
}

func TestAnIdleHostFlushesWhatItHasAppliedOnce(t *testing.T) {
	c := newStepped(t, 3, 3)
	c.begin().put("a")
	if syncs := c.tickHosts(flushTicks); syncs != 3 {
		t.Errorf("3 hosts sync %d times after a write", syncs)
	}
	if syncs := c.tickHosts(2 * markTicks); syncs != 0 {
		t.Errorf("idle hosts sync %d times", syncs)
	}
	c.on(1).put("b")
	c.tickHosts(flushTicks)
	for _, h := range c.hosts {
		h.powerCut()
	}
	for _, h := range c.hosts {
		must(t, h.open())
		h.wantRows("a", "b")
	}
}

func TestNoFlushComesBetweenFrequentWrites(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader := c.begin()
	for range 3 * flushTicks {
		leader.put("a")
		if syncs := c.tickHosts(1); syncs != 0 {
			t.Fatalf("%d syncs within a tick of a write", syncs)
		}
	}
}

func TestTheOnlyMemberNeedsNoFlush(t *testing.T) {
	c := newStepped(t, 1, 1)
	c.begin().put("a")
	if syncs := c.tickHosts(flushTicks); syncs != 0 {
		t.Errorf("%d syncs after a write", syncs)
	}
}
