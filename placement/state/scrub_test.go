package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestAForgottenScrubPauseIsVisibleAndEnds(t *testing.T) {
	const day = 24 * time.Hour
	c := newServers(t, 1, 6)
	c.beats[0].Service.Level = topology.Level6
	c.beats[0].Disks[0].Scrub = health.DiskScrub{Period: 14 * day, Oldest: c.now}
	c.pass(time.Second)
	advisesResume := func(after time.Duration, code string) bool {
		facts := c.s.Facts()
		facts.Now = c.now.Add(after)
		for _, raised := range health.Judge(c.s.Map(), facts).Codes {
			if raised.Code == code {
				return raised.Next == "ashlar scrub resume"
			}
		}
		return false
	}
	first := []topology.DiskNum{0}
	for _, err := range []error{c.s.SetScrub(c.now, first, false, 31*day), c.s.SetScrub(c.now, first, false, -1), c.s.SetScrub(c.now, []topology.DiskNum{0, 6}, false, day)} {
		if !ashlar.Is(err, ashlar.Invalid) || advisesResume(0, health.ScrubPaused) {
			t.Errorf("got %v", err)
		}
	}
	c.must(c.s.SetScrub(c.now, first, false, 30*day))
	if !advisesResume(0, health.ScrubPaused) || !advisesResume(18*day, health.ScrubOverdue) {
		t.Error("the status lacks the pause")
	}
	if advisesResume(30*day, health.ScrubPaused) || advisesResume(30*day, health.ScrubOverdue) {
		t.Error("the pause does not end")
	}
	c.must(c.s.SetScrub(c.now, first, true, 0))
	if disks := c.s.Map().Disks; advisesResume(0, health.ScrubPaused) || disks[0].ScrubRequested.IsZero() || !disks[1].ScrubRequested.IsZero() {
		t.Errorf("after a start the disks are %+v", disks)
	}
}
