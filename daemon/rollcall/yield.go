package rollcall

// A comparison reads only indexes, so no disk's scheduler slows it, and it would take a whole core from clients.

import (
	"context"
	"time"

	"ashlar"
	"ashlar/placement/topology"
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

// endangered reports whether a placement group may have stripes that can lose no further piece.
// Their comparison does not pause.
func endangered(m *topology.Map, id ashlar.GroupID) bool {
	g, lost := &m.Groups[id], 0
	for position, n := range g.Disks {
		if f := g.Fill(position); !m.Live(n) || f != nil && (f.Gap || sourceLost(m, f)) {
			lost++
		}
	}
	table := m.Table(m.TableOf(id))
	return lost > 0 && lost >= int(min(table.Large.M, table.Small.M))
}

func anyEndangered(m *topology.Map) bool {
	for g := range m.Groups {
		if len(m.Groups[g].Fills) > 0 && endangered(m, ashlar.GroupID(g)) {
			return true
		}
	}
	return false
}

// callsAtOnce is 1 on a single server, where calls wait for no network and several would occupy all cores.
func (c *comparison) callsAtOnce() int {
	if len(c.m.Hosts) == 1 {
		return 1
	}
	return callsMax
}
