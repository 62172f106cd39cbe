package daemon

// What a host does before and after a rebuild.

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

// The trash only saves a rebuild time, so a part of it is enough.
const (
	trashedMax     = 1 << 18
	trashedReadMax = time.Second
	trashedAgeMax  = 30 * time.Second
)

// trashed is a recent copy of the writes in the trash lists. It belongs to one goroutine.
type trashed struct {
	host   *Host
	read   time.Time
	epoch  ashlar.Epoch                 // of the map at that time
	writes map[ashlar.WriteID]time.Time // when each is due
}

func (t *trashed) due(ctx context.Context, id ashlar.WriteID) time.Time {
	age, epoch := time.Since(t.read), t.host.place.Map().Epoch
	if age > trashedAgeMax || age > 3*trashedReadMax && epoch != t.epoch {
		t.epoch = epoch
		t.refresh(ctx)
	}
	return t.writes[id]
}

func (t *trashed) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, trashedReadMax)
	defer cancel()
	t.read, t.writes = time.Now(), map[ashlar.WriteID]time.Time{}
	add := func(e trash.Entry) {
		for _, x := range e.Extents {
			if x.Write == ashlar.JournalWrite { // the guard row of an earlier release: all stripes of the journal share this id
				continue
			}
			t.writes[x.Write] = e.Dropped.Add(time.Duration(t.host.cfg.TrashGrace))
		}
		if len(t.writes) >= trashedMax {
			cancel()
		}
	}
	for shard := range t.host.place.Map().Shards {
		_ = trash.Each(ctx, t.host.rows, ashlar.ShardID(shard), add) // its trash then counts as live data
		if ctx.Err() != nil {
			return
		}
	}
}

// The end of a rebuild takes several heartbeats: the report, the request for a data check, and its result.
// So does its first estimate. At both times, quickBeats of them follow each other after quickBeat.
const quickBeat, quickBeats = 100 * time.Millisecond, 15

// quickHostsMax protects the quorum of a larger cluster, whose hosts would all send them at once.
const quickHostsMax = 32

// rebuildBeats belongs to the goroutine of the heartbeats.
type rebuildBeats struct {
	seen       *topology.Map
	rebuilding bool // according to seen
	working    bool // repair has begun here, and pieces are left
	beats      int  // since either changed
}

// quick reports whether this host has just begun or done its part of a rebuild.
func (e *rebuildBeats) quick(m *topology.Map, piecesLeft, queued uint64) bool {
	if m != e.seen {
		e.seen = m
		e.rebuilding = len(rebuildTargets(m)) > 0
	}
	listing := piecesLeft > 0 && queued == 0 && !e.working
	if !e.rebuilding || listing || len(m.Hosts) > quickHostsMax {
		e.beats = 0
		return false
	}
	if working := piecesLeft > 0; working != e.working {
		e.working, e.beats = working, 0
	}
	e.beats++
	return e.beats <= quickBeats
}

// rebuildTargets returns the disks that receive the pieces of a rebuild, with the groups of those pieces.
func rebuildTargets(m *topology.Map) map[ashlar.DiskID]topology.GroupSet {
	groups := map[topology.DiskNum][]int{}
	for n := range m.Groups {
		g := &m.Groups[n]
		for _, f := range g.Fills {
			if !m.Live(f.From) {
				groups[g.Disks[f.Position]] = append(groups[g.Disks[f.Position]], n)
			}
		}
	}
	targets := map[ashlar.DiskID]topology.GroupSet{}
	for n, of := range groups {
		targets[m.Disks[n].ID] = m.GroupSetOf(of...)
	}
	return targets
}

// spendOnRebuild waits until the budget of rebuilds allows so many bytes, or ctx ends.
func (h *Host) spendOnRebuild(ctx context.Context, bytes int) {
	if q := h.repairs.Load(); q != nil {
		_ = q.Spend(ctx, bytes, false) // the caller looks at ctx
	}
}
