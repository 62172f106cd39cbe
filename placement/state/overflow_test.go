package state

import (
	"testing"
	"time"

	"ashlar/placement/health"
)

func TestAnOverflowOfARepairQueueNeedsOneDataCheck(t *testing.T) {
	c := newCrew(t)
	for i := range c.beats {
		c.beats[i].Check = &health.Check{}
	}
	check := func() {
		c.beats[0].Check = &health.Check{Leads: true, Epoch: c.m().Epoch}
		c.pass(time.Second)
	}
	wantPending := func(when string, want bool) {
		t.Helper()
		var f health.Facts
		c.s.repairFacts(&f)
		if f.Check.Pending != want {
			t.Errorf("%s: the check is pending: %v", when, f.Check.Pending)
		}
	}
	check()
	wantPending("before the overflow", false)
	c.beats[1].RepairCheckEpoch = c.m().Epoch + 1
	c.pass(time.Second)
	wantPending("after the overflow", true)
	c.s = New(c.cfg, c.s.Current(), c.now)
	c.pass(time.Second)
	wantPending("under a new leader", true)
	check()
	wantPending("after the check", false)

	c.beats[0].Check.Leads = false
	c.s = New(c.cfg, c.s.Current(), c.now)
	c.pass(time.Second)
	c.beats[0].Check.Leads = true
	c.pass(time.Second)
	wantPending("under a leader that hears of the overflow before the check", false)
}

func TestWhatAHostHasDroppedCountsUntilTheDataCheck(t *testing.T) {
	c := newCrew(t)
	for i := range c.beats {
		c.beats[i].Check = &health.Check{}
	}
	survives := func() *health.Survival {
		c.pass(time.Second)
		var f health.Facts
		c.s.repairFacts(&f)
		return f.RepairSurvives
	}
	c.beats[0].Check = &health.Check{Leads: true, Epoch: c.m().Epoch}
	survives()
	c.beats[1].RepairCheckEpoch, c.beats[1].RepairSurvives = c.m().Epoch+1, &health.Survival{Disks: 1}
	survives()
	c.beats[1].RepairSurvives = nil
	if got := survives(); got == nil || got.Disks != 1 {
		t.Errorf("before the check: %+v", got)
	}
	c.beats[0].Check = &health.Check{Leads: true, Epoch: c.m().Epoch}
	if got := survives(); got != nil {
		t.Errorf("after the check: %+v", got)
	}
}
