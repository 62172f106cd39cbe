package replica

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// Raft takes no entry while the leadership moves. Without a response, the caller would wait until its deadline.
func TestACommitDuringAHandOverIsBusyAndHasNoEffect(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader := c.begin()
	c.on(2).cut, c.on(3).cut = true, true
	leader.core.handOverAll()
	if err := leader.commit(simplePut("rejected", "")); !ashlar.Is(err, ashlar.Busy) {
		t.Fatalf("the commit returns %v", err)
	}
	c.on(2).cut, c.on(3).cut = false, false
	next := c.on(2)
	next.lead()
	next.put("later")
	next.wantRows("later")
}

// The replica learns of the change only from a snapshot, and its host has the map from before.
func TestALeaderWithAnOlderMapDoesNotUndoAChangeInItsSnapshot(t *testing.T) {
	c := newStepped(t, 4, 4)
	c.config.logKeep = 2
	leader, behind := c.begin(), c.on(3)
	behind.cut = true
	newer := c.tm.Clone()
	newer.Epoch++
	sh := &newer.Shards[0]
	sh.Replicas, sh.Leaving, sh.Moved = sh.Replicas[:3], []topology.Replica{replicaOf(4)}, newer.Epoch
	leader.Update(newer)
	c.settle()
	reconfigure := func(h *steppedHost) {
		t.Helper()
		for range 2 { // a new replica is first asked whether it has started
			h.core.reconfigure(h.r())
			c.settle()
		}
		if got := h.Configs(); len(got) != 1 || len(got[0].Voters) != 3 || slices.Contains(got[0].Voters, 4) || len(got[0].Learners) > 0 {
			t.Fatalf("host %d reports %+v", h.id, got)
		}
	}
	reconfigure(leader)
	leader.put(fiveRows...)
	chunks := 0
	c.sendChunk = func(_ *wire.SnapshotChunk, send func() error) error { chunks++; return send() }
	behind.cut = false
	leader.tick(heartbeatTicks)
	if chunks == 0 {
		t.Fatal("no snapshot is sent")
	}
	behind.lead()
	reconfigure(behind)
}

// The core uses its lists again, and the entries of a task may have megabytes.
func TestAnIdleCoreKeepsNoEntriesAlive(t *testing.T) {
	leader := newStepped(t, 1, 1).begin()
	leader.put("a")
	logs, applies := leader.core.logs, leader.core.applies
	if slices.ContainsFunc(logs[:cap(logs)], func(task logTask) bool { return task.r != nil }) {
		t.Error("it keeps a task of the log writer")
	}
	if slices.ContainsFunc(applies[:cap(applies)], func(task applyTask) bool { return task.r != nil }) {
		t.Error("it keeps a task of the applier")
	}
}
