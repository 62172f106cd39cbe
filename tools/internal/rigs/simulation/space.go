package simulation

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// Events in which writes fail while reads work: full disks and volumes, a journal that stalls, and
// disks that drop what they acknowledge.

// trashGrace is the default of trash-grace.
const trashGrace = 15 * time.Minute

func (w *world) volume(h *host) health.Volume {
	w.mu.Lock()
	defer w.mu.Unlock()
	v := health.Volume{Size: 20 * ashlar.GiB, Free: 19 * ashlar.GiB, Reserve: 2 * ashlar.GiB}
	if h.full > 0 {
		v.Free = v.Reserve / 2
	}
	return v
}

// stateFull fills state directories up to their reserve. If a commit is held, its leader may crash
// instead, so that the repetition meets a full successor.
func (w *world) stateFull(c choice) string {
	hosts, span := oneOf(c.Rand, w.chooseHosts(c), w.existingHosts()), c.For
	if leader := w.trapped(); leader != nil {
		hosts, span = w.existingHosts(), max(span, requestTimeout)
		if c.IntN(2) == 0 {
			temporary(w, eventPace, []*host{leader}, w.power)
		}
	}
	return temporary(w, span, hosts, func(h *host, by int) { w.change(func() { h.full += by }) })
}

func (w *world) existingDisks() []*disk {
	return slices.DeleteFunc(slices.Clone(w.disks), func(d *disk) bool { return d.destroyed })
}

// disksFull leaves no disk any space, not even for the journal.
func (w *world) disksFull(c choice) string {
	return w.withoutJournal(c, c.For%(2*time.Minute), func(d *disk, by int) { d.crammed += by })
}

// journalStalls fails the journal's writes, often for longer than the trash keeps pieces.
func (w *world) journalStalls(c choice) string {
	span := c.For % time.Minute
	if c.IntN(3) > 0 {
		span += trashGrace + time.Minute
	}
	return w.withoutJournal(c, span, func(d *disk, by int) { d.stalled += by })
}

// withoutJournal lets clients write and delete while the disks are in a state. The metadata is
// often lost before the journal can catch up.
func (w *world) withoutJournal(c choice, span time.Duration, set func(d *disk, by int)) string {
	span += 2 * eventPace
	disks, lose := w.existingDisks(), c.IntN(4) > 0
	setAll := func(by int) {
		w.change(func() {
			for _, d := range disks {
				set(d, by)
			}
		})
	}
	setAll(1)
	w.requests(c.Rand, 8, eventPace)
	for _, pick := range []uint32{c.Uint32(), c.Uint32()} {
		w.clients.Go(func() {
			_ = ashlar.Sleep(w.ctx, time.Second)
			if o := w.acquire(pick); o != nil {
				defer w.release(o)
				_ = w.delete(o) // the model keeps both outcomes
			}
		})
	}
	due := time.Now().Add(span)
	w.after(span, func() {
		if left := time.Until(due); left > trashGrace/2 && lose { // the end of the run has brought this forward
			w.pass(left)
		}
		w.note("the journal can be written again")
		setAll(-1)
		if lose && !w.over() {
			c.Count = len(w.hosts)
			w.loseShard(c)
		}
	})
	return "all disks"
}

// copiesDropped makes disks acknowledge moved and rebuilt pieces without storing them, while a
// disk is drained. Only reading a copy back shows that.
func (w *world) copiesDropped(c choice) string {
	c.Count = 1
	if !w.operator.Map().Filling() && w.drainDisk(c) == "" && w.growDisk(c) == "" {
		return ""
	}
	due := time.Now().Add(time.Minute)
	w.after(time.Minute, func() { w.pass(time.Until(due)) }) // also at the end of the run
	return temporary(w, time.Minute, w.existingDisks(), func(d *disk, by int) { w.change(func() { d.forgets += by }) })
}
