package state

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// A quorum that is older than the cluster map on the data disks.
//
// The leader of shard 0 keeps the mark of the last map that it wrote to the disks. If the quorum's
// map lacks that, it does not write it, and reports that. The quorum then moves no data and no
// replica, and has every piece kept, until `ashlar recover` gives it the map from the disks.
//
// A mark has the epoch of the last move and of the last revision. One such change of an older quorum
// would pass for all that it lacks. So it makes none, and a new leader first waits for the comparison.
// What it changes before that is done does not count in the mark (Map.Inherited).

// compareMax bounds that wait, because repair must not depend on shard 0.
const compareMax = time.Minute

// comparison is how far this machine's map has been compared with the one on the data disks.
type comparison struct {
	done  bool
	since time.Time // when the first host was heard
}

var errOutdated = errors.New("the placement quorum may have an older cluster map than the data disks: run `ashlar recover` first")

// awaitComparison begins the wait with the first heartbeat.
func (s *Machine) awaitComparison(now time.Time) {
	if s.compared.since.IsZero() {
		s.compared.since = now
	}
}

// awaitsRecovery reports whether the map is older than the one on the data disks, or may have gone
// back together with shard 0.
func (s *Machine) awaitsRecovery() bool {
	return s.older || !s.compared.done && s.journalNewer(s.ticked, 0)
}

// mayMoveData reports whether the machine may change placement groups by itself.
func (s *Machine) mayMoveData(now time.Time) bool {
	return !s.awaitsRecovery() && (s.compared.done || now.Sub(s.compared.since) >= compareMax)
}

// hearJournalMap records what the leader of shard 0 reports about the map on the data disks.
func (s *Machine) hearJournalMap(now time.Time, mem *heard, j health.Journal) {
	if s.written == nil {
		return
	}
	if j.MapEpoch > s.nextEpoch() && j.MapEpoch-s.written.Epoch < forgottenMax {
		s.skipEpochs(now, j.MapEpoch)
	}
	// No readable map may have this. Without it the quorum would stay outdated, and a recovery would overlook splits.
	if j.PartitionsMoved {
		set(s, func(m *topology.Map) *bool { return &m.PartitionsMoved }, true)
	}
	switch {
	case j.State != health.JournalMapNewer:
		// A session that has not read its head has compared nothing.
		if j.MapEpoch != 0 && mem.reported == s.written.Epoch && s.least <= s.written.Epoch {
			s.older, s.compared.done = false, true
			set(s, func(m *topology.Map) *topology.Counters { return &m.Inherited }, topology.Counters{})
		}
	case !s.older && mem.reported >= s.written.Epoch: // otherwise only the host's own map may be behind
		s.older = true
		s.keepUnreferenced(now, ashlar.ID(s.written.Cluster)) // the newer map may have said so
	}
}

// revise notes a change of what operators set, which no other counter of the map's mark shows.
func (s *Machine) revise() {
	switch was, is := s.written, s.next; {
	case was == nil:
		is.Revised = is.Epoch
	case is.Revised == 0: // not is.Epoch, which may follow a gap
		is.Revised = was.Epoch + 1
	case s.awaitsRecovery():
	case was.Settings != is.Settings || !sameClasses(was, is) || hasNewRevocation(was, is):
		is.Revised = is.Epoch
	}
}

// holdMark keeps the changes of the next map out of its mark, unless the comparison is done.
func (s *Machine) holdMark() {
	switch was, is := s.written, s.next; {
	case s.compared.done:
		is.Inherited = topology.Counters{}
	case was.Formed() && is.Inherited == (topology.Counters{}):
		before := was.Counters()
		before.Revised = cmp.Or(before.Revised, is.Revised)
		if before != is.Counters() {
			is.Inherited = before
		}
	}
}

// sameClasses leaves out the former erasure codes, which each data check corrects.
func sameClasses(a, b *topology.Map) bool {
	if a.TableCount() != b.TableCount() {
		return false
	}
	for t := range a.TableCount() {
		x, y := a.Table(t), b.Table(t)
		x.Former, y.Former = nil, nil
		if !reflect.DeepEqual(x, y) {
			return false
		}
	}
	return true
}

func hasNewRevocation(was, is *topology.Map) bool {
	return slices.ContainsFunc(is.Revoked, func(r topology.Revocation) bool { return !slices.Contains(was.Revoked, r) })
}

// skipEpochs leaves a gap after an epoch. A gateway that kept running follows no older map, and it
// may have seen later ones than the journal has.
func (s *Machine) skipEpochs(now time.Time, after ashlar.Epoch) {
	s.edit()
	s.least, s.urgent = max(s.least, restoredEpoch(now, after)), true
}

// catchUp takes what the quorum has forgotten from the journal's map. If a shard was rolled back, the
// quorum may have been too, although it lacks nothing else than epochs.
func (s *Machine) catchUp(now time.Time, saved *topology.Map) {
	if !s.Map().Formed() || !saved.Formed() {
		return
	}
	lacks, ahead, rolledBack := s.Map().LacksChangesOf(saved), saved.LacksChangesOf(s.Map()), false
	ahead = ahead || s.Map().Inherited != topology.Counters{}
	for shard := range s.shards {
		rolledBack = rolledBack || s.journalNewer(now, shard)
	}
	if !lacks && !rolledBack {
		return
	}
	s.skipEpochs(now, saved.Epoch)
	m := s.edit()
	m.PartitionsMoved, m.Stored = m.PartitionsMoved || saved.PartitionsMoved, m.Stored|saved.Stored
	m.HadGateway = m.HadGateway || saved.HadGateway
	m.Keys.Names = cmp.Or(m.Keys.Names, saved.Keys.Names)
	s.raiseGeneration(saved.Generation)
	for _, r := range saved.Revoked {
		s.Revoke(r.Until, r.Role, r.Name)
	}
	if lacks || s.journalNewer(now, 0) && !ahead {
		s.takeLayout(now, saved.Clone())
	}
}

// takeLayout keeps what the quorum knows of running hosts and replicas.
func (s *Machine) takeLayout(now time.Time, saved *topology.Map) {
	m := s.edit()
	s.takeSavedHosts(now, saved)
	s.takeSavedDisks(saved)
	if len(saved.Groups) >= len(m.Groups) && saved.TableCount() >= m.TableCount() { // a class may have objects
		saved.Settings.WideCells = saved.Settings.WideCells || m.Settings.WideCells // its migration runs once
		m.Settings, m.Tables, m.Groups = saved.Settings, saved.Tables, saved.Groups
	}
	s.takeSavedShards(saved)
	s.takeLostShard(saved)
	for i := range m.Groups {
		m.Groups[i].Moved = s.nextEpoch()
	}
	m.Revised = s.nextEpoch()
	m.Inherited = m.Counters() // these changes count
	s.keepUnreferenced(now, ashlar.ID(m.Cluster))
	s.recallDown(now)
	s.stirred, s.older = s.nextEpoch(), false
	s.needCheck()
}

// takeSavedHosts takes the hosts that the quorum lacks, and gives the disks and replicas of the other map
// this quorum's host ids: the hosts that it had forgotten may have registered in another order.
func (s *Machine) takeSavedHosts(now time.Time, saved *topology.Map) {
	m := s.edit()
	m.NextHost = max(m.NextHost, saved.NextHost)
	ids := map[ashlar.HostID]ashlar.HostID{}
	for _, h := range saved.Hosts {
		if own := s.hostNamed(h.Name); own != nil {
			ids[h.ID] = own.ID
			continue
		}
		if m.Host(h.ID) != nil {
			ids[h.ID] = m.NextHost
			h.ID = m.NextHost
			m.NextHost++
		}
		h.State, h.Since = max(h.State, topology.HostDown), now.Round(0)
		m.Hosts = append(m.Hosts, h)
		slices.SortFunc(m.Hosts, func(a, b topology.Host) int { return cmp.Compare(a.ID, b.ID) })
	}
	renumber := func(id *ashlar.HostID) { *id = cmp.Or(ids[*id], *id) }
	for i := range saved.Disks {
		renumber(&saved.Disks[i].Host)
	}
	for _, sh := range saved.Shards {
		for _, list := range [][]topology.Replica{sh.Replicas, sh.Leaving} {
			for i := range list {
				renumber(&list[i].Host)
			}
		}
	}
}

// takeSavedShards takes the shards that the quorum lacks, and the lists that have newer replicas: a host
// erases a replica whose id the map has given out, and that no list names.
func (s *Machine) takeSavedShards(saved *topology.Map) {
	m := s.edit()
	var taken []int
	for i, sh := range saved.Shards {
		switch {
		case i >= len(m.Shards):
			sh.Starting, sh.Moved = false, max(sh.Moved, 1) // it may have had rows since
			dropOverride(&sh, topology.Shard{})
			m.Shards, taken = append(m.Shards, sh), append(taken, i)
		case newestReplica(&sh) > newestReplica(&m.Shards[i]) || sh.Overridden > m.Shards[i].Overridden:
			sh.Starting, sh.Moved = false, s.nextEpoch()
			dropOverride(&sh, m.Shards[i])
			m.Shards[i], taken = sh, append(taken, i)
			delete(s.shards, ashlar.ShardID(i))
		}
	}
	s.skipReplicaIDs(saved.NextReplica)
	for _, i := range taken {
		s.replaceReused(i)
	}
}

// dropOverride removes from the shard of a saved map a command to continue that the quorum's own entry lacks. The
// replicas may have gone back to before that command. They would obey it again, and abandon all that was written since.
func dropOverride(saved *topology.Shard, own topology.Shard) {
	if saved.Overridden >= own.Overridden {
		saved.Overridden, saved.Blind, saved.Obeyed = own.Overridden, own.Blind, own.Obeyed
	}
}

// replaceReused replaces the replicas of a shard whose ids this quorum has given to another shard on the
// same host, which has erased them.
func (s *Machine) replaceReused(shard int) {
	m := s.edit()
	reused := func(r topology.Replica) bool {
		for i := range m.Shards {
			if i != shard && slices.Contains(m.Shards[i].All(), r) {
				return true
			}
		}
		return false
	}
	sh := &m.Shards[shard]
	sh.Leaving = slices.DeleteFunc(sh.Leaving, reused)
	for i, r := range sh.Replicas {
		if !reused(r) {
			continue
		}
		if sh.Joining == r.ID {
			sh.Joining = m.NextReplica
		}
		if sh.Survivor == r.ID {
			sh.Survivor = 0
		}
		sh.Replicas[i].ID = m.NextReplica
		m.NextReplica++
	}
}

func newestReplica(sh *topology.Shard) (id ashlar.ReplicaID) {
	for _, r := range sh.All() {
		id = max(id, r.ID)
	}
	return id
}

// replaceNamesakes counts a disk as replaced if its data has been rebuilt and another disk serves under its
// name. A quorum that had forgotten the disk could not do so when the new one was claimed. Until the data is
// rebuilt, the status asks for the disk: an older daemon.toml may merely lack it.
func (s *Machine) replaceNamesakes() {
	for i := range s.Map().Disks {
		m := s.Map()
		d := m.Disks[i]
		if d.State != topology.DiskOut || m.Host(d.Host) == nil {
			continue
		}
		succeeds := func(other topology.Disk) bool { return other.Name == d.Name && other.State == topology.DiskUp }
		successor := slices.IndexFunc(m.Disks, succeeds)
		if successor >= 0 && m.Live(topology.DiskNum(successor)) && !s.isHolder(i) {
			s.replaced(d.Name)
		}
	}
}

// takeSavedDisks takes the disks of another map, and gives its groups this quorum's numbers: the
// disks that the quorum had forgotten may have registered in another order.
func (s *Machine) takeSavedDisks(saved *topology.Map) {
	m := s.edit()
	for _, d := range saved.Disks {
		if i, known := s.numbers[d.ID]; known {
			d.Sequence, d.Doubt = max(d.Sequence, m.Disks[i].Sequence), max(d.Doubt, m.Disks[i].Doubt)
			if own := m.Disks[i]; own.State != topology.DiskUp && strings.HasSuffix(own.Name, replacedMark) { // perhaps since the snapshot was restored
				d.State, d.Name, d.Host = own.State, own.Name, m.NextHost
				m.NextHost++
			}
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
