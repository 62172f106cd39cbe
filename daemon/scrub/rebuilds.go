package scrub

// A rebuild reads back only samples, so a hurried pass follows it, with the priority and the budget of the rebuild.
// The position records that the pass is owed, because the rebuild may end while the daemon is stopped or the disk
// is closed.

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/internal/inflight"
	"ashlar/placement/topology"
)

// SetRebuilding names the disks that receive the pieces of a rebuild now, with the groups of those pieces. Each gets
// a whole hurried pass once a later call omits it. The scrubber keeps the map, which must not be nil.
func (s *Scrubber) SetRebuilding(disks map[ashlar.DiskID]topology.GroupSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.rebuilding = disks
	for id, r := range s.mu.disks {
		r.d.hurry.setRebuilding(disks[id])
	}
}

// rebuildState is zero until the first call of SetRebuilding.
type rebuildState struct {
	seen topology.GroupSet // what was rebuilt since the last step
	idle bool              // there is no rebuild now
}

func (h *hurry) setRebuilding(groups topology.GroupSet) {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := h.rebuild
	h.rebuild = rebuildState{seen: was.seen.Union(groups), idle: groups == ""}
	if h.rebuild != was && h.wake != nil {
		h.wake()
	}
}

func (h *hurry) lastRebuild() rebuildState {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.rebuild
}

// forgetRebuild follows the recording of a rebuild that has ended, unless another has begun since.
func (h *hurry) forgetRebuild(recorded rebuildState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if recorded.idle && h.rebuild == recorded {
		h.rebuild.seen = ""
	}
}

// followRebuild records a rebuild, and requests the pass after it.
func (d *disk) followRebuild() {
	state, p := d.hurry.lastRebuild(), d.pos
	if owed := p.RebuiltGroups.Union(state.seen); owed != p.RebuiltGroups {
		p.Rebuilt, p.RebuiltGroups = true, owed
		d.publish()
		d.save()
	}
	d.hurry.forgetRebuild(state)
	// A hurried pass in progress ends first. Otherwise frequent rebuilds would keep it from the end of the disk.
	inProgress := p.Hurried && p.Next > 0
	if state.idle && p.Rebuilt && !inProgress {
		p.Verifying, p.VerifyingGroups = true, p.VerifyingGroups.Union(p.RebuiltGroups)
		p.Rebuilt, p.RebuiltGroups = false, ""
		p.Hurried = false // one that has not advanced begins again
		d.rested = time.Time{}
		d.hurry.request()
	}
}

// servesRebuild reports whether the present reads verify a rebuild, or keep that waiting.
func (d *disk) servesRebuild() bool {
	state := d.hurry.lastRebuild()
	return d.pos.Verifying || state.idle && (d.pos.Rebuilt || state.seen != "")
}

// yieldMax bounds the pause for clients after a read that has hung.
const yieldMax = time.Second

// paceAsRebuild waits until a rebuild could handle n more bytes. By default that has no budget.
func (d *disk) paceAsRebuild(ctx context.Context, n int) {
	now := d.cfg.clock.now()
	if d.cfg.Yields != nil && d.cfg.Yields() {
		d.cfg.clock.wait(ctx, now.Add(min((inflight.Yield-1)*now.Sub(d.worked), yieldMax)))
	}
	d.cfg.Spend(ctx, n)
	d.free, d.worked = time.Time{}, d.cfg.clock.now()
}

// currentStatus includes a rebuild that the goroutine of the disk has not noticed yet.
func (d *disk) currentStatus() Status {
	seen := d.hurry.lastRebuild().seen // first, because it is forgotten only after it was published
	st := *d.status.Load()
	st.Verifying, st.Unverified = st.Verifying || seen != "", st.Unverified.Union(seen)
	return st
}
