package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

func TestALargeEntryCrossesASlowLinkOnce(t *testing.T) {
	c := newStepped(t, 2, 2)
	leader, follower := c.begin(), c.on(2)
	leader.cut, leader.sent = true, nil // the test carries the messages
	link := NewLink(nil, nil)
	defer link.Close()
	var held []wire.RaftMessage
	// beat delivers what takes the fast way, and holds the bulk.
	beat := func() {
		for leader.tick(heartbeatTicks); len(leader.sent) > 0; {
			small, bulk := link.split(&wire.RaftBatch{Messages: leader.sent})
			held = append(held, bulk.Messages...)
			leader.receive(follower.receive(small.Messages...)...)
		}
	}

	leader.propose(putting(meta.Put{Key: []byte("a"), Value: make([]byte, bulkBytesMin)}))
	beat()
	leader.propose(simplePut("b", "b"))
	for range electionTicks {
		beat()
	}
	copies := 0
	for i := range held {
		if messageBytes(&held[i]) >= bulkBytesMin {
			copies++
		}
	}
	if copies != 1 || countSent(held, 2, raftpb.MsgApp) != len(held) {
		t.Fatalf("%d copies of the entry are among %d bulk messages, want 1 and only appends", copies, len(held))
	}

	leader.receive(follower.receive(held...)...)
	beat()
	follower.wantRows("a", "b")
	held = nil
	leader.propose(simplePut("c", "c"))
	beat()
	follower.wantRows("a", "b", "c")
	if len(held) > 0 {
		t.Errorf("%d small messages went as bulk after the large one was acknowledged", len(held))
	}
}
