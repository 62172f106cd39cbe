package census

// The coordinator of a check: it has the hosts sort the rows and merge the ranges, and stores the result.

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// check compares the rows with the disks, and stores the result. Led is set for an automatic check, which
// has a stored position. One that an operator asks for has none, so that all of it is newer than the command.
func (c *Census) check(ctx context.Context, m *topology.Map, id ashlar.ID, led *health.CheckRequest, t *tally) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	k := &coordinator{c: c, m: m, id: id, tally: t, position: newPosition(m)}
	saving, stopSaving := context.WithCancel(ctx)
	var saver sync.WaitGroup
	if led != nil {
		k.awaited, k.position = led.Filled, c.loadPosition(ctx, m)
		saver.Go(func() {
			if !k.keepPosition(saving) {
				stop() // the next leader of shard 0 continues the check
			}
		})
	}
	k.hosts = c.checkers(c.able(ctx, m, newTally(id))) // each range names the hosts that it has missed
	k.run(ctx)
	stopSaving()
	saver.Wait()
	if ctx.Err() != nil {
		return
	}
	c.violated(t, t.check())
	p, found := k.position, t.findings()
	t.add(func(own *wire.Count) { own.RowsChecked, own.RowsError = found.Error == "", found.Error })
	c.finish(ctx, t, func(ctx context.Context, count wire.Count) error { return c.conclude(ctx, m, p.Epoch, count, found) })
	// After a first incomplete run, the next one repeats only the ranges that failed. That is not enough if
	// repair has rejected pieces, because those may be in any range.
	continues := led != nil && k.incomplete && !p.Retried && !p.Found.Overflow
	p.After, p.Retried = id, true
	if !continues || !k.savePosition(ctx) {
		t.kept = 0
	}
}

// checkers returns this host and the able ones, each once.
func (c *Census) checkers(able []ashlar.HostID) []ashlar.HostID {
	hosts := append(slices.Clone(able), c.cfg.Self())
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// online reports whether a host is this one, or up in the newest map.
func (c *Census) online(id ashlar.HostID) bool {
	h := c.cfg.Maps().Host(id)
	return id == c.cfg.Self() || h != nil && h.State == topology.HostUp
}

// await repeats a request until its reply is done, or the host has failed.
func (c *Census) await(ctx context.Context, host ashlar.HostID, req request, done func(reply) bool) (reply, error) {
	for polls, failures := 0, 0; ; polls++ {
		r, err := c.call(ctx, host, req)
		switch {
		case err == nil && done(r):
			return r, nil
		case err == nil:
			failures = 0
		case failures == failuresMax || !c.online(host) || ashlar.Is(err, ashlar.NotFound):
			return reply{}, err
		default:
			failures++
		}
		if pollBackoff.Sleep(ctx, polls) != nil {
			return reply{}, context.Cause(ctx)
		}
	}
}

// release frees a sorted list. If that fails, the list expires.
func (c *Census) release(ctx context.Context, host ashlar.HostID, id tableID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = c.call(ctx, host, request{Table: id, Release: true})
}

// conclude stores what a check means for health. Epoch is that of its oldest part.
func (c *Census) conclude(ctx context.Context, m *topology.Map, epoch ashlar.Epoch, count wire.Count, f findings) error {
	r := health.Check{Epoch: epoch, GroupBits: m.Settings.GroupBits, Unreadable: f.Unreadable, Objects: f.Objects, Error: f.Error,
		Stored: f.Stored, Began: count.Began, Took: count.Ended.Sub(count.Began)}
	if len(count.Silent) > 0 { // their pieces were not seen, but may be readable for others
		r.Unreadable, r.Objects = 0, nil
		r.Error = cmp.Or(r.Error, health.CheckSilent+strings.Join(count.Silent[:min(len(count.Silent), namesMax)], ", "))
	}
	if f.Overflow {
		r.Error = cmp.Or(r.Error, health.CheckOverflow)
	}
	// A position is confirmed if all rows were compared, its fill began before the oldest part of the check,
	// and no live stripe lacks its piece there.
	for g := range m.Groups {
		for _, fill := range m.Groups[g].Fills {
			if id := ashlar.GroupID(g); f.Error == "" && fill.Since <= epoch && f.Unfilled[id]&(1<<fill.Position) == 0 {
				r.Filled = append(r.Filled, health.Filled{Group: id, Position: fill.Position, Since: fill.Since})
			}
		}
	}
	r.Filled = r.Filled[:min(len(r.Filled), filledMax)]
	return c.storeResult(ctx, r, count.Ended)
}

// filledMax keeps the result within the size of a row. The next check confirms the rest.
const filledMax = 32768

// findings is what a merge learns beyond the count.
type findings struct {
	// Unreadable stripes of objects have fewer pieces than they need. Objects names some.
	Unreadable uint64
	Objects    []string
	// Unfilled has a bit for each position that is being filled and lacks a piece.
	Unfilled map[ashlar.GroupID]uint64
	// Stored counts all stripes.
	Stored []health.Stored
	// Overflow: repair did not accept every missing piece.
	Overflow bool
	// Error says why not all rows were compared.
	Error string
}

// namesMax bounds the objects and hosts that a report names.
const namesMax = 10

func (f *findings) add(o findings) {
	f.Unreadable += o.Unreadable
	f.Overflow = f.Overflow || o.Overflow
	f.Error = cmp.Or(f.Error, o.Error)
	if len(o.Objects) > 0 {
		f.Objects = append(f.Objects, o.Objects...)
		slices.Sort(f.Objects)
		f.Objects = slices.Compact(f.Objects)
		f.Objects = f.Objects[:min(len(f.Objects), namesMax)]
	}
	for _, x := range o.Stored {
		f.Stored = addStored(f.Stored, x)
	}
	for g, positions := range o.Unfilled {
		if f.Unfilled == nil {
			f.Unfilled = map[ashlar.GroupID]uint64{}
		}
		f.Unfilled[g] |= positions
	}
}
