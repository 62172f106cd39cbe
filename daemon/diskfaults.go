package daemon

// How the faults that a disk's monitor and log meet reach its history, the repair queue and the scrub.

import (
	"path/filepath"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/diskfaults"
	"ashlar/diskmgr"
	diskhealth "ashlar/diskmgr/health"
	"ashlar/internal/diskstate"
	"ashlar/segment"
)

// damagedMax bounds the pieces that wait for the next heartbeat. The scrub reports the others.
const damagedMax = 4096

// requeueAfter is how long the same damage is not queued again. Repair reads a piece before it drops one that
// nothing refers to, and that read would put it back at once.
const requeueAfter = 10 * time.Minute

type damagedPiece struct {
	key    segment.Key
	offset int64
}

// limits are those of the monitor. They suit a hard disk, because one may claim not to rotate.
func (d *disks) limits() diskhealth.Limits {
	limits := diskhealth.DefaultLimits()
	limits.SlowFloor, limits.Seek = 90*time.Millisecond, 15*time.Millisecond
	if d.cfg.SpinDown {
		limits.SpinUp = time.Minute
	}
	return limits
}

func (d *disks) faultsFile(id ashlar.DiskID) string {
	return filepath.Join(d.cfg.Dir, "faults-"+id.String()+".json")
}

// LastBay returns the result of diskmgr.BayOf from when this host last opened a disk. It is empty if that is unknown.
func (c *Config) LastBay(id ashlar.DiskID) (string, error) {
	var history diskfaults.History
	err := history.Load((&disks{cfg: c}).faultsFile(id))
	return history.Bay(), err
}

// loadFaults reads the history of a disk that is being opened.
func (d *disks) loadFaults(s *slot, id ashlar.DiskID) {
	if err := s.faults.Load(d.faultsFile(id)); err != nil {
		d.log.Warn("the disk's error counts begin again", "path", s.path, "error", err)
	}
}

// resumeFaults gives a new monitor what the history knows, and counts what its opening has met.
func (d *disks) resumeFaults(s *slot, disk *diskmgr.Disk) {
	d.loadFaults(s, disk.Label().Disk)
	if last := s.faults.Drive(); !d.isDrive(s.path, last) {
		s.formerDrive = last
	}
	s.faults.SetDrive(d.identityOf(s.path))
	s.faults.SetBay(diskmgr.BayOf("/", s.path))
	disk.SetBadBlocks(s.faults.Unreadable())
	disk.Suspect(s.faults.Suspected())
	disk.SetSlow(s.faults.Slow())
	s.labels, s.sampled = diskmgr.LabelFaults{}, time.Now()
	s.sampleReads.Store(0)
	if why, erased := s.faults.Erased(); erased {
		disk.Fence(why)
	}
	if s.faults.Refilling() {
		s.newDamage.Store(true)
	}
	lost, unreadable := disk.LabelFaultsAtOpen()
	if lost > 0 {
		s.noteLostLabels(lost)
		s.newCorruption.Store(true)
	}
	// The opening has rewritten the labels, so the monitor may never meet their bad sectors.
	isNew := func(off int64) bool { return !slices.Contains(s.faults.Unreadable(), off) }
	if slices.ContainsFunc(unreadable, isNew) {
		s.faults.AddOtherError()
	}
}

// keepBadPlaces gives the history what the next monitor needs.
func (s *slot) keepBadPlaces(disk *diskmgr.Disk) {
	s.faults.SetUnreadable(disk.BadBlocks())
	s.faults.SetSuspected(disk.Suspected())
}

// saveFaults writes the history if it has changed. After a failure, such as on a full volume, it pauses.
func (d *disks) saveFaults(s *slot) {
	if time.Since(s.saveFailed) < time.Minute {
		return
	}
	if err := s.faults.Save(); err != nil {
		s.saveFailed = time.Now()
		d.log.Warn("the disk's error counts are not saved", "disk", s.name, "error", err)
	}
}

// applyClear carries out "ashlar disk clear": it forgets the faults that were reported before the command, and tries
// the disk and its bad blocks again.
func (d *disks) applyClear(s *slot) {
	if d.maps == nil {
		return
	}
	m := d.maps()
	if m == nil || m == s.mapSeen || s.id == (ashlar.DiskID{}) {
		return
	}
	s.mapSeen = m
	entry, _ := m.DiskByID(s.id)
	s.mu.Lock()
	defer s.mu.Unlock()
	wasSlow := s.faults.Slow() != ""
	if entry == nil || !s.faults.Clear(entry.Cleared, entry.ClearedStamps) {
		return
	}
	if !s.faults.HasOtherOwner() {
		s.retry = retryTimer{at: time.Now()}
	}
	if s.disk == nil {
		return
	}
	if wasSlow && s.faults.Slow() == "" { // otherwise the monitor may have a finding that no heartbeat has fetched
		s.disk.SetSlow("")
	}
	s.disk.RetryBadPlaces()
}

// noteMediaError is called by the monitor.
func (s *slot) noteMediaError(e diskmgr.MediaError) {
	if !e.BadBlock {
		s.faults.AddOtherError()
		return
	}
	s.faults.AddBadBlock(e.Offset)
	s.faults.AddBadRange(min(e.Since, e.Offset), max(e.Since, e.Offset))
	if !e.Cleared { // or each clear would start a scrub that brings the fault back
		s.newDamage.Store(true)
	}
}

// noteDamage is called by the log, which may hold its locks. So it must not take s.mu.
func (s *slot) noteDamage(damage segment.Damage) {
	live := damage.Piece != segment.Info{}
	if !damage.Unreadable && s.faults.AddCorruption(damage.Offset, live) {
		s.newCorruption.Store(true)
		s.newDamage.Store(true)
	}
	s.damaged.Lock()
	defer s.damaged.Unlock()
	if time.Since(s.damaged.since) >= requeueAfter || len(s.damaged.noted) >= damagedMax {
		s.damaged.noted, s.damaged.since = map[damagedPiece]bool{}, time.Now()
	}
	if at := (damagedPiece{damage.Piece.Key, damage.Offset}); live && !s.damaged.noted[at] && len(s.damaged.pieces) < damagedMax {
		s.damaged.noted[at] = true
		s.damaged.pieces = append(s.damaged.pieces, damage.Piece)
	}
}

// repairDamage queues the pieces that the log has found damaged, and starts a scrub, because damage
// comes in bursts. The pieces of a disk that is out of service are all rebuilt anyway.
func (d *disks) repairDamage(s *slot) {
	s.mu.Lock()
	id, inService := s.id, s.disk != nil && s.out == diskstate.Healthy
	s.mu.Unlock()
	if !inService {
		return
	}
	if s.newDamage.Swap(false) {
		d.scrub.Hurry(id)
	}
	s.damaged.Lock()
	pieces := s.damaged.pieces
	s.damaged.pieces = nil
	s.damaged.Unlock()
	for len(pieces) > 0 && (DiskSet{d}).Repair(pieces[0]) {
		pieces = pieces[1:]
	}
	s.damaged.Lock()
	defer s.damaged.Unlock()
	s.damaged.pieces = append(s.damaged.pieces, pieces...)
}

// countErrorsLocked adds the monitor's new errors to the history.
func (s *slot) countErrorsLocked(now diskhealth.Counters) {
	for op, n := range now.Errors {
		s.faults.AddErrors(op, n-s.counters.Errors[op])
	}
	s.counters = now
}
