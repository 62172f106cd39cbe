package scrub

// A rebuild reads back only samples, so a hurried pass follows it. The position records that the pass is owed,
// because the rebuild may end while the daemon is stopped or the disk is closed.

import "ashlar"

// SetRebuilding names the disks that receive the pieces of a rebuild now. Each gets a whole hurried pass once a
// later call omits it. The scrubber keeps the map, which must not be nil.
func (s *Scrubber) SetRebuilding(disks map[ashlar.DiskID]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.rebuilding = disks
	for id, r := range s.mu.disks {
		r.d.hurry.setRebuilding(disks[id])
	}
}

// rebuildState is zero until the first call of SetRebuilding.
type rebuildState struct {
	seen bool // there was a rebuild since the last step
	idle bool // there is none now
}

func (h *hurry) setRebuilding(rebuilding bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	was := h.rebuild
	h.rebuild = rebuildState{seen: was.seen || rebuilding, idle: !rebuilding}
	if h.rebuild != was && h.wake != nil {
		h.wake()
	}
}

func (h *hurry) takeRebuild() rebuildState {
	h.mu.Lock()
	defer h.mu.Unlock()
	state := h.rebuild
	if state.idle {
		h.rebuild.seen = false
	}
	return state
}

// followRebuild records a rebuild, and requests the pass after it.
func (d *disk) followRebuild() {
	state, p := d.hurry.takeRebuild(), d.pos
	if state.seen && !p.Rebuilt {
		p.Rebuilt = true
		d.save()
	}
	// A hurried pass in progress ends first. Otherwise frequent rebuilds would keep it from the end of the disk.
	inProgress := p.Hurried && p.Next > 0
	if state.idle && p.Rebuilt && !inProgress {
		p.Rebuilt = false
		p.Hurried = false // one that has not advanced begins again
		d.hurry.request()
	}
}
