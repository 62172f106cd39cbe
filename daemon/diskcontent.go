package daemon

// How the watcher notices that a disk does not hold what was written to it. An erased disk fails no request,
// and its index still lists every piece.

import (
	"context"
	"fmt"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
	"ashlar/segment"
)

const (
	// One record is read every sampleEvery, and sampleRecords after any sign of wrong bytes.
	sampleEvery   = 20 * time.Second
	sampleRecords = 64
	// lostRecordsMin is more than chance would damage of a sample.
	lostRecordsMin = 4
	// refilledRatio of intact to lost records is so high that no later sample finds most of them lost by chance.
	refilledRatio = 4
	// labelsOfOneEnd are lost when a file system or a partition table is written.
	labelsOfOneEnd = label.Copies / 2
)

// checkContent reads the label and some records, and repairs the label. It reports whether the disk is still open.
func (d *disks) checkContent(ctx context.Context, s *slot, disk *diskmgr.Disk, wal *segment.Log) bool {
	labels, err := disk.CheckLabel()
	s.keepBadPlaces(disk)
	if ashlar.Is(err, ashlar.Stale) {
		d.log.Error("the disk has another owner", "disk", s.name, "path", s.path, "error", err)
		_, why, _ := disk.Health()
		d.retire(s, why)
		s.yieldToOwner()
		return false
	}
	if labels.Unreadable < label.Copies {
		s.mu.Lock()
		s.labelRead = time.Now()
		s.mu.Unlock()
	}
	newDamage := labels.Lost > s.labels.Lost || labels.Unreadable > s.labels.Unreadable
	newlyLost := max(0, labels.Lost-s.labels.Lost)
	s.labels = labels
	intact, lost, complete := d.sample(ctx, s, wal, newlyLost > 0)
	if labels.Lost > 0 && labels.Lost+labels.Unreadable == label.Copies && newlyLost > 0 && complete && intact == 0 {
		d.log.Error("the disk was erased", "disk", s.name, "path", s.path)
		d.retireAs(s, diskstate.Overwritten, "it was erased or overwritten: its label and its records are gone")
		s.retry, s.missed = retryTimer{}, true
		return false
	}
	if newlyLost > 0 {
		s.noteLostLabels(newlyLost)
	}
	if newDamage {
		d.repairLabel(s, disk)
	}
	if lost > intact && (lost >= lostRecordsMin || newlyLost > 0) && s.out != diskstate.Overwritten {
		why := fmt.Sprintf("it was erased or overwritten: %d of %d sampled records are gone", lost, lost+intact)
		if s.faults.SetErased(why) {
			d.keepForReads(s, diskstate.Overwritten, why)
			s.retry = retryTimer{}
		}
	}
	if complete && (lost == 0 || intact > refilledRatio*lost) {
		s.faults.EndRefill()
	}
	return true
}

// sample counts intact and lost records if there is a reason for suspicion, and returns zeros otherwise. Only a
// complete sample shows that there are no such records.
func (d *disks) sample(ctx context.Context, s *slot, wal *segment.Log, suspicious bool) (intact, lost int, complete bool) {
	if s.newCorruption.Swap(false) {
		suspicious = true
	}
	periodic := !d.cfg.SpinDown || s.faults.Refilling()
	if !suspicious && periodic && s.out == diskstate.Healthy && time.Since(s.sampled) >= sampleEvery {
		s.sampled = time.Now()
		intact, lost, _ = wal.Sample(diskstate.WithEffort(ctx, diskstate.WithinBudget), 1)
		s.sampleReads.Add(uint64(intact))
		suspicious = lost > 0 || s.faults.Refilling()
	}
	if !suspicious {
		return 0, 0, false
	}
	intact, lost, err := sampleSparingly(ctx, wal.Sample) // the monitor deals with a device that fails
	s.newCorruption.Store(err != nil)                     // what a complete sample has met is no reason for another
	return intact, lost, err == nil
}

// noteLostLabels counts copies of the label that had wrong bytes.
func (s *slot) noteLostLabels(lost int) {
	s.faults.AddCorruptLabels(lost)
	if lost >= labelsOfOneEnd {
		s.faults.SetOverwritten(fmt.Sprintf("%d of the %d copies of its label were overwritten", lost, label.Copies))
	}
	s.newDamage.Store(true)
}

// repairLabel writes all copies of the label again, which also makes a drive replace their bad sectors.
func (d *disks) repairLabel(s *slot, disk *diskmgr.Disk) {
	if err := disk.RewriteLabel(); err != nil {
		d.log.Warn("label not repaired", "disk", s.name, "error", err)
		return
	}
	d.readKeys(s, disk)                            // they lie beside the label
	after, _ := disk.CheckLabel()                  // the next probe handles its error
	s.labels.Lost = min(s.labels.Lost, after.Lost) // a copy that stays wrong is not counted again
}
