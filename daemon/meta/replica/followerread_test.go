package replica

import (
	"context"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// follow begins the wait of a linearizable read at a follower.
func (h *steppedHost) follow() chan error {
	result := make(chan error, 1)
	h.events.put(0, event{kind: eventFollow, r: h.r(), follow: followWaiter{ch: result}})
	h.c.settle()
	return result
}

// getHere is get with meta.Options.AnyReplica.
func (h *steppedHost) getHere(opts meta.Options, key string) error {
	opts.AnyReplica = true
	return h.call(func(ctx context.Context) error { _, err := calls{h.Host}.Get(ctx, opts, 0, []byte(key)); return err })
}

// sentOfKind returns the host's Raft messages of one type.
func (h *steppedHost) sentOfKind(kind raftpb.MessageType) []wire.RaftMessage {
	return slices.DeleteFunc(slices.Clone(h.sent), func(m wire.RaftMessage) bool { return m.Raft == nil || m.Raft.GetType() != kind })
}

func TestAFollowerReadsAfterOneExchangeWithTheLeader(t *testing.T) {
	c := newStepped(t, 3, 3).withJournal()
	leader, follower := c.begin(), c.on(2)
	leader.put("k")
	leader.sent = nil
	must(t, follower.getHere(meta.Options{}, "k"))
	if len(leader.sent) != 1 || countSent(leader.sent, 2, raftpb.MsgReadIndexResp) != 1 {
		t.Errorf("the leader has sent %+v", leader.sent)
	}
	if err := follower.get("k"); !isNotLeader(err) {
		t.Errorf("without the option: %v", err)
	}
	if err := follower.getHere(meta.Options{Journaled: true}, "k"); !isNotLeader(err) {
		t.Errorf("a read that waits for the journal: %v", err)
	}
	if err := follower.getHere(meta.Options{Guard: meta.Guard{Key: []byte("k")}}, "k"); !ashlar.Is(err, ashlar.Stale) || isNotLeader(err) {
		t.Errorf("a guard that does not hold: %v", err)
	}
}

func TestAFollowerOfTwoReplicasLeavesReadsToTheLeader(t *testing.T) {
	c := newStepped(t, 2, 2).withJournal()
	c.begin().put("k")
	if err := c.on(2).getHere(meta.Options{}, "k"); !isNotLeader(err) {
		t.Errorf("it shows a row that the journal may lack: %v", err)
	}
}

func TestAFollowerThatLagsShowsNothingOld(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, follower := c.begin(), c.on(2)
	must(t, <-follower.follow())
	follower.holdApply = true
	leader.put("k")
	hurried := make(chan error, 1)
	follower.events.put(0, event{kind: eventFollow, r: follower.r(), follow: followWaiter{ch: hurried, hurried: true}})
	waiting := follower.follow()
	follower.tick(applyTicks)
	if len(hurried) != 0 {
		t.Fatalf("a short delay ends a read: %v", <-hurried)
	}
	follower.tick(1)
	if len(waiting) != 0 {
		t.Fatal("it reads before it has applied an acknowledged write")
	}
	if len(hurried) == 0 || !isNotLeader(<-hurried) {
		t.Error("a read that waits is not referred to the leader")
	}
	if err := follower.getHere(meta.Options{}, "k"); !isNotLeader(err) {
		t.Errorf("a later read is not referred to the leader: %v", err)
	}
	follower.holdApply = false
	c.settle()
	must(t, <-waiting)
	if err := follower.getHere(meta.Options{}, "k"); !isNotLeader(err) {
		t.Errorf("it serves reads right after it was slow: %v", err)
	}
	for range slowTicks {
		leader.tick(1)
		follower.tick(1)
	}
	must(t, follower.getHere(meta.Options{}, "k"))
}

// The follower has voted for a new leader, which has acknowledged a write. The old leader knows nothing of that.
func TestAFollowerIgnoresTheCommitIndexOfADeposedLeader(t *testing.T) {
	c := newStepped(t, 3, 3)
	old, follower := c.begin(), c.on(2)
	old.cut = true
	c.on(3).lead()
	follower.holdApply = true
	c.on(3).put("k")
	follower.cut, follower.sent = true, nil
	waiting := follower.follow()

	request := follower.sentOfKind(raftpb.MsgReadIndex)[0]
	request.Raft.To = new(uint64(old.r().id))
	old.receive(request)
	responses := old.sentOfKind(raftpb.MsgReadIndexResp)
	follower.receive(responses...)
	if len(responses) != 1 || len(waiting) != 0 {
		t.Errorf("%d responses of the old leader let %d reads go", len(responses), len(waiting))
	}
}

func TestAFollowerAndADeposedLeaderAreNoQuorumOfFive(t *testing.T) {
	c := newStepped(t, 5, 5)
	old, follower := c.begin(), c.on(2)
	old.cut, follower.cut = true, true
	c.on(3).lead()
	c.on(3).put("k")
	follower.receive(follower.raftMessage(1, raftpb.MsgHeartbeat, old.r().core.term)) // the election made it forget its leader
	for _, h := range c.hosts {
		h.cut = !h.cut
	}
	if waiting := follower.follow(); len(waiting) != 0 {
		t.Errorf("the read misses an acknowledged write: %v", <-waiting)
	}
	if countSent(follower.sent, 1, raftpb.MsgReadIndex) == 0 {
		t.Error("the follower has not asked the old leader")
	}
}

func TestWhichPairsAreAQuorum(t *testing.T) {
	for name, c := range map[string]struct {
		conf *raftpb.ConfState
		want bool
	}{
		"two voters":            {&raftpb.ConfState{Voters: []uint64{1, 2}}, true},
		"three voters":          {&raftpb.ConfState{Voters: []uint64{1, 2, 3}}, true},
		"beside a learner":      {&raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}, true},
		"four voters":           {&raftpb.ConfState{Voters: []uint64{1, 2, 3, 4}}, false},
		"one is a learner":      {&raftpb.ConfState{Voters: []uint64{1, 3, 4}, Learners: []uint64{2}}, false},
		"one is removed":        {&raftpb.ConfState{Voters: []uint64{2, 3, 4}}, false},
		"a joint configuration": {&raftpb.ConfState{Voters: []uint64{1, 2, 3}, VotersOutgoing: []uint64{1, 3, 4}}, false},
	} {
		if pairIsQuorum(c.conf, 1, 2) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestALeaderThatDoesNotServeLetsNoFollowerRead(t *testing.T) {
	c := newStepped(t, 3, 3).withJournal()
	c.begin().r().confirmed.Store(false)
	if waiting := c.on(2).follow(); len(waiting) != 0 {
		t.Errorf("the read has ended: %v", <-waiting)
	}
}

// The rival's first response to a heartbeat, which would have exposed it, is lost.
func TestARivalDoesNotRead(t *testing.T) {
	leader, rival := twoHistories(t)
	rival.cut = true
	rival.receive(rival.raftMessage(leader.r().id, raftpb.MsgHeartbeat, leader.r().core.term))
	rival.cut, leader.sent = false, nil
	rival.follow()
	if countSent(rival.sent, leader.r().id, raftpb.MsgReadIndex) == 0 || len(leader.sentOfKind(raftpb.MsgReadIndexResp)) != 0 {
		t.Errorf("the rival has sent %+v, and the leader %+v", rival.sent, leader.sent)
	}
}

func TestAFencedReadAtAnyAgeShowsNoEarlierGeneration(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, follower := c.begin(), c.on(2)
	leader.put("k")
	must(t, <-follower.follow())
	// read reports whether the follower has asked the leader.
	read := func(generation uint64) (asked bool, err error) {
		follower.sent = nil
		err = follower.call(func(ctx context.Context) error {
			_, _, err := calls{follower.Host}.GetAt(ctx, meta.Options{Generation: &generation}, 0, []byte("k"), meta.At{})
			return err
		})
		return countSent(follower.sent, 1, raftpb.MsgReadIndex) > 0, err
	}
	if asked, err := read(1); asked || !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("at a host with an older map: %v", err)
	}
	c.edit(func(m *topology.Map, _ *topology.Shard) { m.Generation = 1 })
	for i, want := range []bool{true, false} {
		if asked, err := read(1); asked != want || err != nil {
			t.Errorf("read %d in the new generation has asked the leader: %t: %v", i, asked, err)
		}
	}
}
