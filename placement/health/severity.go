package health

import (
	"slices"

	"ashlar/placement/topology"
)

// Severity says how much a health code matters to clients.
type Severity string

// The severities.
const (
	Critical Severity = "critical" // something is rejected or cannot be read now
	Warning  Severity = "warning"  // something is missing, or will be rejected soon
	Notice   Severity = "notice"   // worth knowing, nothing to repair
)

// critical codes stop reads or writes, or may hide that they stop.
var critical = []string{StripesUnreadable, GroupsUnreadable, ShardsLost, ShardsRolledBack, ShardsUnavailable, QuorumOutdated, ShardsMissing, RecoveryUnfinished, QuorumLost, KeyringMismatch, Full, WritesRefused, StateDirFull,
	NoGateway, SiteNoPrimary, SiteNotJoined}

// Severity returns that of a code that is raised.
func (c Code) Severity() Severity {
	switch {
	case c.Note:
		return Notice
	case slices.Contains(critical, c.Code):
		return Critical
	}
	return Warning
}

// rejectsRequests reports whether a code stops requests for another reason than missing pieces, and has a remedy.
// FULL does not count: its remedy frees data, which should wait until the missing disks are back.
func (c Code) rejectsRequests() bool {
	return c.Severity() == Critical && !slices.Contains([]string{StripesUnreadable, GroupsUnreadable, Full}, c.Code) && c.Next != ""
}

// Counted reports for each disk of the map whether the status counts it. It leaves out a disk that an
// operator has drained and pulled, replaced or dismissed, and one whose host was removed.
func Counted(m *topology.Map, f Facts) []bool {
	t, all := newSeats(m), make([]bool, len(m.Disks))
	for i := range m.Disks {
		all[i] = t.counted(m, f, i)
	}
	return all
}

func (t *seats) counted(m *topology.Map, f Facts, i int) bool {
	d := &m.Disks[i]
	pulled := f.Disks[topology.DiskNum(i)].Absent && d.Drain && !d.AutoDrain && !t.needed(m, i)
	return !pulled && m.Host(d.Host) != nil
}

// NeedsOperator reports whether a health code is a problem, or a notice that lasts until somebody acts.
func (c Code) NeedsOperator() bool { return !c.Note || c.wantsAction() }

// NeedsOperator reports whether any health code does that is not muted.
func (st Status) NeedsOperator() bool {
	return slices.ContainsFunc(st.Codes, func(c Code) bool { return c.NeedsOperator() && !c.Muted })
}
