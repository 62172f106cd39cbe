package replica

// Ticks drive heartbeats, elections and changes of the replicas. A leader that is its shard's only member
// needs none of that, and its reads and writes complete without a tick. So a host that has no other
// replicas sleeps: it ticks rarely, and each such tick saves marks, drops pins and renews the age of the
// state. A host with other replicas keeps its ticks, which notice failures; see quietgroup.go.

import (
	"context"
	"slices"
	"time"

	"ashlar"
)

const (
	// sleepTicks is the length of one tick of a sleeping host.
	sleepTicks = min(followTicks, markTicks)
	// settleTicks is how long a new leader stays awake. All waits that count ticks from a start are over by then.
	settleTicks = max(returnTicks, startTicks)
)

// pace slows the ticker down after a tick that nobody needed, and restores it when an event may have changed that.
func (c *core) pace(ctx context.Context, ticker *time.Ticker, ticked bool, events []event) {
	if ticked {
		c.quiescent = !slices.ContainsFunc(c.replicas, c.needsTicks)
	}
	switch tick := c.h.cfg.Tick; {
	case ticked && c.quiescent:
		c.asleep = true
		ticker.Reset(ashlar.PollPause(ctx, sleepTicks*tick))
	case c.asleep && (ticked || c.wakes(events)):
		c.asleep = false
		ticker.Reset(max(tick, ashlar.PollPause(ctx, tick))) // it stays the period, so it must not be shortened
	}
}

// wakes lets only reads pass, which the jobs of an idle gateway send all the time.
func (c *core) wakes(events []event) bool {
	for i := range events {
		if e := &events[i]; e.kind != eventRead && e.kind != eventFollow || c.needsTicks(e.r) {
			return true
		}
	}
	return false
}

// needsTicks is false only for a settled leader that is alone, in Raft and in the map, and waits for nothing.
func (c *core) needsTicks(r *replica) bool {
	rc := &r.core
	if !r.leading.Load() || rc.leadTicks < settleTicks || r.starting.Load() || c.h.unconfirmed(r) {
		return true
	}
	seen := r.conf.Load()
	aloneInRaft := seen.final() && seen.learnt && len(seen.conf.GetVoters()) == 1 && len(rc.followers) == 0
	aloneInMap := len(rc.voters) == 1 && rc.voters[0].ID == r.id && len(rc.leaving) == 0 && !rc.changing && !rc.survivor
	return !aloneInRaft || !aloneInMap || rc.follow.round.seq != 0
}
