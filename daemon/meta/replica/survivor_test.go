package replica

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func (c *stepped) nameSurvivor(host ashlar.HostID) {
	c.edit(func(m *topology.Map, sh *topology.Shard) {
		*sh = topology.Shard{Replicas: []topology.Replica{replicaOf(host)}, Survivor: ashlar.ReplicaID(host), Moved: m.Epoch}
	})
}

// members returns all that raft counts on now.
func (h *steppedHost) members() (ids []uint64) {
	config := h.r().core.node.Status().Config
	ids = slices.Concat(config.Voters[0].Slice(), config.Voters[1].Slice())
	for id := range config.Learners {
		ids = append(ids, id)
	}
	return ids
}

func TestASurvivorKeepsItsLogAndStaysAloneAfterARestart(t *testing.T) {
	for name, change := range map[string]*raftpb.ConfChangeV2{
		"three voters": nil,
		"a learner":    single(raftpb.ConfChangeAddLearnerNode, 4),
		"a joint change": {
			Transition: raftpb.ConfChangeTransitionJointExplicit.Enum(), Changes: single(raftpb.ConfChangeAddNode, 4).Changes,
		},
	} {
		c := newStepped(t, 3, 3)
		h := c.begin()
		if change != nil {
			must(t, h.r().core.node.ProposeConfChange(change))
		}
		h.put("committed")
		c.on(2).powerCut()
		c.on(3).powerCut()
		h.propose(simplePut("logged", "v"))
		h.sync()
		h.restart()
		c.nameSurvivor(1)
		before := h.r().core.store.last
		h.tick(3 * changingTicks)
		if h.r().core.store.last != before+3 { // the election, the change, and the entry that teaches it
			t.Errorf("%s: %d entries are added", name, h.r().core.store.last-before)
		}
		if configs := h.Configs(); len(configs) != 1 || !slices.Equal(configs[0].Voters, []uint64{1}) || h.logs.count("meta-survivor") != 1 {
			t.Errorf("%s: it reports %+v", name, configs)
		}
		h.put("new")
		h.sync()
		c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Survivor = 0 })
		h.restart()
		h.lead()
		h.wantRows("committed", "logged", "new")
		if moved := h.r().core.confMoved; moved != c.tm.Shards[0].Moved {
			t.Errorf("%s: after a restart, the list of epoch %d is in force", name, moved)
		}
	}
}

func TestOnlyACurrentMapMakesASurvivorOfAReplicaWithState(t *testing.T) {
	for _, tc := range []struct {
		name      string
		confMoved ashlar.Epoch // the map's list has 2
		last      uint64
		boot      ashlar.BootID
		want      bool
	}{
		{"before its change", 1, 1, ashlar.BootID{}, true},
		{"after its change", 2, 1, ashlar.BootID{}, true},
		{"after a later list", 3, 1, ashlar.BootID{}, false},
		{"without a log", 1, 0, ashlar.BootID{}, false},
		{"a map of an earlier run", 1, 1, ashlar.BootID{1}, false},
	} {
		c := newStepped(t, 2, 2)
		h := c.begin()
		c.nameSurvivor(1)
		h.r().core.confMoved, h.r().core.store.last, h.cfg.Boot = tc.confMoved, tc.last, tc.boot
		if got := h.core.alone(h.r()); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
}

func TestASurvivorDoesNotHearTheOthers(t *testing.T) {
	c := newStepped(t, 3, 3)
	h := c.begin()
	c.nameSurvivor(1)
	h.tick(1)
	h.receive(h.raftMessage(2, raftpb.MsgHeartbeat, 9))
	if !h.r().leading.Load() || !slices.Equal(h.members(), []uint64{1}) {
		t.Errorf("it follows a replica that was given up; members %v", h.members())
	}
}

func TestASurvivorRefersNoClientToTheFormerLeader(t *testing.T) {
	c := newStepped(t, 3, 3)
	c.begin().cut = true
	c.nameSurvivor(2)
	_, err := c.on(2).Scan(t.Context(), 0, meta.ScanRequest{})
	if other, ok := errors.AsType[*wire.NotLeader](err); !ok || other.Hint != 0 {
		t.Errorf("a client is told %#v", err)
	}
}
