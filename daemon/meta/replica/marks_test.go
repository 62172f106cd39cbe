package replica

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/wire"
)

// bornAlone returns a replica that has heard no message of raft yet.
func bornAlone(t *testing.T) *steppedHost {
	h := unanswered(t)
	h.receive(response(2, wire.Birth{Voters: firstThree}), response(3, wire.Birth{Voters: firstThree}))
	return h
}

func TestTheFirstMessagesOfAPeerWaitUntilItIsNoted(t *testing.T) {
	h := bornAlone(t)
	h.holdLog = true
	beats := slices.Repeat([]wire.RaftMessage{h.raftMessage(2, raftpb.MsgHeartbeat, firstTerm)}, heldMax+1)
	if sent := h.receive(beats...); len(sent) > 0 || !h.ask(2, wire.Birth{}).Heard {
		t.Errorf("before the peer is noted, it sends %v, or denies to have heard it", sent)
	}
	h.holdLog = false
	if n := countSent(h.receive(), 2, raftpb.MsgHeartbeatResp); n != heldMax {
		t.Errorf("%d messages get a response, want %d", n, heldMax)
	}
	later := h.raftMessage(2, raftpb.MsgHeartbeat, firstTerm)
	later.Durable.Term = firstTerm
	if n := countSent(h.receive(later), 2, raftpb.MsgHeartbeatResp); n != 1 {
		t.Errorf("the next message gets %d responses", n)
	}
}

func TestATermOfAPeerIsNotedAtOnceAndAnIndexLater(t *testing.T) {
	h := bornAlone(t)
	for _, step := range []struct {
		durable, noted wire.Position
		ticks          int
		syncs          int64
	}{
		{wire.Position{Term: 1, Index: 5}, wire.Position{Term: 1, Index: 5}, 0, 1},
		{wire.Position{Term: 1, Index: 6}, wire.Position{Term: 1, Index: 5}, 0, 0},
		{wire.Position{Term: 1, Index: 4}, wire.Position{Term: 1, Index: 6}, markTicks, 0},
		{wire.Position{Term: 1, Index: 7}, wire.Position{Term: 1, Index: 7}, markTicks, 0},
		{wire.Position{Term: 2}, wire.Position{Term: 2}, 0, 1},
	} {
		m := h.raftMessage(2, raftpb.MsgHeartbeatResp, firstTerm)
		m.Durable = step.durable
		h.syncs.Store(0)
		h.receive(m, m)
		h.tick(step.ticks)
		noted, err := getUint64s(h.db, heardKey(1, 2), 2)
		if err != nil || !slices.Equal(noted, []uint64{step.noted.Term, step.noted.Index}) || h.syncs.Load() != step.syncs {
			t.Errorf("%+v: noted %v with %d syncs: %v", step, noted, h.syncs.Load(), err)
		}
	}
	h.holdLog = true
	h.tick(markTicks)
	if slices.ContainsFunc(h.logQueue.take(nil), func(task logTask) bool { return task.hasty }) {
		t.Error("it writes although nothing has changed")
	}
}

func TestMessagesCarryWhatTheSenderHasVouchedFor(t *testing.T) {
	h := bornAlone(t)
	entries := func(term, after uint64) wire.RaftMessage {
		m := h.raftMessage(2, raftpb.MsgApp, term)
		m.Raft.Index, m.Raft.LogTerm = &after, new(uint64(firstTerm))
		m.Raft.Entries = []*raftpb.Entry{{Index: new(after + 1), Term: &term}}
		return m
	}
	vote := func(kind raftpb.MessageType, term uint64) wire.RaftMessage {
		m := h.raftMessage(2, kind, term)
		m.Raft.Index, m.Raft.LogTerm = new(uint64(firstIndex)), new(uint64(firstTerm))
		return m
	}
	for i, step := range []struct {
		m    wire.RaftMessage
		want wire.Position
	}{
		{vote(raftpb.MsgPreVote, 9), wire.Position{}},
		{vote(raftpb.MsgVote, 2), wire.Position{Term: 2}},
		{entries(2, firstIndex), wire.Position{Term: 2, Index: 2}},
		{entries(2, 50), wire.Position{Term: 2, Index: 2}}, // rejected
		{entries(3, 50), wire.Position{Term: 3}},
	} {
		if sent := h.receive(step.m); len(sent) == 0 || sent[0].Durable != step.want {
			t.Errorf("message %d: it sends %+v, want %+v", i, sent, step.want)
		}
	}
}

func TestAChangeOfTheConfigurationNotesAllItsMembers(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, h := c.begin(), c.on(2)
	must(t, leader.r().core.node.ProposeConfChange(single(raftpb.ConfChangeAddLearnerNode, 4)))
	leader.put("k")
	h.cut = true
	h.restart()
	for peer, want := range map[ashlar.ReplicaID]bool{1: true, 2: false, 3: true, 4: true, 5: false} {
		if got := h.r().core.knows(peer); got != want {
			t.Errorf("replica %d is known: %t", peer, got)
		}
	}
}

// Without the later position, an old copy of the peer would pass.
func TestAPeerThatAdvancesWhileItIsNotedIsNotedAgain(t *testing.T) {
	h := bornAlone(t)
	hear := func(at wire.Position) {
		m := h.raftMessage(2, raftpb.MsgHeartbeatResp, firstTerm)
		m.Durable = at
		h.receive(m)
	}
	hear(wire.Position{Term: 1})
	h.holdLog = true
	hear(wire.Position{Term: 2})
	first := h.logQueue.take(nil)
	hear(wire.Position{Term: 3})
	hear(wire.Position{Term: 3, Index: 9})
	must(t, h.writeTasks(first))
	h.c.settle()
	hear(wire.Position{Term: 3, Index: 9})
	if second := h.logQueue.take(nil); len(second) != 1 {
		t.Errorf("a term is noted with %d writes", len(second))
	} else {
		must(t, h.writeTasks(second))
	}
	h.holdLog = false
	h.c.settle()
	h.tick(markTicks)
	h.sync()
	h.restart()
	if h.r().core.seen[2] != (wire.Position{Term: 3, Index: 9}) {
		t.Errorf("after a restart, it has seen the peer at %+v", h.r().core.seen[2])
	}
}
