package state

import (
	"testing"
	"time"
)

// passWithGateways lets time pass, and tells the leader of the gateways at every tick.
func (c *crew) passWithGateways(d time.Duration, online bool) {
	c.t.Helper()
	for range d / crewTick {
		c.s.HearGateways(c.now, online)
		c.pass(crewTick)
	}
}

func TestGatewaysAreMissedAfterAMinute(t *testing.T) {
	c := newCrew(t)
	offline := func(d time.Duration) { c.passWithGateways(d, false) }
	offline(5 * time.Minute)
	c.says("-NO_GATEWAY") // there never was one

	for range 3 { // restarts do not add up
		c.passWithGateways(time.Second, true)
		offline(55 * time.Second)
		c.says("-NO_GATEWAY")
	}
	c.s = New(c.cfg, c.s.Current(), c.now)
	offline(55 * time.Second)
	c.says("-NO_GATEWAY") // the gateways may be looking for the new leader
	offline(10 * time.Second)
	c.says("NO_GATEWAY")

	c.s = New(c.cfg, c.s.Current(), c.now)
	offline(time.Second)
	c.says("NO_GATEWAY")
	c.passWithGateways(time.Second, true)
	c.says("-NO_GATEWAY")

	c.now = c.now.Add(time.Hour) // the leader was suspended
	offline(55 * time.Second)
	c.says("-NO_GATEWAY")
}

func TestGatewaysAreNotMissedDuringARestore(t *testing.T) {
	c := newCrew(t)
	c.passWithGateways(time.Second, true)
	c.s.edit().Restore.Importing = true
	c.passWithGateways(2*time.Minute, false)
	c.s.edit().Restore.Importing = false
	c.passWithGateways(55*time.Second, false)
	c.says("-NO_GATEWAY")
	c.passWithGateways(10*time.Second, false)
	c.says("NO_GATEWAY")
}

func TestAnOlderQuorumLearnsOfGatewaysFromTheSavedMap(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	saved := r.s.Current().Clone()
	saved.Epoch++
	saved.HadGateway = true
	if r.s.Current().LacksChangesOf(saved) {
		t.Error("a gateway alone makes the quorum outdated")
	}
	laterChanges["a shard is added"](saved)
	r.must(r.s.Adopt(r.now, saved))
	if !r.s.Pending().HadGateway {
		t.Error("the quorum will not miss the gateways")
	}
}
