package simulation

// On hard disks, a rebuild reads in runs and writes in batches. Faults at random times would rarely fall between
// the write of such a batch and its flush, so an event holds one there.

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/internal/rigs/seeded"
)

const (
	batchStream = 0x6261746368
	// rotation is the time of a hard disk's flush.
	rotation = 8 * time.Millisecond
	// batchWaitMax covers the grace of a failed disk.
	batchWaitMax = 90 * time.Second
)

// addHardDisks gives them to every tenth of the newer seeds.
func addHardDisks(s *Scenario) {
	if s.Seed <= olderSeeds || s.Seed%10 != 0 {
		return
	}
	r := rand.New(rand.NewPCG(s.Seed, batchStream))
	shape := &s.Shape
	shape.RealLogs, shape.HardDisks = true, true
	shape.MoveDelay, shape.DiskDelay = 0, min(shape.DiskDelay, rotation) // longer delays would keep the pieces apart
	s.insert(0, Event{Kind: "batch-interrupted", After: 5 * time.Second, For: randomSpan(r) % time.Minute, Count: 1, Pick: r.Uint64()})
}

func (s *slowDevice) Flush() error {
	if s.w.shape.HardDisks && s.slow.Load() && seeded.Linked() { // the log holds a mutex: see Run
		time.Sleep(rotation)
	}
	return s.Device.Flush()
}

// batchTrap holds a batch. world.mu guards it.
type batchTrap struct {
	at *disk // nil until one is held
}

// holdBatch waits while the trap is set, if a write has several rebuilt pieces.
func (w *world) holdBatch(d *disk, written []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.batchTrap
	if t == nil || t.at != nil {
		return
	}
	pieces := 0
	for _, write := range d.device.unsure {
		repairs := write.class == ashlar.IORepair || write.class == ashlar.IOUrgentRepair
		if r := write.record; repairs && r != nil && bytes.Contains(written, r.Data[:min(len(r.Data), rotBytes)]) {
			pieces++
		}
	}
	if pieces > 1 {
		t.at = d
		w.await(w.ctx, callMax, func() bool { return w.batchTrap != t })
	}
}

// batchInterrupted replaces a disk. Within a batch of its rebuild, the power is cut, a second disk fails, or both.
func (w *world) batchInterrupted(c choice) string {
	this := w.active[len(w.active)-1]
	this.open++ // a check must not end the event while it waits
	defer func() { this.open-- }()
	w.check()
	if w.status.Verdict != health.Healthy || !w.intact() {
		return ""
	}
	t := &batchTrap{}
	w.change(func() { w.batchTrap = t })
	defer w.change(func() { w.batchTrap = nil })
	first := w.diskDies(c)
	w.replaceDead()
	var target *disk
	w.passUntil(batchWaitMax, func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		target = t.at
		return target != nil
	})
	if target == nil {
		return first
	}
	faults := oneOf(c.Rand, "power", "disk", "both", "both")
	if faults != "power" {
		w.failBeside(c, target)
		w.reached(pathBatchSecondFailure)
	}
	if faults != "disk" {
		w.note("the power is cut within a batch of %s", target)
		temporary(w, c.For, []*host{target.host}, w.power)
		w.reached(pathBatchPowerCut)
	}
	return first
}

// failBeside makes another disk fail. That may be for good if the code allows it.
func (w *world) failBeside(c choice, target *disk) {
	others := slices.DeleteFunc(w.existingDisks(), func(d *disk) bool { return d == target })
	second := oneOf(c.Rand, others...)
	w.note("%s fails within a batch of %s", second, target)
	if w.shape.Large.M > 1 && c.IntN(2) == 0 {
		w.destroyDisk(second)
		w.replaceDead()
	} else {
		temporary(w, c.For, []*disk{second}, w.takeOffline)
	}
}
