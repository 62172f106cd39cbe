package placement

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// commanded is a leader without a store, whose machine obeys each command at once. Its only shard has lost
// the hosts of two replicas.
type commanded struct {
	*service
	sched *scheduler
	text  string // of the last command
}

func newCommanded(t *testing.T) *commanded {
	m := &topology.Map{
		Epoch: 1, NextReplica: 4, Groups: make([]topology.Group, 1),
		Hosts:  []topology.Host{{ID: 1}, {ID: 2, State: topology.HostDown}, {ID: 3, State: topology.HostDown}},
		Shards: []topology.Shard{{Replicas: []topology.Replica{{ID: 1, Host: 1}, {ID: 2, Host: 2}, {ID: 3, Host: 3}}}},
	}
	member := &Member{}
	c := &commanded{service: &service{m: member}, sched: &scheduler{m: member, machine: state.New(state.Config{}, m, time.Now()), orders: make(chan *order)}}
	member.sched.Store(c.sched)
	go func() {
		for o := range c.sched.orders {
			o.err, c.text = o.do(c.sched.machine), o.event.Text
			close(o.done)
		}
	}()
	t.Cleanup(func() { close(c.sched.orders) })
	return c
}

func TestEachRequestRecoversAShardInItsWay(t *testing.T) {
	run, other := ashlar.ID{1}, ashlar.ID{2}
	u := topology.Unfinished{ID: run, Server: "s1"}
	type result struct {
		survivor        ashlar.ReplicaID
		blind           bool
		run, unfinished ashlar.ID
	}
	for name, c := range map[string]struct {
		requests []*wire.RecoverShardRequest
		want     result
		says     string // in the last event, or in the error
		rejected bool
	}{
		"an import":       {[]*wire.RecoverShardRequest{{Run: run[:]}}, result{run: run}, "is being recovered from the data disks", false},
		"its end":         {[]*wire.RecoverShardRequest{{Run: run[:]}, {Run: run[:], Imported: true}}, result{}, "is recovered", false},
		"a survivor":      {[]*wire.RecoverShardRequest{{Run: run[:], Survivor: 1}}, result{survivor: 1}, "continues from one replica", false},
		"an unlisted one": {[]*wire.RecoverShardRequest{{Run: run[:], Survivor: 7, SurvivorHost: 1, Blind: true}}, result{survivor: 7, blind: true}, "that the map lacked", false},
		"no such shard":   {[]*wire.RecoverShardRequest{{Run: run[:], Shard: 1, Survivor: 1, Blind: true}}, result{}, "numbered from 0", true},
		"a zero id":       {[]*wire.RecoverShardRequest{{Run: make([]byte, len(run))}}, result{}, "has no id", true},
		"a short id":      {[]*wire.RecoverShardRequest{{Run: run[:3]}}, result{}, "has no id", true},
		"unfinished":      {[]*wire.RecoverShardRequest{{Unfinished: wire.FromUnfinished(u)}}, result{unfinished: run}, "is unfinished", false},
		"without an id":   {[]*wire.RecoverShardRequest{{Unfinished: wire.FromUnfinished(topology.Unfinished{Server: "s1"}), Finished: true}}, result{}, "has no id", true},
		"finished": {[]*wire.RecoverShardRequest{{Unfinished: wire.FromUnfinished(u)}, {Unfinished: wire.FromUnfinished(u), Finished: true}},
			result{}, "has ended", false},
		"another is unfinished": {[]*wire.RecoverShardRequest{{Unfinished: wire.FromUnfinished(u)}, {Unfinished: wire.FromUnfinished(topology.Unfinished{ID: other})}},
			result{unfinished: run}, "another recovery is unfinished", true},
	} {
		leader := newCommanded(t)
		var rejected string
		for _, req := range c.requests {
			reply, err := leader.RecoverShard(t.Context(), req)
			rejected = reply.GetRejected() + status.Convert(err).Message()
		}
		says, m := cmp.Or(rejected, leader.text), leader.sched.machine.Map()
		got := result{m.Shards[0].Survivor, m.Shards[0].Blind, m.Shards[0].Import, m.Restore.Unfinished.ID}
		if got != c.want || (rejected != "") != c.rejected || !strings.Contains(says, c.says) {
			t.Errorf("%s: %+v, %q", name, got, says)
		}
	}
}

func TestAMalformedMapIsNotAdopted(t *testing.T) {
	leader := newCommanded(t)
	if _, err := leader.AdoptMap(t.Context(), &wire.AdoptMapRequest{Map: &wire.Map{Cluster: []byte{1}}}); err == nil || leader.text != "" {
		t.Errorf("%q: %v", leader.text, err)
	}
}

func TestWhichCertificatesCanBeRevoked(t *testing.T) {
	for _, c := range []struct {
		role, name string
		revoked    bool
	}{{"gateway", "g1", true}, {"gateway", "", false}, {"placement", "p1", false}, {"other", "g1", false}} {
		leader := newCommanded(t)
		_, err := leader.sched.revoke(t.Context(), nil, &wire.Revocation{Role: c.role, Name: c.name})
		if revoked := leader.sched.machine.Map().Revoked; (len(revoked) > 0) != c.revoked || ashlar.Is(err, ashlar.Invalid) == c.revoked {
			t.Errorf("%+v: %v, %v", c, revoked, err)
		}
	}
}
