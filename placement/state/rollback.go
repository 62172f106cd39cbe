package state

import (
	"cmp"
	"errors"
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

// catchUp takes the layout and revocations of the journal's map if the quorum was rolled back together
// with shard 0, whose leader writes that map. What the quorum knows of running hosts and replicas stays.
func (s *Machine) catchUp(now time.Time, saved *topology.Map) error {
	have := s.Map()
	if !have.Formed() || !saved.Formed() || !s.reported(now, 0) || s.shards[0].Journal.State != health.JournalNewer {
		return nil
	}
	for i := range min(len(have.Disks), len(saved.Disks)) {
		if have.Disks[i].ID != saved.Disks[i].ID {
			return ashlar.E("recover", "", ashlar.Denied, errors.New("the quorum numbers the disks differently from the cluster map on them: "+
				"stop all services, delete only `etcd` in each placement member's directory, start the members, and run `ashlar recover` again"))
		}
	}
	saved = saved.Clone()
	s.least = max(s.least, saved.Epoch+1)
	m := s.edit()
	m.Settings, m.Tables, m.Groups = saved.Settings, saved.Tables, saved.Groups
	m.PartitionsMoved = m.PartitionsMoved || saved.PartitionsMoved
	m.Generation = max(m.Generation, saved.Generation)
	m.NextHost, m.NextReplica = max(m.NextHost, saved.NextHost), max(m.NextReplica, saved.NextReplica)
	for _, r := range saved.Revoked {
		s.Revoke(r.Until, r.Role, r.Name)
	}
	for _, h := range saved.Hosts {
		if at, known := slices.BinarySearchFunc(m.Hosts, h.ID, func(h topology.Host, id ashlar.HostID) int { return cmp.Compare(h.ID, id) }); !known {
			h.State, h.Since = max(h.State, topology.HostDown), now.Round(0)
			m.Hosts = slices.Insert(m.Hosts, at, h)
		}
	}
	m.Disks = append(saved.Disks, m.Disks[min(len(saved.Disks), len(m.Disks)):]...)
	for i, d := range m.Disks {
		s.numbers[d.ID] = i
	}
	for _, sh := range saved.Shards[min(len(m.Shards), len(saved.Shards)):] {
		sh.Starting, sh.Moved = false, max(sh.Moved, 1) // it may have had rows since
		m.Shards = append(m.Shards, sh)
	}
	for i := range m.Groups {
		m.Groups[i].Moved = s.nextEpoch()
	}
	s.recallDown(now)
	s.stirred, s.urgent = s.nextEpoch(), true
	s.needCheck()
	return nil
}
