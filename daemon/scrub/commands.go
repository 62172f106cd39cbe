package scrub

// The commands of "ashlar scrub" stay in the cluster map. The position records which start was carried out.

import (
	"time"

	"ashlar"
)

// Command is what an operator wants of the scrub of a disk.
type Command struct {
	// Requested identifies the last start. Each new value causes one hurried pass over the entire disk.
	Requested time.Time
	// PausedUntil stops every pass after its current segment. Known damage is still reported.
	PausedUntil time.Time
}

// SetCommands replaces the commands for all disks, also for those that are added later. The scrubber keeps the map.
func (s *Scrubber) SetCommands(disks map[ashlar.DiskID]Command) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.commands = disks
	for id, r := range s.mu.disks {
		r.d.hurry.setCommand(disks[id])
	}
}

func (h *hurry) setCommand(c Command) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c != h.command && h.wake != nil {
		h.wake()
	}
	h.command = c
}

func (h *hurry) lastCommand() Command {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.command
}

// owesPass reports whether a start has not been carried out.
func (p *position) owesPass(c Command) bool {
	return !c.Requested.IsZero() && !c.Requested.Equal(p.Requested)
}

// followStart requests the pass of a new start, without a rest before it. As after a rebuild, a hurried pass in
// progress ends first.
func (d *disk) followStart(c Command) {
	p := d.pos
	if inProgress := p.Hurried && p.Next > 0; inProgress || !p.owesPass(c) {
		return
	}
	p.Requested, p.Hurried = c.Requested, false
	d.rested = time.Time{}
	d.hurry.request()
}
