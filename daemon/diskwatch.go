package daemon

// The watcher of a slot moves its disk between three modes: in service, read-only, and closed.
// docs/internals/disk-states.md has the states that the heartbeat derives from them.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/diskmgr"
	diskhealth "ashlar/diskmgr/health"
	"ashlar/internal/diskstate"
	placehealth "ashlar/placement/health"
	"ashlar/segment"
)

const (
	// watchEvery is how often a disk is looked at, probeEvery how often its label is read, besides once after each
	// device that was plugged or pulled. That finds a second owner, and a dead or erased disk that nobody reads.
	watchEvery = 250 * time.Millisecond
	probeEvery = 5 * time.Second
	// retryMax is how much longer a request that counts as hanging may only be retrying a bad sector.
	retryMax = 25 * time.Second
	// lateBayTicks after its start, a watcher looks for the drive bay again. At a boot, the enclosure may appear last.
	lateBayTicks = int(time.Minute / watchEvery)
)

// watch looks after one disk until ctx ends.
func (d *disks) watch(ctx context.Context, s *slot) {
	n, probedAt, idleSince := 0, time.Now(), time.Now()
	for tick := range loop.Ticks(ctx, watchEvery) {
		if s.dropped {
			return
		}
		n++
		d.delay.Note(min(time.Since(tick), time.Since(idleSince)), tick)
		if d.followLoan(ctx, s) {
			idleSince = time.Now()
			continue
		}
		d.applyClear(s)
		off := d.switchedOff(s)
		s.mu.Lock()
		disk, wal, newPath := s.disk, s.wal, s.hasLocked(diskmgr.Unknown)
		s.mu.Unlock()
		switch {
		case disk == nil && !off && s.fault.Dead():
			s.fault.Revive()
			if err := d.open(ctx, s); err != nil {
				d.log.Error("disk not revived", "disk", s.name, "error", err)
			}
		case disk == nil:
			d.seek(ctx, s, n)
		default:
			if off {
				s.fault.Kill()
			}
			if n == lateBayTicks {
				s.faults.SetBay(diskmgr.BayOf("/", s.path))
			}
			plugs := atomic.LoadUint64(&d.plugs)
			due := time.Since(probedAt) >= probeEvery && !d.eventsOnly || plugs != s.probed || newPath
			if due {
				probedAt, s.probed = tick, plugs
			}
			d.updateMode(ctx, s, disk, wal, off || due && !d.resting(s, disk))
			d.keepKeys(s, disk)
		}
		d.saveFaults(s)
		idleSince = time.Now()
	}
}

// updateMode changes the mode of an open disk if its faults demand that. With probe, it reads the disk first.
func (d *disks) updateMode(ctx context.Context, s *slot, disk *diskmgr.Disk, wal *segment.Log, probe bool) {
	state, _, _ := disk.Health()
	newlyFenced := (state >= diskhealth.Fenced || wal.Err() != nil) && s.out == diskstate.Healthy
	retry := s.out != diskstate.Healthy && s.retry.due()
	if probe || newlyFenced || retry { // a dead disk is often fenced by a write first
		d.readSmart(s, disk)
		if !d.checkContent(ctx, s, disk, wal) {
			return
		}
		d.checkPaths(ctx, s, disk)
	}
	switch state, why, _ := disk.Health(); {
	case state == diskhealth.Failed:
		d.log.Error("disk failed", "disk", s.name, "path", s.path, "why", why)
		s.countOutage()
		d.retire(s, why)
		s.retry.schedule()
		if s.drivePaths != nil {
			s.sought-- // search at once
		}
	case newlyFenced && s.out == diskstate.Healthy:
		s.triedOtherPath = false
		switch {
		case disk.OutOfSpace():
			why = placehealth.NoSpaceBelow
		case state == diskhealth.Fenced:
			s.countOutage()
		default:
			why = wal.Err().Error() // such as of its index, which is no fault of the drive
		}
		d.keepForReads(s, diskstate.ReadOnly, why)
		s.retry.schedule()
	case retry && disk.Discarding():
		// It began before the fence, and may hang. It would keep the disk from being opened again.
		s.retry.schedule()
	case retry:
		s.retry.schedule()
		if disk.WorksAgain() {
			// After a lost flush, only a recovery of the log can say what the disk holds.
			d.retire(s, s.reason)
			d.reopen(ctx, s, s.path)
		} else if state == diskhealth.Fenced && !disk.OutOfSpace() {
			d.writeElsewhere(ctx, s)
		}
	}
}

// countOutage counts that a disk stops working, unless it is out of service already. See also followHangLocked.
func (s *slot) countOutage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.out == diskstate.Healthy {
		s.faults.AddOutage(time.Now())
	}
}

// keepForReads takes a disk out of service, but leaves it open as a source for reads and rebuilds.
func (d *disks) keepForReads(s *slot, state diskstate.State, why string) {
	d.log.Error("disk failed; it still serves reads", "disk", s.name, "path", s.path, "why", why)
	s.mu.Lock()
	s.out, s.reason, s.lost = state, why, nil
	disk := s.disk
	d.routeLocked(s)
	s.mu.Unlock()
	disk.Fence(why)
	d.scrub.Remove(s.id)
	d.mover.Remove(s.id)
}

// retire takes a failed disk out of service, and closes it.
func (d *disks) retire(s *slot, why string) { d.retireAs(s, diskstate.Failed, why) }

func (d *disks) retireAs(s *slot, state diskstate.State, why string) {
	s.mu.Lock()
	disk, wal := s.disk, s.wal
	if disk != nil {
		counters, _ := disk.IO()
		s.countErrorsLocked(counters)
		s.keepBadPlaces(disk)
	}
	s.disk, s.wal, s.out, s.reason, s.lost = nil, nil, state, why, nil
	s.mu.Unlock()
	if disk == nil {
		return
	}
	d.scrub.Remove(s.id)
	DiskSet{d}.Remove(s.id)
	if err := errors.Join(wal.Close(), disk.Close()); err != nil {
		d.log.Warn("close disk", "disk", s.name, "error", err)
	}
	s.mu.Lock()
	s.closed = time.Now()
	s.mu.Unlock()
	s.releasePaths() // last: a command that has borrowed the disk may wait at any of them
}

// routeLocked gives a disk the requests that it can serve now. One on which I/O hangs gets them back
// when that has ended well: the kernel may abort, reset and repeat for minutes.
func (d *disks) routeLocked(s *slot) {
	switch {
	case !s.readableLocked():
		d.pieces.Remove(s.id)
	case s.out != diskstate.Healthy || s.hung != "":
		d.pieces.Add(s.id, readOnlyLog{s.wal, cmp.Or(s.hung, s.reason)})
	default:
		d.pieces.Add(s.id, s.wal)
	}
}

// readableLocked reports whether a disk responds to reads. Once a request has hung for longer than a bad sector
// explains, its label must show that.
func (s *slot) readableLocked() bool {
	if s.disk == nil {
		return false
	}
	return s.hung == "" || time.Since(s.hungSince) < retryMax || s.labelRead.After(s.hungSince) && time.Since(s.labelRead) < 3*probeEvery
}

// readOnlyLog rejects changes at once, so that nobody waits for a disk that is kept for reads.
type readOnlyLog struct {
	*segment.Log
	why string
}

func (l readOnlyLog) Append(context.Context, *segment.Record) error { return l.rejection() }
func (l readOnlyLog) Delete(context.Context, segment.Key) error     { return l.rejection() }

func (l readOnlyLog) rejection() error {
	return ashlar.E("daemon: write", "", ashlar.Unavailable, fmt.Errorf("the disk serves only reads: %s", l.why))
}

// retryTimer says when a disk that is out of service is tried again. It belongs to the watcher.
type retryTimer struct {
	at    time.Time // zero: not by itself
	tries int
}

var retryPauses = ashlar.Backoff{Min: 5 * time.Second, Max: 5 * time.Minute}

func (r *retryTimer) due() bool { return !r.at.IsZero() && !time.Now().Before(r.at) }

// schedule sets the next try. The pauses also grow for a disk that fails soon after each return.
func (r *retryTimer) schedule() {
	if time.Since(r.at) > retryPauses.Max {
		r.tries = 0
	}
	r.at = time.Now().Add(retryPauses.Pause(r.tries))
	r.tries++
}
