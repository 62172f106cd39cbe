package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// addSilentShard adds a shard whose leader never reports.
func (r *shardRig) addSilentShard() {
	m := r.s.edit()
	m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: m.NextReplica, Host: 1}}, Moved: 1})
	m.NextReplica++
}

func TestNoShardGetsTheIDOfAForgottenReplicaThatMayBeNeeded(t *testing.T) {
	for _, needed := range []bool{false, true} {
		r := newShardRig(t, 3)
		r.settle()
		if needed {
			r.addSilentShard()
		}
		forgotten := r.s.Map().NextReplica
		r.join("h4")
		r.hosts[3].Leaderless = []ashlar.ReplicaID{forgotten}
		r.run(time.Second)
		r.hosts[2].Lost = []ashlar.ReplicaID{r.replicaOn(3)}
		r.run(2 * leaderlessAfter)
		if (r.s.Map().NextReplica == forgotten) != needed {
			t.Errorf("needed %t: replica %d exists, and the shards are %+v", needed, forgotten, r.s.Map().Shards)
		}
	}
}

func TestRecoveryReplacesAReplicaWhoseIDAnotherShardHas(t *testing.T) {
	for _, host := range []ashlar.HostID{1, 2} {
		r := newShardRig(t, 2)
		r.settle()
		r.addSilentShard()
		r.run(time.Second)
		saved := r.s.Current().Clone()
		own := topology.Replica{ID: saved.NextReplica, Host: 1}
		saved.Shards[1].Replicas[0] = topology.Replica{ID: own.ID, Host: host}
		saved.NextReplica++
		saved.Generation++
		m := r.s.edit()
		m.Shards[0].Replicas[0] = own
		m.NextReplica++
		if err := r.s.Adopt(r.now, saved); err != nil {
			t.Fatal(err)
		}
		if got := r.s.Map().Shards[1].Replicas[0]; got.Host != host || (got.ID == own.ID) != (host != own.Host) {
			t.Errorf("host %d: the shards are %+v", host, r.s.Map().Shards)
		}
	}
}
