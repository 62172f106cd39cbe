package health

import (
	"reflect"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

type replicaStates = map[ashlar.ReplicaID]ReplicaState

// withShard leaves one shard, whose replicas 1, 3 and 5 are on the hosts with those ids, one in each zone.
func withShard(t *testing.T) (*topology.Map, Facts) {
	m, f := healthy(t)
	m.Shards = []topology.Shard{{Replicas: []topology.Replica{{ID: 1, Host: 1}, {ID: 3, Host: 3}, {ID: 5, Host: 5}}, Moved: 1}}
	f.Replicas, f.Held = replicaStates{1: ReplicaLeads}, map[ashlar.ShardID]Journal{}
	return m, f
}

// moveReplica replaces replica 5 by replica 6, which does not vote yet.
func moveReplica(m *topology.Map, f *Facts) {
	sh := &m.Shards[0]
	sh.Leaving, sh.Replicas[2] = []topology.Replica{sh.Replicas[2]}, topology.Replica{ID: 6, Host: 6}
	f.Replicas[5], f.Replicas[6] = ReplicaVotes, ReplicaJoins
}

func TestTheStateOfAShard(t *testing.T) {
	states := func(s replicaStates) func(*topology.Map, *Facts) {
		return func(_ *topology.Map, f *Facts) { f.Replicas = s }
	}
	pair := func(s replicaStates) func(*topology.Map, *Facts) {
		return func(m *topology.Map, f *Facts) { m.Shards[0].Replicas, f.Replicas = m.Shards[0].Replicas[:2], s }
	}
	type result struct {
		state             string
		health            Verdict
		edge, unconfirmed int
		lost, rolledBack  bool
	}
	for name, c := range map[string]struct {
		edit func(*topology.Map, *Facts)
		want result
	}{
		"healthy":          {func(*topology.Map, *Facts) {}, result{state: "ok", health: Healthy}},
		"a move":           {moveReplica, result{state: "changing", health: Healthy}},
		"one lags":         {states(replicaStates{1: ReplicaLeads, 3: ReplicaLags}), result{state: "degraded", health: Degraded, edge: 1}},
		"and none leads":   {states(replicaStates{3: ReplicaLags}), result{state: "degraded", health: Degraded, edge: 1, unconfirmed: 1}},
		"too few":          {pair(replicaStates{1: ReplicaLeads}), result{state: "degraded", health: Degraded}},
		"two are lost":     {states(replicaStates{1: ReplicaLost, 3: ReplicaLost}), result{state: "unavailable", health: Unavailable, lost: true}},
		"lost and lagging": {states(replicaStates{1: ReplicaLost, 3: ReplicaLags}), result{state: "unavailable", health: Unavailable}},
		"one of two lost":  {pair(replicaStates{1: ReplicaLost}), result{state: "unavailable", health: Unavailable, lost: true}},
		"old copies":       {states(replicaStates{1: ReplicaOutdated, 3: ReplicaOutdated, 5: ReplicaLags}), result{state: "unavailable", health: Unavailable, rolledBack: true}},
		"one is current":   {states(replicaStates{1: ReplicaOutdated, 3: ReplicaOutdated}), result{state: "unavailable", health: Unavailable}},
		"one old copy":     {pair(replicaStates{1: ReplicaOutdated, 3: ReplicaLags}), result{state: "unavailable", health: Unavailable}},
		"a newer journal":  {holdShard(0, Journal{State: JournalNewer}), result{state: "unavailable", health: Unavailable, rolledBack: true}},
		"a leaving voter counts": {func(m *topology.Map, f *Facts) {
			moveReplica(m, f)
			f.Replicas[3] = ReplicaLags
		}, result{state: "degraded", health: Degraded, edge: 1}},
		"forgotten replicas": {func(_ *topology.Map, f *Facts) {
			f.Leaderless, f.ForgotOnlyReplicas = []ashlar.ShardID{0}, true
		}, result{state: "degraded", health: Unavailable}},
		"those of another shard": {func(m *topology.Map, f *Facts) {
			m.Shards[0].Replicas, m.Shards[0].Joining, f.ForgotOnlyReplicas = m.Shards[0].Replicas[:2], 3, true
		}, result{state: "changing", health: Degraded}},
	} {
		m, f := withShard(t)
		c.edit(m, &f)
		st := Judge(m, f)
		got := result{Shards(m, f)[0].State, st.Verdict, st.Worst.ShardsEdge, st.ShardsUnconfirmed, st.raises(ShardsLost), RolledBack(m, f, 0)}
		if got != c.want || ShardUnavailable(m, f, 0) != (c.want.health == Unavailable) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestTheListOfShards(t *testing.T) {
	m, f := withShard(t)
	moveReplica(m, &f)
	m.Shards = append(m.Shards, topology.Shard{Replicas: []topology.Replica{{ID: 2, Host: 2}}})
	down(m, 1)
	f.Replicas[2], f.ShardBytes = ReplicaLeads, []uint64{700}
	f.Held = map[ashlar.ShardID]Journal{1: {State: JournalComparing, Error: "no response"}}
	want := []Shard{
		{State: "changing", Leader: "b1", Bytes: 700, Replicas: []Replica{
			{1, "b1", "z1", "", ReplicaLeads}, {3, "b3", "z2", "", ReplicaVotes}, {6, "b6", "z3", "", ReplicaJoins}, {5, "b5", "z3", "", ReplicaLeaves},
		}},
		{Shard: 1, State: "unavailable", Comparing: "no response", Replicas: []Replica{{2, "b2", "z1", "", ReplicaDown}}},
	}
	if got := Shards(m, f); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	var text strings.Builder
	if err := RenderShards(&text, want); err != nil || text.String() != `SHARD  STATE        LEADER  REPLICAS
0      changing     b1      b1 (zone z1, id 1, leads), b3 (zone z2, id 3, votes), b6 (zone z3, id 6, joins), b5 (zone z3, id 5, leaves)
1      unavailable  –       b2 (zone z1, id 2, down)
` {
		t.Errorf("%v\n%s", err, &text)
	}
	f.Held[1], f.ForgotOnlyReplicas = Journal{State: JournalNewer, Error: "other"}, true
	if got := Shards(m, f)[1]; !got.JournalNewer || !got.ForgotOnlyReplicas || got.Comparing != "" {
		t.Errorf("%+v", got)
	}
}
