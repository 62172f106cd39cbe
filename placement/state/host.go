package state

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// Heartbeat takes in what a host says. The answer holds once what is pending
// is written. Errors: Denied (another cluster), Exists (the name is in use),
// Invalid (what it says makes no sense), Full (too many hosts).
func (s *Machine) Heartbeat(now time.Time, hb Heartbeat) (Answer, error) {
	s.pace.pass(now)
	if err := s.judge(hb); err != nil {
		return Answer{}, err
	}
	i, err := s.recognize(now, hb)
	if err != nil {
		return Answer{}, err
	}
	switch {
	case i >= 0 && s.stale(now, s.Map().Hosts[i], hb):
		return Answer{Host: s.Map().Hosts[i].ID, NeedFull: true}, nil
	case i >= 0:
	case hb.Host != 0:
		i = s.readmit(now, hb)
	default:
		i = s.admit(now, hb)
	}
	s.recall(hb)
	h := s.Map().Hosts[i]
	if h.State != topology.HostUp {
		s.setHostState(i, topology.HostUp, now)
	}
	if h.Zone != hb.Zone || h.Rack != hb.Rack {
		s.leaveZoneRuleToPlan()
	}
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Name }, hb.Name)
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Zone }, hb.Zone)
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Rack }, hb.Rack)
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Addr }, hb.Addr)
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].RPC }, hb.RPC)
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Machine }, hb.Service.Machine)
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Kernel }, hb.Service.Kernel)
	s.noteCertificate(now, i, hb)
	if h.Boot != hb.Boot {
		s.stirred = s.nextEpoch()
		s.remember(h.ID)
		if h.State == topology.HostUp {
			s.forgetQueue(h.ID)
		}
		s.RecordCommitted()
	}
	set(s, func(m *topology.Map) *ashlar.BootID { return &m.Hosts[i].Boot }, hb.Boot)
	if level := hb.Service.Level; level != h.Level || h.State == topology.HostOut {
		s.edit().Hosts[i].Level = level
		s.tendLevel(now)
	}

	mem := s.heard[h.ID]
	if mem == nil {
		mem = &heard{disks: map[ashlar.DiskID]bool{}}
		s.heard[h.ID] = mem
	}
	mem.number, mem.restarted = hb.Number, mem.restarted || h.Boot != hb.Boot
	mem.reported, mem.seen = min(mem.seen, hb.Seen), hb.Seen // a host reads its epoch after its disks
	mem.pauses = s.pauses
	mem.at, mem.repairPieces, mem.checked = now, hb.RepairPieces, hb.Checked
	if mem.survives == nil {
		mem.repairingSince = now
	}
	mem.survives, mem.unreadable, mem.objects = hb.RepairSurvives, hb.Unreadable, hb.UnreadableObjects
	mem.devices, mem.stateDir, mem.ahead = hb.UnusedDevices, hb.StateDir, hb.Ahead
	mem.stateTrend.Measure(now, hb.StateDir)
	mem.trash = hb.Trash
	mem.lagging, mem.moves, mem.service = hb.Lagging, hb.Moves, hb.Service
	mem.unreachable = hb.Unreachable
	mem.comparing = hb.Comparing
	mem.hearStalls(s.ticked, hb)
	s.progress.hear(now, h.ID, hb.Boot, hb.Moves)
	s.hearShards(now, h.ID, mem, hb)
	all := s.takeDisks(now, h.ID, mem, hb)
	s.hearKeys(mem, hb.Keys)
	s.form(now)
	return Answer{Host: h.ID, NeedFull: !mem.full || !all, Check: s.hearCheck(mem, hb)}, nil
}

// stale reports whether a later heartbeat arrived first, through another member or
// connection. That holds for a short time only: a virtual machine that is restored with its
// memory repeats numbers too, and must be heard.
func (s *Machine) stale(now time.Time, h topology.Host, hb Heartbeat) bool {
	mem := s.heard[h.ID]
	return mem != nil && h.Boot == hb.Boot && hb.Number < mem.number && now.Sub(mem.at) <= s.Map().Settings.DownAfter
}

// judge refuses what no host of this cluster would say.
func (s *Machine) judge(hb Heartbeat) error {
	switch {
	case hb.Name == "" || hb.Zone == "":
		return refuse(hb.Name, ashlar.Invalid, "a host must say its name and its zone")
	case len(hb.Disks) > DisksPerHostMax:
		return refuse(hb.Name, ashlar.Invalid, "%d disks, at most %d are allowed", len(hb.Disks), DisksPerHostMax)
	case s.stranded(hb):
		s.strandedAt = s.ticked
		return refuse(hb.Name, ashlar.Unavailable, "the quorum is empty, and this host belongs to cluster %v: run `ashlar recover quorum`", hb.Cluster)
	case hb.Cluster != (ashlar.ClusterID{}) && hb.Cluster != s.Map().Cluster:
		return refuse(hb.Name, ashlar.Denied, "the host's disks belong to cluster %v, this is %v", hb.Cluster, s.Map().Cluster)
	}
	for _, d := range hb.Disks {
		if d.ID == (ashlar.DiskID{}) || d.Name == "" {
			return refuse(hb.Name, ashlar.Invalid, "a disk without id or name")
		}
	}
	return nil
}

// recognize returns the position of the host in the map, or -1 for a new one.
func (s *Machine) recognize(now time.Time, hb Heartbeat) (int, error) {
	byName, byID := -1, -1
	for i, h := range s.Map().Hosts {
		if h.Name == hb.Name {
			byName = i
		}
		if hb.Host != 0 && h.ID == hb.Host {
			byID = i
		}
	}
	switch {
	case hb.Host != 0 && byID < 0 && !s.mayHaveGiven(hb):
		return 0, refuse(hb.Name, ashlar.Denied, "this cluster has given no host id %v", hb.Host)
	case hb.Host != 0 && byName >= 0 && byName != byID:
		return 0, refuse(hb.Name, ashlar.Exists, "the name belongs to host %v, this is host %v",
			s.Map().Hosts[byName].ID, hb.Host)
	case byID >= 0 && byName < 0 && s.alive(now, byID, hb.Boot): // a restored quorum has given the id out again
		return 0, refuse(hb.Name, ashlar.Exists, "host id %v belongs to %s now: restart this daemon", hb.Host, s.Map().Hosts[byID].Name)
	case byID >= 0:
		return byID, nil
	case byName >= 0 && !s.sharesDisk(s.Map().Hosts[byName].ID, hb) && s.alive(now, byName, hb.Boot):
		return 0, refuse(hb.Name, ashlar.Exists, "another host of that name is alive")
	case byName < 0 && len(s.Map().Hosts) >= HostsMax:
		return 0, refuse(hb.Name, ashlar.Full, "the cluster has %d hosts", HostsMax)
	}
	return byName, nil
}

// alive reports whether another run of the host than boot may still live.
func (s *Machine) alive(now time.Time, i int, boot ashlar.BootID) bool {
	h := s.Map().Hosts[i]
	return h.State == topology.HostUp && h.Boot != boot &&
		now.Sub(s.lastHeard(h.ID)) <= s.Map().Settings.DownAfter
}

// sharesDisk reports whether the heartbeat lists a disk of the host, or the
// host has none.
func (s *Machine) sharesDisk(id ashlar.HostID, hb Heartbeat) bool {
	has := false
	for _, d := range s.Map().Disks {
		if d.Host != id {
			continue
		}
		has = true
		for _, r := range hb.Disks {
			if r.ID == d.ID {
				return true
			}
		}
	}
	return !has
}

// admit adds a host and returns its position.
func (s *Machine) admit(now time.Time, hb Heartbeat) int {
	m := s.edit()
	m.Hosts = append(m.Hosts, topology.Host{ID: m.NextHost, Name: hb.Name, State: topology.HostUp, Since: now.Round(0)})
	m.NextHost++
	s.urgent = true // the answer is its id
	return len(m.Hosts) - 1
}

// notSeen is why a disk failed that its host does not list.
const notSeen = "its host does not see it any more"

// takeDisks takes in the reports of a host's disks. It is false if it left one
// out: the host must report that one again, for its owner may let it go.
func (s *Machine) takeDisks(now time.Time, host ashlar.HostID, mem *heard, hb Heartbeat) (all bool) {
	all = true
	if hb.Full {
		mem.full = true
		clear(mem.disks)
		s.failSuperseded(now, host, hb.Disks)
	}
	known := len(s.Map().Disks)
	for _, r := range hb.Disks {
		if s.takeDisk(now, host, r) {
			mem.disks[r.ID] = true
			s.reports[r.ID] = r
		} else {
			all = false
		}
	}
	for i := known; i < len(s.Map().Disks); i++ {
		s.replaceFaulty(i)
	}
	if !hb.Full {
		return all
	}
	for i, d := range s.Map().Disks {
		if d.Host == host && !mem.disks[d.ID] {
			s.setDiskFailed(now, i)
			s.setLastResort(i, Disk{Failed: true})
			set(s, func(m *topology.Map) *bool { return &m.Disks[i].Indexing }, false)
			s.reports[d.ID] = Disk{ID: d.ID, Name: d.Name, Failed: true, Reason: notSeen, FaultStamps: s.reports[d.ID].FaultStamps}
		}
	}
	return all
}

// failSuperseded fails the disks that a host has exchanged for others of the same name while it
// was offline, so that they count as replaced.
func (s *Machine) failSuperseded(now time.Time, host ashlar.HostID, reports []Disk) {
	for _, r := range reports {
		if _, known := s.numbers[r.ID]; known {
			continue
		}
		for i, d := range s.Map().Disks {
			if d.Host == host && d.Name == r.Name && !slices.ContainsFunc(reports, func(o Disk) bool { return o.ID == d.ID }) {
				s.setDiskFailed(now, i)
				s.setLastResort(i, Disk{Failed: true})
			}
		}
	}
}

// takeDisk takes in one report. It is false if the disk belongs to another
// host that still has it.
func (s *Machine) takeDisk(now time.Time, host ashlar.HostID, r Disk) bool {
	i, known := s.numbers[r.ID]
	if !known {
		s.replaced(r.Name)
		m := s.edit()
		i = len(m.Disks)
		s.numbers[r.ID] = i
		m.Disks = append(m.Disks, topology.Disk{ID: r.ID, Host: host, Name: r.Name, Bytes: r.Bytes, Since: now.Round(0)})
	}
	dismissed := s.Map().Host(s.Map().Disks[i].Host) == nil
	if dismissed && r.Failed && !r.Condition.Readable {
		return true // it was replaced, and its host remembers it until the next start
	}
	if owner := s.Map().Disks[i].Host; owner != host && s.holds(owner, r.ID) {
		return false
	}
	if s.Map().Disks[i].Host != host {
		s.stirred = s.nextEpoch()
	}
	set(s, func(m *topology.Map) *ashlar.HostID { return &m.Disks[i].Host }, host)
	if s.Map().Disks[i].Name != r.Name {
		set(s, func(m *topology.Map) *string { return &m.Disks[i].Name }, s.nameOf(i, r.Name))
	}
	if !r.Failed || r.Bytes > 0 { // the size of a disk that is not open yet is unknown
		set(s, func(m *topology.Map) *uint64 { return &m.Disks[i].Bytes }, r.Bytes)
	}
	if r.Drive.Medium != topology.MediumAny && !s.Map().Disks[i].MediumSet {
		set(s, func(m *topology.Map) *topology.Medium { return &m.Disks[i].Medium }, r.Drive.Medium)
	}
	if r.Drive.Serial != "" {
		set(s, func(m *topology.Map) *string { return &m.Disks[i].Serial }, r.Drive.Serial)
	}
	if r.Drive.Slot != "" || !r.Failed {
		set(s, func(m *topology.Map) *string { return &m.Disks[i].Bay }, r.Drive.Slot)
	}
	if !r.Failed {
		set(s, func(m *topology.Map) *topology.Drives { return &m.Disks[i].Drives }, r.Drive.Below)
	}
	if s.compare(i, r); known {
		s.checkUnheard(i, r, s.heard[host].restarted)
	}
	if r.Failed {
		s.setDiskFailed(now, i)
	} else {
		s.setDiskState(now, i, topology.DiskUp)
	}
	s.setLastResort(i, r)
	set(s, func(m *topology.Map) *bool { return &m.Disks[i].Indexing }, r.Failed && r.Indexing)
	if !r.Failed && r.Room.SegmentBytes > 0 {
		set(s, func(m *topology.Map) *bool { return &m.Disks[i].NearlyFull }, r.nearlyFull(s.Map().Disks[i].NearlyFull))
		set(s, func(m *topology.Map) *bool { return &m.Disks[i].Full }, r.full(s.Map().Disks[i].Full))
	}
	if dismissed {
		s.resumeReplacement(i, r)
	}
	if last, ok := s.reports[r.ID]; ok && last.Errors != r.Errors || r.Lost > last.Lost || !r.Failed && r.lastResort() {
		s.faulted = now
	}
	return true
}

// nearlyFullBytes is more than a disk can write until a map has reached the writers.
const nearlyFullBytes = 16 * ashlar.GiB

// nearlyFull reports whether less than that is free, and less than a quarter. A disk that was so needs some
// more to end it, so that the map does not change with each compaction.
func (r Disk) nearlyFull(was bool) bool {
	margin := min(nearlyFullBytes, r.Bytes/4)
	if was {
		margin += margin / 4
	}
	return uint64(r.Room.Segments)*r.Room.SegmentBytes <= margin
}

// full reports whether no segment is free. As in nearlyFull, it takes more than one compaction to end that.
func (r Disk) full(was bool) bool {
	return r.Room.Segments == 0 || was && r.Room.Segments == 1 && r.nearlyFull(true)
}

// lastResort reports whether the disk serves reads, but should be asked last.
func (r Disk) lastResort() bool {
	if r.Failed {
		return r.Condition.Readable
	}
	return r.Condition.Failing || r.Condition.State == diskstate.Slow
}

// mostlyLost reports whether the disk serves reads, of which most will fail.
func (r Disk) mostlyLost() bool {
	state := r.Condition.State
	return r.Failed && r.Condition.Readable && (state == diskstate.Overwritten || state == diskstate.Failed)
}

// setLastResort records in the map how a disk with that report serves reads.
func (s *Machine) setLastResort(i int, r Disk) {
	d := s.Map().Disks[i]
	if d.LastResort == r.lastResort() && d.MostlyLost == r.mostlyLost() {
		return
	}
	s.edit().Disks[i].LastResort = r.lastResort()
	s.edit().Disks[i].MostlyLost = r.mostlyLost()
	if d.State != topology.DiskUp { // other stripes are readable than the last check found
		s.stirred = s.nextEpoch()
		s.needCheck()
	}
}

// holds reports whether a host that is up says that it has the disk, or has
// not yet said what it has.
func (s *Machine) holds(host ashlar.HostID, id ashlar.DiskID) bool {
	h := s.Map().Host(host)
	if h == nil || h.State != topology.HostUp {
		return false
	}
	mem := s.heard[host]
	if mem == nil || !mem.full {
		return true
	}
	return mem.disks[id] && !s.reports[id].Failed
}

// setDiskFailed notes that a disk does not serve. One that was given up stays so.
func (s *Machine) setDiskFailed(now time.Time, i int) {
	if d := s.Map().Disks[i]; d.State == topology.DiskUp {
		s.seats.failedSince[d.ID] = now
		s.setDiskState(now, i, topology.DiskFailed)
	}
}

func (s *Machine) setDiskState(now time.Time, i int, to topology.DiskState) {
	if d := s.Map().Disks[i]; d.State != to {
		s.stirred = s.nextEpoch()
		s.faulted = now
		if d.State == topology.DiskUp {
			s.needCheck()
		}
		d := &s.edit().Disks[i]
		d.Returned = d.Returned || d.State == topology.DiskOut
		d.State, d.Since = to, now.Round(0)
		d.Sequence = max(d.Sequence, s.reports[d.ID].Sequence)
	}
}
