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

// Shards are only ever appended, and begin empty. New buckets use them at once, and gateways move
// partitions there.
const (
	// shardBytesMean is the mean size above which shards are added. Gateways keep each below
	// one and a half times the mean.
	shardBytesMean = 2_000_000_000
	// hostsSpread is the number of hosts above which each gets a replica. Smaller clusters keep
	// the number of shards that they were formed with.
	hostsSpread = 48
)

// AddShards gives the cluster a total number of shards. Asking again changes nothing. Errors:
// Invalid, Denied.
func (s *Machine) AddShards(total int) error {
	bad := func(kind ashlar.Kind, format string, args ...any) error {
		return ashlar.E("placement: add shards", "", kind, fmt.Errorf(format, args...))
	}
	switch m := s.Map(); {
	case !m.Formed():
		return bad(ashlar.Denied, "the cluster is not formed")
	case total == len(m.Shards):
		return nil
	case total < len(m.Shards) || total > topology.ShardsMax:
		return bad(ashlar.Invalid, "there are %d shards, and none can be removed: want %[1]d to %d", len(m.Shards), topology.ShardsMax)
	}
	if why := s.cannotAddShards(); why != "" {
		return bad(ashlar.Denied, "%s", why)
	}
	s.appendShards(total)
	return nil
}

// cannotAddShards returns why no shard can start now, or nothing. A host that was not heard may
// have a shard that the quorum has forgotten, which must not start again empty.
func (s *Machine) cannotAddShards() string {
	for _, h := range s.Map().Hosts {
		switch mem := s.heard[h.ID]; {
		case h.State == topology.HostOut:
		case h.State != topology.HostUp || mem == nil:
			return fmt.Sprintf("host %s is offline: wait until it is back or marked out", h.Name)
		}
	}
	if !slices.ContainsFunc(s.Map().Hosts, func(h topology.Host) bool { return h.State == topology.HostUp }) {
		return "no host is up"
	}
	if s.withholdsReplicaIDs() {
		return "the quorum was restored from a copy that is older than some metadata replicas: empty it, and run `ashlar recover quorum`"
	}
	// If the hosts have gone back with the quorum, only the data disks show a forgotten shard.
	if s.awaitsRecovery() {
		return errOutdated.Error()
	}
	inDoubt := !s.led(s.ticked, 0) || s.shards[0].Journal.State == health.JournalMapNewer
	if !s.compared.done && inDoubt {
		return "the cluster map has not been compared with the data disks yet: wait until metadata shard 0 serves, see `ashlar status`"
	}
	return ""
}

func (s *Machine) appendShards(total int) {
	load, firsts := s.load(), s.firsts()
	for m := s.edit(); len(m.Shards) < total; {
		m.Shards = append(m.Shards, s.newShard(load, firsts, nil))
	}
}

// newShard puts replicas on the hosts that spread it best and have the fewest, and counts them.
// A host that is up must remain beside those to avoid.
func (s *Machine) newShard(load, firsts map[ashlar.HostID]int, avoid []ashlar.HostID) topology.Shard {
	m, sh := s.edit(), topology.Shard{Starting: true}
	for at := range topology.ShardReplicas {
		var best *topology.Host
		for k := range m.Hosts {
			h := &m.Hosts[k]
			if h.State == topology.HostUp && !holds(&sh, h.ID) && !slices.Contains(avoid, h.ID) &&
				(best == nil || cmp.Or(s.crowd(&sh, at, h).compare(s.crowd(&sh, at, best)), load[h.ID]-load[best.ID]) < 0) {
				best = h
			}
		}
		if best == nil {
			break
		}
		sh.Replicas = append(sh.Replicas, topology.Replica{ID: m.NextReplica, Host: best.ID})
		m.NextReplica++
		load[best.ID]++
	}
	slices.SortStableFunc(sh.Replicas, func(a, b topology.Replica) int { return firsts[a.Host] - firsts[b.Host] })
	firsts[sh.Replicas[0].Host]++
	s.laid, s.urgent = s.ticked, true
	return sh
}

// growShards adds the shards that the hosts and the rows call for, while all shards are healthy.
func (s *Machine) growShards(now time.Time) {
	m := s.Map()
	if !m.Formed() {
		return
	}
	s.restartShards(now)
	hosts, bytes := 0, uint64(0)
	for _, h := range m.Hosts {
		hosts += one(h.State == topology.HostUp)
	}
	for i := range m.Shards {
		bytes += s.shards[ashlar.ShardID(i)].Bytes
	}
	want := len(m.Shards)
	if bytes > uint64(want)*shardBytesMean {
		want = max(want+(want+3)/4, int(bytes/shardBytesMean)+1)
	}
	if hosts > hostsSpread {
		want = max(want, (hosts+topology.ShardReplicas-1)/topology.ShardReplicas)
	}
	if want = min(want, topology.ShardsMax); want <= len(m.Shards) || s.cannotAddShards() != "" {
		return
	}
	for i := range m.Shards {
		if !s.led(now, i) || m.Shards[i].Starting {
			return
		}
	}
	s.appendShards(want)
}

// restartShards gives other replicas to an added shard that cannot start because one of its hosts
// is marked out, or has lost its replica. It has accepted no write.
func (s *Machine) restartShards(now time.Time) {
	if m := s.Map(); m.Shards[0].Starting || now.Sub(s.listening) < leaderlessAfter {
		return
	}
	for i := range s.Map().Shards {
		sh := &s.Map().Shards[i]
		_, reported := s.shards[ashlar.ShardID(i)]
		if sh.Starting && !sh.Existed() && !reported && sh.Import.IsZero() && slices.ContainsFunc(sh.Replicas, s.gone) && s.cannotAddShards() == "" {
			next := s.newShard(s.load(), s.firsts(), s.hostsThatLose())
			s.edit().Shards[i] = next
		}
	}
}

// hostsThatLose returns the hosts that report a lost replica, unless all do that are up. One with a damaged
// store would lose each new replica too, and the shard would be given others for ever.
func (s *Machine) hostsThatLose() (losing []ashlar.HostID) {
	up := 0
	for _, h := range s.Map().Hosts {
		if h.State != topology.HostUp {
			continue
		}
		up++
		if mem := s.heard[h.ID]; mem != nil && len(mem.lost) > 0 {
			losing = append(losing, h.ID)
		}
	}
	if len(losing) == up {
		return nil
	}
	return losing
}
