package state

import (
	"fmt"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// The gaps lie between what a backup knows as given out and what is given out
// after it was restored: what was given out in between is not known, and a party
// that still holds it must not be taken for a newer one, nor for another.
const (
	epochGap     = 1 << 32
	replicaIDGap = 1 << 32
	hostIDGap    = 1 << 16
)

// Restore takes the map of a backup over, if there is no cluster yet: no host
// and no table. Hosts keep their ids, disks their numbers, groups their disks; the
// shards get new replicas once the hosts are here, and the cluster is not formed
// until Restored is told that the rows are back. The name of the run is kept from
// the first call; repeating it only adds the revocations and the names key of m. A cluster
// that has something is Denied. Created is as of when the backup is.
func (s *Machine) Restore(now, created time.Time, backup, run ashlar.ID, m *topology.Map) error {
	have := s.Map()
	if have.Restore.Importing && have.Restore.Backup == backup {
		for _, r := range m.Revoked {
			if i := s.revocation(r.Role, r.Name); i < 0 || r.Until.After(s.Map().Revoked[i].Until) {
				s.Revoke(r.Until, r.Role, r.Name)
			}
		}
		if m.HidesNames() && have.Keys.Names == "" { // the first checkpoints have all names
			s.edit().Keys.Names = m.Keys.Names
			s.RecordFormats(topology.StoresHiddenNames)
		}
		return nil
	}
	bad := func(kind ashlar.Kind, format string, args ...any) error {
		return ashlar.E("placement: restore", backup.String(), kind, fmt.Errorf(format, args...))
	}
	switch {
	case len(have.Hosts) > 0 || have.Laid() || have.Restore.Importing:
		return bad(ashlar.Denied, "the cluster is not empty (%d hosts): a backup is restored into a new quorum, before any daemon has joined", len(have.Hosts))
	case !m.Laid() || backup.IsZero() || run.IsZero() || created.IsZero():
		return bad(ashlar.Invalid, "the backup holds no formed cluster")
	}
	if topology.KeepsAll(m.Restore.Created) && !created.Equal(topology.KeepAll) {
		created = topology.KeepAllOfBackup
	}
	next := m.Clone()
	next.Restore = topology.Restore{
		Backup: backup, Run: run, Shards: uint32(len(m.Shards)), Importing: true, Created: created.Round(0), Adopted: now.Round(0),
		Unfinished: m.Restore.Unfinished, At: now.Round(0), Dated: true,
	}
	if created.Equal(topology.KeepAll) { // a recovery from the data disks abandons no journal
		next.Restore.At, next.Restore.Dated = m.RestoredAt()
	}
	next.Shards, next.Generation = nil, nextGeneration(now, m.Generation)
	next.NextReplica += replicaIDGap
	next.NextHost += hostIDGap
	for i := range next.Hosts {
		h := &next.Hosts[i]
		h.State, h.Since, h.Boot = topology.HostDown, now.Round(0), ashlar.BootID{}
	}
	epoch := restoredEpoch(now, m.Epoch)
	for i := range next.Groups {
		next.Groups[i].Moved = epoch // whoever has a map of before asks for a new one
	}
	s.next = next
	s.recallDown(now)
	s.least = epoch // maps go on from there
	s.numbers = make(map[ashlar.DiskID]int, len(next.Disks))
	for i, d := range next.Disks {
		s.numbers[d.ID] = i
	}
	return nil
}

// epochsPerSecond is more than a cluster uses.
const epochsPerSecond = 64

// restoredEpoch follows the clock, because the same or a newer backup may have been restored
// before: a gateway that kept running has an epoch from then.
func restoredEpoch(now time.Time, saved ashlar.Epoch) ashlar.Epoch {
	if epoch := ashlar.Epoch(max(now.Unix(), 0)) * epochsPerSecond; epoch > max(saved, epochGap) {
		return epoch
	}
	return saved + epochGap
}

// Restored says that all rows of the backup are back. Repeating it is no error.
func (s *Machine) Restored(backup ashlar.ID) error {
	m := s.Map()
	if m.Restore.Backup != backup || !m.Laid() {
		return ashlar.E("placement: restore", backup.String(), ashlar.Denied, fmt.Errorf("this backup is not being restored here"))
	}
	if m.Restore.Importing {
		s.edit().Restore.Importing = false
	}
	return nil
}

// Release says that what was written after the backup, and has no row in it, may
// be freed. Repeating it is no error.
func (s *Machine) Release(backup ashlar.ID) error {
	m := s.Map()
	if m.Restore.Backup != backup || backup.IsZero() || !m.Formed() {
		return ashlar.E("placement: release", backup.String(), ashlar.Denied, fmt.Errorf("the cluster was not restored from this backup"))
	}
	if u := m.Restore.Unfinished; !u.ID.IsZero() {
		return ashlar.E("placement: release", backup.String(), ashlar.Denied, fmt.Errorf("a recovery is unfinished, and may still need those pieces: %s", health.FinishRecovery(u)))
	}
	if !m.Restore.Created.IsZero() {
		r := &s.edit().Restore
		*r = datedRestore(m)
		r.Created, r.Adopted = time.Time{}, time.Time{}
	}
	return nil
}

// MarkUnfinished records a recovery that has work left. It is Denied while another one with rows is recorded.
func (s *Machine) MarkUnfinished(u topology.Unfinished) error {
	switch have := s.Map().Restore.Unfinished; {
	case have == u:
	case !have.ID.IsZero() && have.ID != u.ID && !have.NoRows:
		return ashlar.E("recover", "", ashlar.Denied, fmt.Errorf("another recovery is unfinished: %s", health.FinishRecovery(have)))
	default:
		s.edit().Restore.Unfinished, s.urgent = u, true
	}
	return nil
}

// ClearUnfinished removes the record of that recovery, and of no other.
func (s *Machine) ClearUnfinished(id ashlar.ID) {
	if s.Map().Restore.Unfinished.ID == id {
		s.edit().Restore.Unfinished, s.urgent = topology.Unfinished{}, true
	}
}

// layRestored gives the shards of a backup replicas when the expected hosts are
// here. It reports whether a restore is under way.
func (s *Machine) layRestored() bool {
	m := s.Map()
	switch {
	case !m.Restore.Importing:
		return false
	case m.Laid():
		s.forming = "a backup is being restored"
		return true
	}
	up := 0
	for _, h := range m.Hosts {
		if h.State == topology.HostUp {
			up++
		}
	}
	s.forming = fmt.Sprintf("a backup is being restored: %d of %d hosts are here", up, s.cfg.ExpectHosts)
	if up < s.cfg.ExpectHosts {
		return true
	}
	if err := s.layShards(int(m.Restore.Shards)); err != nil {
		s.forming = Reason(err)
	}
	return true
}
