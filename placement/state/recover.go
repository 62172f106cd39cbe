package state

import (
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Recovery of a shard that has lost its majority, and of a quorum that has lost its state.

// recoverable returns the shard if an operator may give it a new start.
func (s *Machine) recoverable(now time.Time, shard ashlar.ShardID) (*topology.Shard, error) {
	m := s.Map()
	switch {
	case !m.Formed():
		return nil, notRecovered(shard, ashlar.Denied, "the cluster is not formed")
	case int(shard) >= len(m.Shards):
		return nil, notRecovered(shard, ashlar.Invalid, "there are %d shards, numbered from 0", len(m.Shards))
	}
	sh := &m.Shards[shard]
	var f health.Facts
	s.shardFacts(&f)
	if sh.Import.IsZero() && (s.led(now, int(shard)) || !health.ShardUnavailable(m, f, shard)) {
		return nil, notRecovered(shard, ashlar.Denied, "shard %d has a leader or a majority of its replicas, and needs no recovery", shard)
	}
	return sh, nil
}

func notRecovered(shard ashlar.ShardID, kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("recover", fmt.Sprintf("shard=%d", shard), kind, fmt.Errorf(format, args...))
}

// keepUnreferenced keeps pieces without a row until an operator releases them.
func (s *Machine) keepUnreferenced(now time.Time, run ashlar.ID) {
	r := &s.edit().Restore
	*r = datedRestore(s.Map())
	if r.Backup.IsZero() || r.ForReplica() {
		r.Backup = run
	}
	r.Created, r.Adopted = topology.KeepAll, now.Round(0)
	s.drained = s.nextEpoch() // a drained disk counts as empty despite its orphans
}

// keepForReplica keeps the pieces from before a time, because a replaced replica may have their only rows. The
// host repeats its request until it is released. So the request can wait while the quorum may be outdated, and
// while a restore or a recovery keeps pieces: their release must not free these unnoticed.
func (s *Machine) keepForReplica(now, before time.Time) {
	r := s.Map().Restore
	otherKeep := !r.Created.IsZero() && !r.ForReplica()
	if !before.After(r.GrantedBefore()) || otherKeep || !s.Map().Formed() || !s.mayMoveData(now) {
		return
	}
	if before.Before(now) {
		before = now
	}
	id := topology.ReplicaKeepID(before)
	s.edit().Restore.Backup = id
	s.keepUnreferenced(before, id)
}

// nextGeneration follows the clock, because the map may have gone back in time with the shards.
func nextGeneration(now time.Time, last uint64) uint64 {
	return max(last+1, uint64(max(now.UnixMicro(), 0)))
}

// raiseGeneration makes the generation at least g.
func (s *Machine) raiseGeneration(g uint64) {
	m := s.edit()
	m.Restore = datedRestore(m)
	m.Generation = max(m.Generation, g)
}

// datedRestore returns the map's Restore with the results of RestoredAt recorded. After an older release those are
// derived from Created, Adopted and the generation, so they must be recorded before any of these changes.
func datedRestore(m *topology.Map) topology.Restore {
	r := m.Restore
	if !r.Run.IsZero() {
		r.At, r.Dated = m.RestoredAt()
	}
	return r
}

// boundRestore records the present as the latest possible time of a restore that has left no time at all, as those of
// versions 1 to 3 do. A recovery then needs no consent for the journals that are written from now on.
func (s *Machine) boundRestore(now time.Time) {
	if latest, exact := s.Map().RestoredAt(); !exact && latest.IsZero() {
		s.edit().Restore.At = now.Round(0)
	}
}

// restart replaces the entry of a shard. Rows may be missing from now on.
func (s *Machine) restart(now time.Time, shard ashlar.ShardID, run ashlar.ID, sh topology.Shard) {
	// If the shard could not compare its journal, the quorum may have gone back unnoticed. Hosts reject
	// a gateway until it has the new generation.
	var f health.Facts
	s.shardFacts(&f)
	if f.Held[shard].State == health.JournalComparing {
		s.skipEpochs(now, s.Map().Epoch)
	}
	m := s.edit()
	m.Shards[shard] = sh
	s.raiseGeneration(nextGeneration(now, m.Generation))
	s.keepUnreferenced(now, run)
	delete(s.shards, shard)
	s.stirred, s.urgent = s.nextEpoch(), true
	s.needCheck()
}

// ContinueShard makes one replica the only one of its shard. Errors: Invalid, Denied.
func (s *Machine) ContinueShard(now time.Time, shard ashlar.ShardID, run ashlar.ID, survivor ashlar.ReplicaID) error {
	if m := s.Map(); int(shard) < len(m.Shards) && m.Shards[shard].Survivor == survivor {
		return nil
	}
	sh, err := s.recoverable(now, shard)
	if err != nil {
		return err
	}
	all := sh.All()
	at := slices.IndexFunc(all, func(r topology.Replica) bool { return r.ID == survivor })
	if at < 0 || !s.hostIs(all[at].Host, topology.HostUp) || s.lost(all[at]) || !sh.Import.IsZero() {
		return notRecovered(shard, ashlar.Denied, "replica %d is not running with the shard's rows", survivor)
	}
	if s.leadsForgotten() || s.hearsForgotten() {
		if err := s.othersKeepMajority(shard); err != nil {
			return err
		}
		s.skipEpochs(now, s.Map().Epoch) // the survivor follows no list that is older than its own
	}
	s.skipReplicaIDs(s.Map().NextReplica + replicaIDGap) // hosts may have forgotten replicas with the next ids, also offline ones
	s.restart(now, shard, run, topology.Shard{Replicas: []topology.Replica{all[at]}, Moved: s.nextEpoch(), Survivor: survivor, Overridden: s.nextEpoch()})
	return nil
}

// ContinueUnlisted is ContinueShard for a replica that the shard's list does not name, because the
// quorum has forgotten a move. Only the caller knows that its host has it. Errors: Invalid, Denied.
func (s *Machine) ContinueUnlisted(now time.Time, shard ashlar.ShardID, run ashlar.ID, survivor topology.Replica) error {
	if m := s.Map(); int(shard) < len(m.Shards) && m.Shards[shard].Survivor == survivor.ID {
		return nil
	}
	if _, err := s.recoverable(now, shard); err != nil {
		return err
	}
	if !s.hostIs(survivor.Host, topology.HostUp) {
		return notRecovered(shard, ashlar.Denied, "the host of replica %d is offline: start it, and run the command again", survivor.ID)
	}
	if survivor.ID >= s.Map().NextReplica {
		if err := s.othersKeepMajority(shard); err != nil {
			return err
		}
		s.skipReplicaIDs(survivor.ID + replicaIDGap)
	}
	s.skipEpochs(now, s.Map().Epoch) // the replica follows no list that is older than its own
	s.restart(now, shard, run, topology.Shard{Replicas: []topology.Replica{survivor}, Moved: s.nextEpoch(), Survivor: survivor.ID, Overridden: s.nextEpoch()})
	return nil
}

// AbandonNothing follows ContinueShard or ContinueUnlisted if the recovery has seen nothing that the
// survivor lacks. A newer replica or journal that appears later then stops the shard again.
func (s *Machine) AbandonNothing(shard ashlar.ShardID) {
	if sh := s.Map().Shards[shard]; sh.Survivor != 0 && !sh.Blind {
		s.edit().Shards[shard].Blind = true
	}
}

// othersKeepMajority fails if the recovery of a shard may not skip the ids of forgotten replicas.
func (s *Machine) othersKeepMajority(shard ashlar.ShardID) error {
	for other := range ashlar.ShardID(len(s.Map().Shards)) {
		if other != shard && s.needsForgotten(other) && !s.lostForgotten(other) {
			return notRecovered(shard, ashlar.Denied, "shard %d depends on replicas that the cluster map lacks, and this recovery would erase them: "+
				"recover everything from the data disks, see docs/tasks/recovery.md", other)
		}
	}
	return nil
}

// ImportShard gives a shard empty replicas, which serve only the import of run until Imported.
// Errors: Invalid, Denied.
func (s *Machine) ImportShard(now time.Time, shard ashlar.ShardID, run ashlar.ID) error {
	if m := s.Map(); int(shard) < len(m.Shards) && m.Shards[shard].Import == run {
		return nil
	}
	if _, err := s.recoverable(now, shard); err != nil {
		return err
	}
	if err := s.othersKeepMajority(shard); err != nil {
		return err
	}
	hosts := slices.DeleteFunc(slices.Clone(s.Map().Hosts), func(h topology.Host) bool { return h.State != topology.HostUp })
	rows, err := layout.Replicas(hosts, len(s.Map().Shards), max(1, min(len(hosts), topology.ShardReplicas)))
	if err != nil {
		return err
	}
	sh, m := topology.Shard{Starting: true, Import: run}, s.edit()
	s.skipReplicaIDs(m.NextReplica + replicaIDGap) // hosts may have forgotten replicas with the next ids, also offline ones
	for _, host := range rows[shard] {
		sh.Replicas = append(sh.Replicas, topology.Replica{ID: m.NextReplica, Host: host})
		m.NextReplica++
	}
	s.restart(now, shard, run, sh)
	return nil
}

// Imported lets a shard serve. It is Denied if another import has taken over.
func (s *Machine) Imported(shard ashlar.ShardID, run ashlar.ID) error {
	switch m := s.Map(); {
	case int(shard) >= len(m.Shards):
		return notRecovered(shard, ashlar.Invalid, "there are %d shards, numbered from 0", len(m.Shards))
	case m.Shards[shard].Import == run:
		s.edit().Shards[shard].Import, s.urgent = ashlar.ID{}, true
	case !m.Shards[shard].Import.IsZero():
		return notRecovered(shard, ashlar.Denied, "another recovery of shard %d has begun", shard)
	}
	return nil
}

// superseded reports whether a report is from a leader that a recovery, or a new start, has dropped.
func (s *Machine) superseded(r ShardReport) bool {
	m := s.Map()
	sh := &m.Shards[r.Shard]
	recovered := m.Restore.Created.Equal(topology.KeepAll) || sh.Survivor != 0 || !sh.Import.IsZero() || sh.Starting
	return recovered && r.Leader < m.NextReplica && !slices.ContainsFunc(sh.All(), func(v topology.Replica) bool { return v.ID == r.Leader })
}

// stranded reports whether a running host of another cluster calls a quorum that has none. The
// host must keep running: it may have the last copy of the map.
func (s *Machine) stranded(hb Heartbeat) bool {
	return hb.Host != 0 && hb.Cluster != (ashlar.ClusterID{}) && hb.Cluster != s.Map().Cluster && len(s.Map().Hosts) == 0
}

// Adopt makes an empty quorum continue with the map of a cluster whose shards are intact. The
// map may be outdated, as in recall.go. A quorum with other hosts is Denied. See also catchUp.
func (s *Machine) Adopt(now time.Time, m *topology.Map) error {
	switch have := s.Map(); {
	case have.Cluster == m.Cluster:
		if have.Formed() && m.Formed() && have.Restore.Run != m.Restore.Run && have.LacksChangesOf(m) {
			s.edit().Restore = datedRestore(m) // a backup was restored since, and its run names the hosts' metadata stores
		}
		s.catchUp(now, m)
		if s.forgotOnlyReplicas() {
			s.listForgotten(now, m)
		}
		return nil
	case len(have.Hosts) > 0 || have.Restore.Importing:
		return ashlar.E("recover", "", ashlar.Denied, fmt.Errorf("the quorum is not empty: it has %d hosts of another cluster", len(have.Hosts)))
	case !m.Formed():
		return ashlar.E("recover", "", ashlar.Invalid, fmt.Errorf("the map is not that of a formed cluster"))
	}
	s.next, s.least, s.urgent, s.listening = m.Clone(), m.Epoch+1, true, now
	for i := range s.next.Shards {
		dropOverride(&s.next.Shards[i], topology.Shard{})
	}
	s.stirred, s.compared, s.pauses = s.nextEpoch(), comparison{}, 0
	s.recallDown(now)
	s.numbers = make(map[ashlar.DiskID]int, len(m.Disks))
	for i, d := range m.Disks {
		s.numbers[d.ID] = i
	}
	return nil
}
