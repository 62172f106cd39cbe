package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// A shard that was rolled back.
//
// State directories that come back from an old copy lack rows, and the pieces of those objects
// would be freed as garbage. So the map keeps how far each shard's log was committed: whenever
// a host goes down or restarts, when the leader of the quorum stops, and every recordEvery.
// Replicas with less elect no leader until an operator accepts the loss. If the map went back
// too, a leader reports that the journal on the data disks is newer.
const recordEvery = time.Hour

// RecordCommitted writes into the map how far the shards were last reported to be.
func (s *Machine) RecordCommitted() {
	s.recorded = s.ticked
	for i := range s.Map().Shards {
		if index := s.shards[ashlar.ShardID(i)].Index; index > s.Map().Shards[i].Committed {
			s.edit().Shards[i].Committed = index
		}
	}
}

// outdated reports whether the replica's host says that it lacks committed entries and has no
// leader to get them from.
func (s *Machine) outdated(r topology.Replica) bool {
	mem := s.heard[r.Host]
	return mem != nil && s.hostIs(r.Host, topology.HostUp) && slices.Contains(mem.outdated, r.ID)
}

// AcceptRollback forgets how far a shard was, so that its replicas elect a leader with what they
// have. Errors: Invalid (no such shard), Denied (it was not rolled back).
func (s *Machine) AcceptRollback(now time.Time, shard ashlar.ShardID, run ashlar.ID) error {
	bad := func(kind ashlar.Kind, format string, args ...any) error {
		return ashlar.E("accept rollback", fmt.Sprintf("shard=%d", shard), kind, fmt.Errorf(format, args...))
	}
	m := s.Map()
	if int(shard) >= len(m.Shards) {
		return bad(ashlar.Invalid, "there are %d shards, numbered from 0", len(m.Shards))
	}
	var f health.Facts
	s.shardFacts(&f)
	switch held := f.Held[shard].State == health.JournalNewer || f.Held[shard].State == health.JournalComparing; {
	case !held && m.Shards[shard].Committed == 0:
		return nil
	case !held && !health.RolledBack(m, f, shard):
		return bad(ashlar.Denied, "it is not waiting for that: `ashlar status` names such shards with %s", health.ShardsRolledBack)
	}
	if s.journalNewer(now, shard) {
		s.skipEpochs(now, m.Epoch)
	}
	m = s.edit()
	m.Shards[shard].Committed, m.Generation = 0, nextGeneration(now, m.Generation)
	m.Shards[shard].Overridden = s.nextEpoch()
	delete(s.shards, shard)
	s.keepUnreferenced(now, run) // they may be the only copy of objects that were rewritten since
	// The rows of deleted objects are back, but their pieces may be freed.
	s.stirred = s.nextEpoch()
	s.needCheck()
	return nil
}

// journalNewer reports whether the shard's leader has found a newer journal on the data disks.
func (s *Machine) journalNewer(now time.Time, shard ashlar.ShardID) bool {
	return s.reported(now, int(shard)) && s.shards[shard].Journal.State == health.JournalNewer
}

// skipEpochs leaves a gap after an epoch. A gateway that kept running follows no older map, and it
// may have seen later ones than the journal has.
func (s *Machine) skipEpochs(now time.Time, after ashlar.Epoch) {
	s.edit()
	s.least, s.urgent = max(s.least, restoredEpoch(now, after)), true
}

// catchUp takes what the quorum may have forgotten from the journal's map, if a shard was rolled back.
// It takes the layout only if shard 0 was, whose leader writes that map.
func (s *Machine) catchUp(now time.Time, saved *topology.Map) {
	rolledBack := false
	for shard := range s.shards {
		rolledBack = rolledBack || s.journalNewer(now, shard)
	}
	if !rolledBack || !s.Map().Formed() || !saved.Formed() {
		return
	}
	s.skipEpochs(now, saved.Epoch)
	m := s.edit()
	m.PartitionsMoved = m.PartitionsMoved || saved.PartitionsMoved
	m.Generation = max(m.Generation, saved.Generation)
	for _, r := range saved.Revoked {
		s.Revoke(r.Until, r.Role, r.Name)
	}
	if s.journalNewer(now, 0) {
		s.takeLayout(now, saved.Clone())
	}
}

// takeLayout keeps what the quorum knows of running hosts and replicas.
func (s *Machine) takeLayout(now time.Time, saved *topology.Map) {
	m := s.edit()
	m.NextHost, m.NextReplica = max(m.NextHost, saved.NextHost), max(m.NextReplica, saved.NextReplica)
	for _, h := range saved.Hosts {
		if at, known := slices.BinarySearchFunc(m.Hosts, h.ID, func(h topology.Host, id ashlar.HostID) int { return cmp.Compare(h.ID, id) }); !known {
			h.State, h.Since = max(h.State, topology.HostDown), now.Round(0)
			m.Hosts = slices.Insert(m.Hosts, at, h)
		}
	}
	if s.takeSavedDisks(saved); saved.TableCount() >= m.TableCount() { // a class may have objects
		m.Settings, m.Tables, m.Groups = saved.Settings, saved.Tables, saved.Groups
	}
	for _, sh := range saved.Shards[min(len(m.Shards), len(saved.Shards)):] {
		sh.Starting, sh.Moved = false, max(sh.Moved, 1) // it may have had rows since
		m.Shards = append(m.Shards, sh)
	}
	for i := range m.Groups {
		m.Groups[i].Moved = s.nextEpoch()
	}
	s.recallDown(now)
	s.stirred = s.nextEpoch()
	s.needCheck()
}

// takeSavedDisks takes the disks of another map, and gives its groups this quorum's numbers: the
// disks that the quorum had forgotten may have registered in another order.
func (s *Machine) takeSavedDisks(saved *topology.Map) {
	m := s.edit()
	for _, d := range saved.Disks {
		if i, known := s.numbers[d.ID]; known {
			d.Sequence, d.Doubt = max(d.Sequence, m.Disks[i].Sequence), max(d.Doubt, m.Disks[i].Doubt)
			m.Disks[i] = d
		} else {
			s.numbers[d.ID], m.Disks = len(m.Disks), append(m.Disks, d)
		}
	}
	renumber := func(n *topology.DiskNum) { *n = topology.DiskNum(s.numbers[saved.Disks[*n].ID]) }
	for _, g := range saved.Groups {
		for i := range g.Disks {
			renumber(&g.Disks[i])
		}
		for i := range g.Fills {
			renumber(&g.Fills[i].From)
		}
	}
	for _, mem := range s.heard {
		mem.full = false // the saved states are out of date, and hosts report only changes
	}
}
