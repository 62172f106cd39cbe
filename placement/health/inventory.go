package health

import (
	"cmp"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// Host is a host with its disks. Fields are only ever added.
type Host struct {
	Name  string    `json:"host"`
	Zone  string    `json:"zone"`
	Rack  string    `json:"rack"`
	State string    `json:"state"` // up, down or out
	Since time.Time `json:"since"`
	Disks []Disk    `json:"disks"`
	// Refused are devices that the host was told to use and cannot, each with the reason.
	Refused []string `json:"refused,omitempty"`
	// ForgottenShard is the highest metadata shard that the host has and the cluster map lacks, or zero.
	ForgottenShard ashlar.ShardID `json:"forgotten_shard,omitempty"`
	// Level is the release that the host last ran, or 0 if that is not known.
	Level topology.Level `json:"feature_level,omitempty"`
}

// Disk is one disk of a host. Fields are only ever added.
type Disk struct {
	Name string        `json:"disk"`
	ID   ashlar.DiskID `json:"id"`
	// Code is the most severe health code of the disk or its host, and empty if both are healthy. Why
	// adds details, if there are any.
	Code   string          `json:"code,omitempty"`
	Why    string          `json:"why,omitempty"`
	Since  time.Time       `json:"since"` // since when it has been up, failed or out
	Drive  Drive           `json:"drive"`
	Medium topology.Medium `json:"medium,omitempty"`
	// Bytes is the disk's capacity. The bytes in use are known only if its host has reported.
	Bytes     uint64 `json:"bytes"`
	Heard     bool   `json:"heard"`
	UsedBytes uint64 `json:"used_bytes"`
	// Groups counts the placement groups that have a position on the disk, or still need it.
	Groups int `json:"groups"`
	// Smart is nil if the disk was not asked lately, Scrubbed zero if no pass has ended.
	Smart    *DiskSmart `json:"smart,omitempty"`
	Scrubbed time.Time  `json:"scrubbed,omitzero"`
	// State is "healthy" or the disk's gravest fault. It is "unknown" while its host does not report.
	State string `json:"state"`
	// Failing is set for a disk that should be emptied and replaced, even while it works.
	Failing bool        `json:"failing,omitempty"`
	Errors  DiskErrors  `json:"errors"`
	Latency DiskLatency `json:"latency,omitzero"`
	// Scrubbing says that a pass runs at full speed, unless it is paused. ScrubPercent is how far that has come.
	Scrubbing        bool      `json:"scrubbing,omitempty"`
	ScrubPercent     uint32    `json:"scrub_percent,omitempty"`
	ScrubPausedUntil time.Time `json:"scrub_paused_until,omitzero"`
	// GroupsArriving counts the placement groups whose pieces are being rebuilt on it or moved to it.
	GroupsArriving int `json:"groups_arriving,omitempty"`
	// BytesLeft have yet to be rebuilt or moved, from it or to it. It is 0 if that is not known.
	BytesLeft uint64 `json:"bytes_left,omitempty"`
	// MovesPaused says that all of that waits for `ashlar moves resume`.
	MovesPaused bool `json:"moves_paused,omitempty"`
}

// DiskLatency is the mean duration of a disk's recent requests, and 0 if it has had none of a kind.
type DiskLatency struct {
	Read  time.Duration `json:"read_ns"`
	Write time.Duration `json:"write_ns"`
	Flush time.Duration `json:"flush_ns"`
}

// Drive says which device a disk is, for whoever has to find it. Each may be empty.
type Drive struct {
	Serial string `json:"serial,omitempty"`
	Slot   string `json:"slot,omitempty"` // the drive bay in its enclosure
	Path   string `json:"path,omitempty"` // on its host
	// Medium is what the disk was claimed as.
	Medium topology.Medium `json:"-"`
	// SharesStateVolume: it is a directory on the volume of its host's metadata, so both are lost together.
	SharesStateVolume bool `json:"shares_state_volume,omitempty"`
	// Below are the drives that it is on, or a part of.
	Below topology.Drives `json:"-"`
}

// Hosts lists the hosts by zone, rack and name, each with its disks.
func Hosts(m *topology.Map, f Facts) []Host {
	t, all, at := newSeats(m), make([]Host, 0, len(m.Hosts)), map[ashlar.HostID]int{}
	for i, h := range m.Hosts {
		at[h.ID] = i
		all = append(all, Host{Name: h.Name, Zone: h.Zone, Rack: h.Rack, State: h.State.String(), Since: h.Since, Disks: []Disk{}, Level: h.Level})
		if held := f.ShardsHeld[h.ID]; held > len(m.Shards) {
			all[i].ForgottenShard = ashlar.ShardID(held - 1)
		}
	}
	for i, work := range t.workByDisk(m, f) {
		if t.counted(m, f, i) {
			h := &all[at[m.Disks[i].Host]]
			d := t.disk(m, f, i)
			d.BytesLeft, d.MovesPaused = work.bytesLeft, work.paused
			h.Disks = append(h.Disks, d)
		}
	}
	for _, d := range f.UnusedDevices {
		if i := slices.IndexFunc(all, func(h Host) bool { return h.Name == d.Host }); i >= 0 {
			all[i].Refused = append(all[i].Refused, d.Why)
		}
	}
	for _, h := range all {
		slices.SortStableFunc(h.Disks, func(a, b Disk) int { return cmp.Compare(a.Name, b.Name) })
	}
	slices.SortFunc(all, func(a, b Host) int {
		return cmp.Or(cmp.Compare(a.Zone, b.Zone), cmp.Compare(a.Rack, b.Rack), cmp.Compare(a.Name, b.Name))
	})
	return all
}

func (t *seats) disk(m *topology.Map, f Facts, i int) Disk {
	d := &m.Disks[i]
	facts, heard := f.Disks[topology.DiskNum(i)]
	one := Disk{Name: d.Name, ID: d.ID, Code: t.code(m, f, i), Since: d.Since, Drive: driveOf(d, facts), Medium: d.Medium, Bytes: d.Bytes, Heard: heard, UsedBytes: facts.UsedBytes,
		Groups: t.has[i] + t.from[i], Scrubbed: facts.Scrub.Last, State: "unknown", Failing: facts.Condition.Failing, Errors: facts.Errors,
		Latency: facts.Latency, Scrubbing: facts.Scrub.Hurried, ScrubPercent: facts.Scrub.Percent, GroupsArriving: t.to[i]}
	if scrubPaused(m, i, f.Now) {
		one.ScrubPausedUntil = d.ScrubPausedUntil
	}
	if heard && m.Host(d.Host).State == topology.HostUp || d.State != topology.DiskUp {
		one.State = t.state(m, f, i).String()
	}
	if facts.Smart.Known {
		one.Smart = &facts.Smart
	}
	switch one.Code {
	case DiskFailed, DiskReplace:
		one.Why = cmp.Or(facts.Reason, facts.Condition.Why)
	case DiskSmartCode:
		one.Why = facts.Smart.Concern
	default:
		one.Why = facts.Condition.Why
	}
	return one
}

// code returns the most severe code of a disk.
func (t *seats) code(m *topology.Map, f Facts, i int) string {
	d, facts, free := &m.Disks[i], f.Disks[topology.DiskNum(i)], m.Laid() && t.free(i)
	fault := faultOf(facts)
	switch h := m.Host(d.Host); {
	case h.State == topology.HostDown:
		return HostDown
	case h.State == topology.HostOut:
		return HostOut
	case d.State != topology.DiskUp && t.needed(m, i):
		return DiskFailed
	case d.State != topology.DiskUp:
		return DiskReplace
	case d.Doubt != 0:
		return DiskSetBack
	case facts.Lost > 0:
		return DiskLostData
	case fault.code != "" && !fault.minor && !t.emptied(m, f, i):
		return fault.code
	case facts.Smart.Concern != "":
		return DiskSmartCode
	case facts.Room.full(), facts.UsedBytes*100/max(1, d.Bytes) >= fullPercent:
		return DiskFull
	case facts.Scrub.overdue(f.Now):
		return ScrubOverdue
	case free && t.emptied(m, f, i):
		return DiskReplace
	case d.Drain:
		return DiskDraining
	case fault.code != "":
		return fault.code
	case free:
		return DiskUnused
	}
	return ""
}

// Severity returns that of the disk's health code, and is empty for a healthy disk.
func (d Disk) Severity() Severity {
	switch d.Code {
	case "":
		return ""
	case DiskReplace, DiskDraining, DiskUnused:
		return Notice
	case DiskBadSectors, DiskCorrupting:
		return Code{Code: d.Code, Note: !d.Failing}.Severity()
	}
	return Code{Code: d.Code}.Severity()
}
