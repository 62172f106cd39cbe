package rollcall

// A comparison reads only indexes, so no disk's scheduler slows it, and it would take a whole core from clients.

import (
	"context"
	"time"

	"ashlar"
)

// A shorter pause is not worth a timer, and a longer step has mostly waited for other hosts.
const yieldMin, yieldMax = time.Millisecond, 25 * time.Millisecond

// pace belongs to one goroutine.
type pace struct {
	resumed time.Time
	rested  time.Duration // in all
}

// yield is called between steps. While busy reports true, it pauses for as long as they have taken.
func (p *pace) yield(ctx context.Context, busy func() bool) {
	now := time.Now()
	worked := now.Sub(p.resumed)
	if worked < yieldMin {
		return
	}
	if busy != nil && busy() {
		_ = ashlar.Sleep(ctx, min(worked, yieldMax))
	}
	p.resumed = time.Now()
	p.rested += p.resumed.Sub(now)
}

// callsAtOnce is 1 on a single server, where calls wait for no network and several would occupy all cores.
func (c *comparison) callsAtOnce() int {
	if len(c.m.Hosts) == 1 {
		return 1
	}
	return callsMax
}
