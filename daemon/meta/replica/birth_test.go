package replica

import (
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// unanswered starts only host 1 of three. The test speaks for the others.
func unanswered(t *testing.T) *steppedHost {
	h := newStepped(t, 4, 3).on(1)
	h.restart()
	return h
}

func response(from ashlar.ReplicaID, birth wire.Birth) wire.RaftMessage {
	birth.Reply = true
	return wire.RaftMessage{From: from, Birth: &birth}
}

// ask returns the response to a question, or nil.
func (h *steppedHost) ask(from ashlar.ReplicaID, question wire.Birth) *wire.Birth {
	for _, m := range h.receive(wire.RaftMessage{From: from, Birth: &question}) {
		if m.To == from && m.Birth != nil && m.Birth.Reply {
			return m.Birth
		}
	}
	return nil
}

// questioned returns whom the host has asked since the last call.
func (h *steppedHost) questioned() (ids []ashlar.ReplicaID) {
	for _, m := range h.sent {
		if m.Birth != nil && !m.Birth.Reply {
			ids = append(ids, m.To)
		}
	}
	h.sent = nil
	slices.Sort(ids)
	return ids
}

var firstThree = []ashlar.ReplicaID{1, 2, 3}

func TestAWaitingReplicaKeepsAskingAndSaysWhy(t *testing.T) {
	for _, tc := range []struct {
		prepare func(*steppedHost)
		says    string
		asks    []ashlar.ReplicaID
	}{
		{func(h *steppedHost) { h.restart() }, "a new replica waits", []ashlar.ReplicaID{2, 3}},
		{func(h *steppedHost) { h.c.begin(); h.cut = true; h.restart() }, "its data is the newest", []ashlar.ReplicaID{2, 3}},
		{func(h *steppedHost) { h.restart(); h.receive(response(2, wire.Birth{Heard: true})) }, "data is gone", []ashlar.ReplicaID{2, 3}},
		{func(h *steppedHost) {
			h.c.begin()
			h.cut = true
			h.restart()
			h.receive(response(2, wire.Birth{Behind: true}))
		}, "data is gone", nil},
	} {
		h := newStepped(t, 3, 3).on(1)
		tc.prepare(h)
		h.sent = nil
		h.tick(1)
		if !slices.Equal(h.questioned(), tc.asks) {
			t.Errorf("%s: it does not ask %v", tc.says, tc.asks)
		}
		h.tick(healthTicks - 1)
		if h.logs.count(tc.says) != 1 || len(h.questioned()) != (healthTicks/birthTicks-1)*len(tc.asks) {
			t.Errorf("it does not say once %q, or asks at another rate: %s", tc.says, h.logs.text)
		}
	}
}

func TestResponsesAboutAnotherListDoNotCount(t *testing.T) {
	h := unanswered(t)
	h.receive(response(2, wire.Birth{Born: true, Voters: firstThree}))
	h.c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Leaving = []topology.Replica{replicaOf(4)} })
	if asked := h.questioned(); !slices.Equal(asked, []ashlar.ReplicaID{2, 3, 4}) {
		t.Errorf("it asks %v", asked)
	}
	h.receive(response(3, wire.Birth{Born: true, Voters: firstThree}))
	if h.r().born.Load() {
		t.Fatal("it is born")
	}
	h.c.edit(func(*topology.Map, *topology.Shard) {})
	h.receive(response(2, wire.Birth{Born: true, Voters: firstThree}))
	if !h.r().born.Load() {
		t.Fatal("a map with the same list makes it forget a response")
	}
	h.restart()
	if !h.r().born.Load() || h.r().mark().Index != firstIndex {
		t.Error("a power cut undoes its start")
	}
}

func TestAShardThatHasExistedGetsNoFirstVoter(t *testing.T) {
	for name, tc := range map[string]struct {
		answer wire.Birth
		lost   bool
	}{
		"the others are empty":        {wire.Birth{Voters: firstThree}, true},
		"it was among the first":      {wire.Birth{Born: true, Voters: firstThree}, true},
		"the others began without it": {wire.Birth{Born: true, Voters: firstThree[1:]}, false},
	} {
		h := unanswered(t)
		h.c.edit(recorded)
		h.receive(response(2, tc.answer))
		if len(h.Lost()) > 0 {
			t.Errorf("%s: it is lost before all have responded", name)
		}
		h.receive(response(3, tc.answer))
		if (len(h.Lost()) > 0) != tc.lost || h.r().born.Load() == tc.lost {
			t.Errorf("%s: lost %v, born %t", name, h.Lost(), h.r().born.Load())
		}
		h.restart()
		if h.r().born.Load() == tc.lost || h.r().mark().Index != 0 {
			t.Errorf("%s: after a restart, born %t with the mark %v", name, h.r().born.Load(), h.r().mark())
		}
	}
}

// The silent one may have heard an earlier life of the replica.
func TestAnAddedReplicaNeedsAllResponsesUnlessOneLeaves(t *testing.T) {
	h := unanswered(t)
	h.receive(response(2, wire.Birth{Born: true, Voters: firstThree[1:]}))
	if h.r().born.Load() {
		t.Error("it is born")
	}
}

func TestAMapOfThisRunStartsAReplicaAndALaterOneDoesNotDisturbIt(t *testing.T) {
	c := newStepped(t, 1, 1)
	c.config.Boot, c.tm.Hosts[0].Boot = ashlar.BootID{1}, ashlar.BootID{1}
	h := c.begin()
	h.restart()
	h.lead()
	c.edit(func(*topology.Map, *topology.Shard) {})
	h.put("k")
}

func TestWhatAReplicaTellsThoseWhoStart(t *testing.T) {
	h, seen := unanswered(t), wire.Position{Term: 5, Index: 20}
	check := func(when string, got, want *wire.Birth) {
		t.Helper()
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", when, got, want)
		}
	}
	check("unborn", h.ask(2, wire.Birth{}), &wire.Birth{Reply: true, Voters: firstThree})
	check("a stranger", h.ask(9, wire.Birth{}), nil)
	h.receive(response(2, wire.Birth{Voters: firstThree}), response(3, wire.Birth{Voters: firstThree}))
	h.c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Replicas = append(sh.Replicas, replicaOf(4)) })
	born := wire.Birth{Reply: true, Born: true, Voters: firstThree}
	check("born", h.ask(2, wire.Birth{}), &born)

	beat := h.raftMessage(2, raftpb.MsgHeartbeat, seen.Term)
	beat.Durable = seen
	h.receive(beat)
	heard, behind := born, born
	heard.Heard, behind.Heard, behind.Behind, behind.Position = true, true, true, seen
	check("a replica that has lost its state", h.ask(2, wire.Birth{}), &heard)
	h.restart()
	check("a new replica, before this one takes part", h.ask(3, wire.Birth{}), nil)
	check("a replica that is as far as it was", h.ask(2, wire.Birth{Born: true, Position: seen}), &heard)
	check("an old copy", h.ask(2, wire.Birth{Born: true, Position: wire.Position{Term: 5, Index: 19}}), &behind)
	h.receive(response(3, wire.Birth{Behind: true}))
	check("once this one is an old copy itself", h.ask(2, wire.Birth{Born: true}), nil)
}

func TestMessagesThatDoNotFitAreDropped(t *testing.T) {
	h := newStepped(t, 3, 3).begin()
	stranger, forged, misdirected := h.raftMessage(9, raftpb.MsgHeartbeat, 9), h.raftMessage(2, raftpb.MsgHeartbeat, 9), h.raftMessage(2, raftpb.MsgHeartbeat, 9)
	forged.From, misdirected.Raft.To = 3, new(uint64(3))
	for i, m := range []wire.RaftMessage{stranger, forged, misdirected, h.raftMessage(2, raftpb.MsgSnap, 9), {From: 2}} {
		h.receive(m)
		if !h.r().leading.Load() {
			t.Fatalf("message %d deposes the leader", i)
		}
	}
}

// A placement quorum that was restored from a snapshot does not know the newest shards.
func TestAMapWithoutItsShardLeavesAReplicaAlone(t *testing.T) {
	c := newStepped(t, 1, 1)
	h := c.begin()
	h.put("k")
	shards := c.tm.Shards
	c.edit(func(m *topology.Map, _ *topology.Shard) { m.Shards = nil })
	c.tm = c.tm.Clone()
	c.tm.Epoch, c.tm.Shards = c.tm.Epoch+1, shards
	h.Update(c.tm)
	must(t, h.get("k"))
}

func TestAReturningReplicaWaitsOnlyAWhileForAHostThatIsUp(t *testing.T) {
	for _, tc := range []struct {
		state topology.HostState
		ticks int
		want  bool
	}{{topology.HostDown, 0, true}, {topology.HostUp, returnTicks - 1, false}, {topology.HostUp, returnTicks, true}} {
		c := newStepped(t, 3, 3)
		h := c.begin()
		h.cut, c.tm.Hosts[2].State = true, tc.state
		h.sent = nil
		h.restart()
		if !slices.Equal(h.questioned(), []ashlar.ReplicaID{2, 3}) {
			t.Error("it does not ask the others at its start")
		}
		h.tick(tc.ticks)
		h.receive(response(2, wire.Birth{Born: true}))
		if (h.r().core.node != nil) != tc.want {
			t.Errorf("%+v: it takes part: %t", tc, !tc.want)
		}
		h.tick(birthTicks)
		if tc.ticks > 0 && h.r().core.node == nil {
			t.Errorf("%+v: it waits longer", tc)
		}
	}
}

// The voters on disk are 1, 2 and 3. Only replica 4 responds.
func TestAReturningReplicaNeedsAMajorityOfTheListInForce(t *testing.T) {
	for name, tc := range map[string]struct {
		leaving   []topology.Replica
		confMoved ashlar.Epoch
		want      bool
	}{
		"the change is over":   {nil, 2, true},
		"the change continues": {[]topology.Replica{replicaOf(3)}, 2, false},
		"the map is before it": {nil, 3, false},
	} {
		c := newStepped(t, 4, 3)
		h := c.begin()
		h.cut = true
		h.restart()
		h.r().core.confMoved, h.sent = tc.confMoved, nil
		c.edit(func(m *topology.Map, sh *topology.Shard) {
			sh.Replicas[2], sh.Leaving, sh.Moved = replicaOf(4), tc.leaving, 2
			m.Hosts[1].State, m.Hosts[2].State = topology.HostDown, topology.HostDown
		})
		if asked := h.questioned(); !slices.Equal(asked, []ashlar.ReplicaID{2, 3, 4}) {
			t.Errorf("%s: it asks %v", name, asked)
		}
		h.receive(response(4, wire.Birth{Born: true}))
		if (h.r().core.node != nil) != tc.want {
			t.Errorf("%s: it takes part: %t", name, !tc.want)
		}
	}
}

func TestAReplicaThatRejectsEntriesAsksOncePerTerm(t *testing.T) {
	c := newStepped(t, 3, 3)
	c.begin()
	h := c.on(2)
	h.cut = true
	for i, term := range []uint64{5, 5, 6} {
		entries := h.raftMessage(1, raftpb.MsgApp, term)
		entries.Raft.Index, entries.Raft.LogTerm = new(uint64(50)), new(term)
		h.receive(entries)
		if asked := h.questioned(); len(asked) != 1-i%2 {
			t.Errorf("rejection %d: it asks %v", i+1, asked)
		}
	}
	h.receive(response(1, wire.Birth{Born: true, Behind: true, Position: wire.Position{Term: 6, Index: 50}}))
	for range 2 {
		if sent := h.receive(h.raftMessage(1, raftpb.MsgHeartbeat, 6)); len(sent) > 0 || len(h.Lost()) != 1 {
			t.Errorf("the old copy is not lost, or sends %v", sent)
		}
		h.restart()
	}
}

func TestAnOutdatedReplicaCatchesUp(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, h := c.begin(), c.on(2)
	c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Committed = leader.r().core.store.last + 1 })
	leader.put("k")
	h.wantRows("k")
}

func TestWhoMayStandForElection(t *testing.T) {
	for _, tc := range []struct {
		committed uint64 // its log ends at 2
		oldMap    bool
		ticks     int
		want      bool
	}{{2, false, 0, true}, {3, false, returnTicks, false}, {2, true, returnTicks - 1, false}, {2, true, returnTicks, true}} {
		c := newStepped(t, 3, 3)
		c.begin()
		h := c.on(2)
		c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Committed = tc.committed })
		h.r().core.ticks = tc.ticks
		if tc.oldMap {
			h.cfg.Boot = ashlar.BootID{1}
		}
		h.campaign()
		if h.r().leading.Load() != tc.want {
			t.Errorf("%+v: elected %t", tc, !tc.want)
		}
		h.cut = true
		h.tick(1)
		if (len(h.Outdated()) > 0) != (tc.committed > 2) {
			t.Errorf("%+v: outdated %v", tc, h.Outdated())
		}
	}
}

func TestAReturningReplicaAppliesWhatItKnowsAsCommitted(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, h := c.begin(), c.on(2)
	h.holdApply = true
	leader.put("k")
	c.on(3).lead() // the commit index is written with the vote
	h.cut, h.holdApply = true, false
	h.restart()
	h.wantRows()
	h.receive(response(1, wire.Birth{Born: true}), response(3, wire.Birth{Born: true}))
	h.wantRows("k")
}
