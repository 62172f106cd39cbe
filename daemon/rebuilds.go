package daemon

// What a host does before and after a rebuild.

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

// The trash only orders a rebuild, so a part of it is enough.
const (
	trashedMax     = 1 << 18
	trashedReadMax = time.Second
	trashedAgeMax  = 30 * time.Second
)

// trashed is a recent copy of the writes in the trash lists. It belongs to one goroutine.
type trashed struct {
	host   *Host
	read   time.Time
	writes map[ashlar.WriteID]bool
}

func (t *trashed) has(ctx context.Context, id ashlar.WriteID) bool {
	if time.Since(t.read) > trashedAgeMax {
		t.refresh(ctx)
	}
	return t.writes[id]
}

func (t *trashed) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, trashedReadMax)
	defer cancel()
	t.read, t.writes = time.Now(), map[ashlar.WriteID]bool{}
	add := func(e trash.Entry) {
		for _, x := range e.Extents {
			t.writes[x.Write] = true
		}
		if len(t.writes) >= trashedMax {
			cancel()
		}
	}
	for shard := range t.host.place.Map().Shards {
		if err := trash.Each(ctx, t.host.rows, ashlar.ShardID(shard), add); err != nil {
			return
		}
	}
}

// The end of a rebuild takes several heartbeats: the report, the request for a data check, and its result.
// So quickBeats of them follow each other after quickBeat.
const quickBeat, quickBeats = 100 * time.Millisecond, 15

// rebuildEnd belongs to the goroutine of the heartbeats.
type rebuildEnd struct {
	seen       *topology.Map
	rebuilding bool // according to seen
	beats      int  // since the rebuild began, or this host had work
}

// near reports whether this host has just done its part of a rebuild.
func (e *rebuildEnd) near(m *topology.Map, piecesLeft uint64) bool {
	if m != e.seen {
		e.seen = m
		e.rebuilding = slices.ContainsFunc(m.Groups, func(g topology.Group) bool {
			return slices.ContainsFunc(g.Fills, func(f topology.Fill) bool { return !m.Live(f.From) })
		})
	}
	if !e.rebuilding || piecesLeft > 0 {
		e.beats = 0
		return false
	}
	e.beats++
	return e.beats <= quickBeats
}

// scrubRebuilt starts a scrub of each local disk whose rebuild has ended with this map, because repair has read
// back only samples of its pieces. Only followMap calls it.
func (h *Host) scrubRebuilt(m *topology.Map) {
	rebuilding := map[ashlar.DiskID]bool{}
	for n := range m.Groups {
		g := &m.Groups[n]
		for _, f := range g.Fills {
			if to := &m.Disks[g.Disks[f.Position]]; to.Host == h.id && !m.Live(f.From) {
				rebuilding[to.ID] = true
			}
		}
	}
	for id := range h.rebuilding {
		if !rebuilding[id] {
			h.scrub.Hurry(id)
		}
	}
	h.rebuilding = rebuilding
}
