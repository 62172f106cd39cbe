package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// newGrowingRig has one healthy shard, and hosts of this release in three zones.
func newGrowingRig(t *testing.T, hosts int) *shardRig {
	r := newShardRig(t, 3)
	for i := 3; i < hosts; i++ {
		r.join(fmt.Sprint("h", i+1))
		r.hosts[i].Zone = string(rune('a' + i%3))
	}
	for i := range r.hosts {
		r.hosts[i].Check, r.hosts[i].Service.Level = &health.Check{}, topology.Level6
	}
	r.run(time.Second)
	return r
}

func (r *shardRig) wantShards(n int) {
	r.t.Helper()
	if got := len(r.s.Map().Shards); got != n {
		r.t.Fatalf("%d shards, want %d", got, n)
	}
}

func TestAddShards(t *testing.T) {
	r := newGrowingRig(t, 9)
	r.settle()
	for range 2 {
		if err := r.s.AddShards(6); err != nil {
			t.Fatal(err)
		}
	}
	r.wantShards(6)
	m, ids := r.s.Map(), map[ashlar.ReplicaID]bool{}
	for i, sh := range m.Shards[1:] {
		zones := map[string]bool{}
		for _, v := range sh.Replicas {
			zones[m.Host(v.Host).Zone], ids[v.ID] = true, true
		}
		if !sh.Starting || len(zones) != 3 {
			t.Errorf("shard %d: %+v", i+1, sh)
		}
	}
	if len(ids) != 15 || m.StartedShards() != 1 {
		t.Errorf("%d replica ids, %d shards started", len(ids), m.StartedShards())
	}
	for _, total := range []int{5, topology.ShardsMax + 1} {
		if err := r.s.AddShards(total); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("to %d: %v", total, err)
		}
	}
}

func TestNoShardIsAddedInDoubt(t *testing.T) {
	for name, doubt := range map[string]func(*shardRig){
		"offline host":    func(r *shardRig) { r.hosts = r.hosts[:3] },
		"forgotten shard": func(r *shardRig) { r.hosts[3].ShardsHeld = 2 },
	} {
		r := newGrowingRig(t, 4)
		r.settle()
		doubt(r)
		r.run(5 * time.Second)
		r.report.Bytes = 10 * shardBytesMean
		r.run(time.Second)
		if err := r.s.AddShards(2); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("%s: %v", name, err)
		}
		r.wantShards(1)
	}
}

// The hosts may have gone back with the quorum. An added shard would then take the number of a forgotten one.
func TestNoShardIsAddedBeforeShardZeroHasComparedItsJournal(t *testing.T) {
	for _, state := range []health.JournalState{health.JournalComparing, health.JournalNewer, health.JournalMapNewer} {
		r := newGrowingRig(t, 4)
		r.settle()
		serving := r.report.Journal.State
		r.s.compared, r.report.Journal.State = comparison{}, state
		r.run(2 * compareMax)
		r.s.older = false // as while the reporting host lacks the newest map
		if err := r.s.AddShards(2); !ashlar.Is(err, ashlar.Denied) {
			t.Errorf("journal %v: %v", state, err)
		}
		r.wantShards(1)
		r.report.Journal.State = serving
		r.run(2 * time.Second)
		if err := r.s.AddShards(2); err != nil {
			t.Errorf("after journal %v: %v", state, err)
		}
	}
}

func TestShardsFollowRowsAndHosts(t *testing.T) {
	r := newGrowingRig(t, hostsSpread)
	r.settle()
	r.wantShards(1)
	r.report.Bytes = 3 * shardBytesMean
	r.run(time.Second)
	r.wantShards(4)

	r = newGrowingRig(t, 60)
	r.settle()
	r.wantShards(20)
	if load := r.s.load(); len(load) < 57 { // the first shard has three hosts of one zone
		t.Errorf("%d of 60 hosts have a replica", len(load))
	}
}

func TestAddedShardStartsWithoutAHostThatIsOut(t *testing.T) {
	r := newGrowingRig(t, 6)
	r.settle()
	if err := r.s.AddShards(2); err != nil {
		t.Fatal(err)
	}
	before := slices.Clone(r.s.Map().Shards[1].Replicas)
	gone := before[slices.IndexFunc(before, func(v topology.Replica) bool { return v.Host > 3 })].Host
	r.hosts = slices.Delete(r.hosts, int(gone)-1, int(gone))
	r.run(2 * time.Minute)
	// A leader of the first replicas must not make the shard count as started.
	r.hosts[1].Shards = []ShardReport{{Shard: 1, Leader: before[0].ID, Started: true}}
	r.run(time.Second)
	if sh := r.s.Map().Shards[1]; !sh.Starting || len(sh.Replicas) != 3 || slices.ContainsFunc(sh.Replicas, func(v topology.Replica) bool {
		return v.Host == gone || slices.Contains(before, v)
	}) {
		t.Errorf("%+v, was %+v", sh, before)
	}
}

// The last hosts have damaged stores, and so lose each replica of the added shard.
func TestAddedShardStartsWithoutHostsThatLoseItsReplicas(t *testing.T) {
	for damaged := 1; damaged <= 2; damaged++ {
		r := newGrowingRig(t, 3)
		r.settle()
		if err := r.s.AddShards(2); err != nil {
			t.Fatal(err)
		}
		healthy, first := ashlar.HostID(3-damaged), r.s.Map().NextReplica
		for range 60 {
			for _, v := range r.s.Map().Shards[1].Replicas {
				if v.Host > healthy {
					r.hosts[v.Host-1].Lost = []ashlar.ReplicaID{v.ID}
				}
			}
			r.run(time.Second)
		}
		m := r.s.Map()
		if sh := m.Shards[1]; len(sh.Replicas) != int(healthy) || m.NextReplica != first+ashlar.ReplicaID(healthy) {
			t.Errorf("with %d damaged hosts, the shard is %+v after %d new replicas", damaged, sh, m.NextReplica-first)
		}
	}
}
