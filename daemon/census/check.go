package census

// The coordinator of a check: it has the rows sorted, shares the merge, and stores the result.

import (
	"cmp"
	"context"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// check compares the rows with the disks, with the help of those hosts that can.
func (c *Census) check(ctx context.Context, m *topology.Map, id ashlar.ID, able []ashlar.HostID, awaited []health.Filled, t *tally) {
	hosts := c.checkers(ctx, able)
	held, release := context.WithCancel(ctx)
	var holders sync.WaitGroup
	defer holders.Wait()
	defer release()

	plan := merge{Epoch: m.Epoch, GroupBits: m.Settings.GroupBits, Complete: true, Awaited: awaited}
	tasks := min(len(hosts), len(m.Shards))
	sources, results := make([]source, tasks), make([]sorted, tasks)
	var sorting sync.WaitGroup
	for i := range tasks {
		req := request{Table: tableID{id, i}}
		for shard := i; shard < len(m.Shards); shard += tasks {
			req.Sort = append(req.Sort, ashlar.ShardID(shard))
		}
		sorting.Add(1)
		holders.Go(func() {
			done := func(r reply) bool { return r.Sorted.Done }
			host, r, err := c.await(ctx, hosts[i*len(hosts)/tasks], req, done)
			if r.Sorted.Error != "" && host != c.cfg.Self() { // the cause may be that host's alone
				c.release(ctx, host, req.Table)
				host, r, err = c.await(ctx, c.cfg.Self(), req, done)
			}
			if sources[i], results[i] = (source{host, i}), r.Sorted; err != nil {
				results[i].Error = err.Error()
			}
			sorting.Done()
			c.hold(held, host, req)
		})
	}
	sorting.Wait()
	stripes := 0
	for i, r := range results {
		if stripes += r.Stripes; r.Stripes > 0 {
			plan.Sources = append(plan.Sources, sources[i])
		}
		if r.Error != "" {
			plan.Complete = false
			t.fail(r.Error)
		}
	}

	// A range is at least one placement group, and otherwise about one page of stripes.
	rangeBits := m.Settings.GroupBits
	if plan.Complete {
		rangeBits = min(rangeBits, uint8(bits.Len(uint(max(stripes/listMax, len(hosts)-1)))))
	}
	t.share(len(hosts))
	var merging sync.WaitGroup
	for i, host := range hosts {
		part := plan
		part.CountRequest = wire.CountRequest{ID: id, Part: uint32(i), Parts: uint32(len(hosts)), Bits: rangeBits}
		merging.Go(func() {
			_, r, err := c.await(ctx, host, request{Merge: &part}, func(r reply) bool {
				if r.Count != nil {
					t.tell(i, *r.Count)
				}
				return r.Found != nil
			})
			if err != nil {
				t.fail(err.Error())
				return
			}
			t.find(func(f *findings) { f.add(*r.Found) })
		})
	}
	merging.Wait()
}

// checkers returns this host and those of the others that take part in checks.
func (c *Census) checkers(ctx context.Context, able []ashlar.HostID) []ashlar.HostID {
	hosts := slices.DeleteFunc(slices.Clone(able), func(id ashlar.HostID) bool { return !c.TakesPart(ctx, id) })
	hosts = append(hosts, c.cfg.Self())
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// TakesPart reports whether a host's feature level includes the data check. Such a host also takes
// its share of a rebuild.
func (c *Census) TakesPart(ctx context.Context, id ashlar.HostID) bool {
	return c.levels.Of(ctx, c.cfg.Maps().Host(id)) >= topology.Level3
}

// await repeats a request until its reply is done. If the host fails, this one takes over.
func (c *Census) await(ctx context.Context, host ashlar.HostID, req request, done func(reply) bool) (ashlar.HostID, reply, error) {
	for polls, failures := 0, 0; ; polls++ {
		r, err := c.call(ctx, host, req)
		switch {
		case err == nil && done(r):
			return host, r, nil
		case err == nil:
			failures = 0
		case failures < failuresMax:
			failures++
		case host == c.cfg.Self():
			return host, reply{}, err
		default:
			host, failures, polls = c.cfg.Self(), 0, 0
		}
		if pollBackoff.Sleep(ctx, polls) != nil {
			return host, reply{}, context.Cause(ctx)
		}
	}
}

// hold keeps a sorted list from expiring until ctx ends, and then releases it. A call that
// fails here fails for the hosts that read the list too, and they report it.
func (c *Census) hold(ctx context.Context, host ashlar.HostID, req request) {
	for ashlar.Sleep(ctx, tableIdle/4) == nil {
		_, _ = c.call(ctx, host, req)
	}
	c.release(ctx, host, req.Table)
}

// release frees a sorted list. If that fails, the list expires.
func (c *Census) release(ctx context.Context, host ashlar.HostID, id tableID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = c.call(ctx, host, request{Table: id, Release: true})
}

type checkRow struct {
	Version int          `json:"version"`
	Check   health.Check `json:"check"`
}

func checkKey() []byte { return []byte{KindCount, 'c'} }

// conclude stores what a check means for health. An incomplete one proves nothing by what it
// did not find, so it takes back nothing that an earlier one found.
func (c *Census) conclude(ctx context.Context, m *topology.Map, count wire.Count, f findings) error {
	r := health.Check{Epoch: m.Epoch, GroupBits: m.Settings.GroupBits, Unreadable: f.Unreadable, Objects: f.Objects, Error: f.Error,
		Stored: f.Stored, Began: count.Began, Took: count.Ended.Sub(count.Began)}
	if len(count.Silent) > 0 { // their pieces were not seen, but may be readable for others
		r.Unreadable, r.Objects = 0, nil
		r.Error = cmp.Or(r.Error, fmt.Sprintf("no response from %s", strings.Join(count.Silent[:min(len(count.Silent), namesMax)], ", ")))
	}
	if f.Overflow {
		r.Error = cmp.Or(r.Error, "more pieces are missing than the repair queues hold")
	}
	if r.Error != "" {
		var was checkRow
		if _, err := readRow(ctx, c.cfg.Store, checkKey(), &was, &was.Version); err != nil {
			return err
		}
		r.Stored, r.Began, r.Took = was.Check.Stored, was.Check.Began, was.Check.Took
		if r.Epoch = was.Check.Epoch; was.Check.Unreadable > r.Unreadable {
			r.Unreadable, r.Objects = was.Check.Unreadable, was.Check.Objects
		}
	}
	for g := range m.Groups {
		for _, fill := range m.Groups[g].Fills {
			if id := ashlar.GroupID(g); f.Error == "" && f.Unfilled[id]&(1<<fill.Position) == 0 {
				r.Filled = append(r.Filled, health.Filled{Group: id, Position: fill.Position, Since: fill.Since})
			}
		}
	}
	r.Filled = r.Filled[:min(len(r.Filled), filledMax)]
	return writeRow(ctx, c.cfg.Store, checkKey(), checkRow{rowVersion, r})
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
	f.Unreadable, f.Overflow, f.Error = f.Unreadable+o.Unreadable, f.Overflow || o.Overflow, cmp.Or(f.Error, o.Error)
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
