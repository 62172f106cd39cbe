package daemon

// What the heartbeat says of the host's disks. Nothing here waits for I/O.

import (
	"cmp"
	"time"

	"ashlar"
	"ashlar/daemon/internal/diskfaults"
	"ashlar/diskmgr"
	diskhealth "ashlar/diskmgr/health"
	"ashlar/internal/diskstate"
	"ashlar/placement/client"
	placehealth "ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// report says how every disk is.
func (d *disks) report() []client.Disk {
	d.shareFileSystems()
	slots := d.all()
	peers := make([]diskfaults.Peer, len(slots))
	for i, s := range slots {
		peers[i] = s.peer()
	}
	var all []client.Disk
	for i, s := range slots {
		d.giveLost(s)
		d.repairDamage(s)
		d.tick(s, diskfaults.Usual(peers, i, d.delay.Longest()))
		if r, known := s.report(); known {
			r.Scrub = d.scrubbed(r.ID)
			r.Displaced.Bytes, r.Displaced.Known = d.mover.Displaced(r.ID)
			all = append(all, r)
		}
	}
	return d.erased.appendTo(all)
}

func (s *slot) peer() diskfaults.Peer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disk == nil {
		return diskfaults.Peer{}
	}
	return diskfaults.Peer{Rotating: s.drive.Medium == topology.MediumHDD, Latency: s.counters.P95}
}

// tick has the monitor look for slow and hanging I/O. The watcher cannot, because its own read may hang.
func (d *disks) tick(s *slot, usual diskhealth.Latency) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disk == nil {
		return
	}
	facts := s.disk.Tick(usual)
	s.countErrorsLocked(facts.Counters)
	if now := time.Now(); s.latency.isDue(now) {
		_, totals := s.disk.IO()
		s.latency.update(now, totals)
	}
	s.faults.SetSlow(facts.Slow, facts.SlowMeasured)
	d.followHangLocked(s, facts)
	d.routeLocked(s)
}

// followHangLocked counts a hang as an outage when it ends, unless a read has failed: that counts as a media error.
func (d *disks) followHangLocked(s *slot, facts diskmgr.Facts) {
	switch {
	case facts.State == diskhealth.Failed: // until the watcher closes it
	case facts.Hung == "":
		if s.hung != "" {
			d.log.Info("the disk responds again", "disk", s.name)
			if s.out == diskstate.Healthy && facts.FailedReads == s.failedBeforeHang {
				s.faults.AddOutage(time.Now())
			}
		}
		s.hung, s.hungSince = "", time.Time{}
	case s.hungSince.IsZero(): // after a pause of the whole machine, every request looks old at first
		s.hungSince, s.failedBeforeHang = time.Now(), facts.FailedReads
	case s.hung != "":
		s.hung = facts.Hung
	case time.Since(s.hungSince) >= watchEvery:
		d.log.Warn("the disk does not respond", "disk", s.name, "why", facts.Hung)
		s.hung = facts.Hung
	}
}

func (s *slot) report() (r client.Disk, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disk != nil && (s.hung == "" || s.last.ID != s.id) {
		usage := s.wal.Usage()
		s.last = client.Disk{
			ID: s.id, CapacityBytes: steadyCapacity(s.last.CapacityBytes, usage), UsedBytes: uint64(usage.Used),
			FreeSegments: uint32(usage.SegmentsFree), Pieces: uint64(usage.Records), Content: contentOf(s.wal),
			Room:  placehealth.DiskRoom{Segments: uint32(usage.SegmentsWritable + usage.SegmentsDeferred), SegmentBytes: uint64(usage.SegmentRoom), OpenBytes: uint64(usage.OpenRoom)},
			Smart: s.smart, Latency: s.latency.mean, Sequence: s.wal.Sequence(),
		}
	}
	r = s.last
	r.ID, r.Name, r.Drive = s.id, s.name, s.drive
	r.FaultStamps = s.faults.Stamps()
	r.LostRecords = s.faults.LostRecords()
	counts := s.faults.Counts()
	r.ReadErrors, r.WriteErrors, r.CorruptRecords = counts.Errors[diskhealth.Read], counts.Errors[diskhealth.Write], counts.CorruptRecords
	r.Condition = s.faults.Condition()
	if state, why := s.outageLocked(); state != diskstate.Healthy {
		r.Failed, r.Reason = true, why
		r.Condition.State, r.Condition.Why = state, why
		r.Condition.Readable = state != diskstate.Failed && s.readableLocked()
		if r.Condition.Readable && s.disk.MostlyUnreadable() { // readers may try it, but nobody may count on it
			r.Condition.State = diskstate.Failed
		}
	}
	r.Indexing = s.rebuilt != "" || s.lent.Load() // neither is a reason to rebuild its data
	if r.Indexing && s.id == (ashlar.DiskID{}) {
		r.ID, r.Name = s.label.Disk, cmp.Or(s.label.Name, s.name)
	}
	if s.setBackFrom != 0 && !r.Failed { // the next report then goes back, which the quorum must see: see setBacks
		r.Sequence, s.setBackFrom = max(s.setBackFrom, r.Sequence), 0
	}
	return r, r.ID != ashlar.DiskID{}
}

func contentOf(wal *segment.Log) (content []placehealth.Held) {
	for _, h := range wal.Content() {
		content = append(content, placehealth.Held{
			Table: h.Table, Code: h.Code, Journal: h.Journal, Pieces: uint64(h.Pieces), RecordBytes: uint64(h.RecordBytes), StripeBytes: uint64(h.StripeBytes),
		})
	}
	return content
}

// outageLocked says why a disk is out of service. The state is Healthy if it is in service.
func (s *slot) outageLocked() (diskstate.State, string) {
	if s.disk == nil {
		return cmp.Or(s.out, diskstate.Failed), s.reason
	}
	if state, why, _ := s.disk.Health(); state == diskhealth.Failed {
		return diskstate.Failed, why
	}
	if s.out == diskstate.Healthy && s.hung != "" {
		if s.hasLocked(diskmgr.SecondPath) {
			return diskstate.Hanging, s.hung + cannotFailOver
		}
		return diskstate.Hanging, s.hung
	}
	return s.out, s.reason
}
