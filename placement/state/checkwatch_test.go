package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar/placement/health"
)

// newWatchedCrew returns a checking crew whose hosts count their steps, and whose shard has a leader.
func newWatchedCrew(t *testing.T) *crew {
	c := newCheckingCrew(t)
	for h := range c.beats {
		c.beats[h].Check.Steps = 1
	}
	c.s.Map().Shards[0].Moved = 1
	return c
}

// minutes lets time pass with a leader of the shard, and calls each before every minute.
func (c *crew) minutes(n int, each func()) {
	for range n {
		each()
		for range 12 {
			c.s.shards[0] = shardHeard{at: c.now}
			c.pass(5 * time.Second)
		}
	}
}

// wantStall checks the summary of CHECK_STALLED. An empty text means that the code is not raised.
func (c *crew) wantStall(when, text string) {
	c.t.Helper()
	f := c.s.Facts()
	codes := health.Judge(c.m(), health.Facts{Heard: true, Check: f.Check, Inconclusive: f.Inconclusive, Uncompared: f.Uncompared}).Codes
	i := slices.IndexFunc(codes, func(code health.Code) bool { return code.Code == health.CheckStalled })
	if (i >= 0) != (text != "") || i >= 0 && !strings.Contains(codes[i].Summary, text) {
		c.t.Fatalf("%s: want %q, and the codes are %+v", when, text, codes)
	}
}

// failCheck reports another incomplete check.
func (c *crew) failCheck(why string) {
	c.beats[0].Check = &health.Check{Leads: true, Steps: c.beats[0].Check.Steps + 1, Error: why, Failed: c.now}
}

func (c *crew) advanceCheck() { c.beats[3].Check.Steps++ }

func TestADataCheckThatKeepsFailingIsRaised(t *testing.T) {
	c := newWatchedCrew(t)
	fail := func() { c.failCheck("no response from b") }
	c.minutes(9, fail)
	c.wantStall("a short failure", "")
	c.minutes(2, fail)
	c.wantStall("a lasting failure", "no response from b")
	c.checked(health.Check{Steps: 1})
	c.wantStall("a complete check", "")

	fail()
	c.minutes(70, c.advanceCheck)
	c.wantStall("a long check after one failure", "")
	c.minutes(15, func() { c.failCheck(health.CheckOverflow) })
	c.wantStall("full repair queues", "")
}

func TestFailuresDuringTheOutageOfAShardDoNotCount(t *testing.T) {
	c := newWatchedCrew(t)
	for range 15 {
		c.failCheck("metadata shard 0 cannot be read")
		c.pass(time.Minute)
	}
	c.minutes(1, c.advanceCheck)
	c.wantStall("the shard is back", "")
}

func TestAFailingCheckOfVersion5IsRaisedAfterTheTimeForARepeat(t *testing.T) {
	c := newWatchedCrew(t)
	c.beats[0].Check = &health.Check{Leads: true, Error: "no response from b", Took: time.Minute}
	c.minutes(15, func() {})
	c.wantStall("the repeat may be running", "")
	c.minutes(2, func() {})
	c.wantStall("it has failed too", "no response from b")
}

func TestADataCheckThatNoHostAdvancesIsRaised(t *testing.T) {
	c := newWatchedCrew(t)
	c.minutes(61, func() {})
	c.wantStall("no check is needed", "")
	c.beats[0].Check.Running = true
	c.minutes(61, c.advanceCheck)
	c.wantStall("a long check", "")
	c.minutes(61, func() {})
	c.wantStall("no step", "no progress for")
	c.beats[2].Check.Steps = 0
	c.minutes(61, func() {})
	c.wantStall("a host of version 5 may be working", "")
}

// wantOnlyLastingFailure sets an error field of host b's heartbeats to why. It checks that CHECK_STALLED is raised
// only after ten minutes, and that it clears with the field.
func (c *crew) wantOnlyLastingFailure(field *string, why string) {
	c.t.Helper()
	*field = why
	c.minutes(1, func() {})
	c.wantStall("a short failure", "")
	c.minutes(2, func() {})
	c.wantStall("a lasting failure", "b says: "+why)
	*field = ""
	c.pass(time.Second)
	c.wantStall("it has ended", "")
}

func TestAConsistencyCheckThatKeepsFailingIsRaised(t *testing.T) {
	c := newWatchedCrew(t)
	c.beats[1].RepairPieces = 1
	c.wantOnlyLastingFailure(&c.beats[1].Check.ConsistencyError, "disk c0 does not respond")
}

func TestAComparisonWithTheJournalThatKeepsFailingIsRaised(t *testing.T) {
	c := newWatchedCrew(t)
	c.minutes(5, func() {})
	c.wantOnlyLastingFailure(&c.beats[1].Check.JournalError, "disk b0 cannot be read")
}

func TestTheTimeThatTheLeaderWasSuspendedIsNoStall(t *testing.T) {
	c := newWatchedCrew(t)
	c.beats[0].Check.Running = true
	c.beats[1].Check.ConsistencyError = "disk c0 does not respond"
	c.minutes(1, c.advanceCheck)
	c.now = c.now.Add(2 * time.Hour)
	c.minutes(1, func() {})
	c.wantStall("the machine has resumed", "")
}

func TestAHostMayRepeatItsComparisonAfterTheOutageOfAShard(t *testing.T) {
	c := newWatchedCrew(t)
	c.beats[1].Check.JournalError = "metadata shard 0 cannot be compared"
	for range 15 {
		c.pass(time.Minute)
	}
	c.minutes(1, func() {})
	c.wantStall("the shard is back", "")
	c.minutes(2, func() {})
	c.wantStall("it still fails", "cannot be compared")
}
