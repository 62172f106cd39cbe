package state

import (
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
	held := f.Held[shard].State == health.JournalNewer || f.Held[shard].State == health.JournalComparing
	switch {
	case shard == 0 && s.older: // the operator abandons the map on the disks
	case !held && m.Shards[shard].Committed == 0:
		return nil
	case !held && !health.RolledBack(m, f, shard):
		return bad(ashlar.Denied, "it is not waiting for that: `ashlar status` names such shards with %s", health.ShardsRolledBack)
	}
	// The quorum may have gone back with the shard. Hosts reject a gateway until it has the new generation.
	if held || s.older {
		s.skipEpochs(now, m.Epoch)
	}
	m = s.edit()
	m.Shards[shard].Committed, m.Shards[shard].Obeyed = 0, false
	s.raiseGeneration(nextGeneration(now, m.Generation))
	m.Shards[shard].Overridden, m.Shards[shard].Blind = s.nextEpoch(), f.Held[shard].State == health.JournalComparing
	delete(s.shards, shard)
	s.keepUnreferenced(now, run) // they may be the only copy of objects that were rewritten since
	// The rows of deleted objects are back, but their pieces may be freed.
	s.stirred = s.nextEpoch()
	s.needCheck()
	return nil
}

// hearObeyed records that a shard has carried out the last command to continue. Replicas that go back to before
// that command would otherwise obey it again, and abandon all that was written since.
func (s *Machine) hearObeyed(r ShardReport) {
	if sh := &s.Map().Shards[r.Shard]; sh.Overridden != 0 && !sh.Obeyed && r.Journal.Overridden >= sh.Overridden {
		s.edit().Shards[r.Shard].Obeyed, s.urgent = true, true
	}
}

// journalNewer reports whether the shard's leader has found a newer journal on the data disks.
func (s *Machine) journalNewer(now time.Time, shard ashlar.ShardID) bool {
	return s.reported(now, int(shard)) && s.shards[shard].Journal.State == health.JournalNewer
}
