package replica

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// twoHistories returns a leader from an old copy, elected by a replica that lagged, and the replica with the
// forgotten write. That one has started again, and not heard from the leader yet.
func twoHistories(t *testing.T) (leader, rival *steppedHost) {
	c := newStepped(t, 3, 3).withJournal()
	leader, rival = c.begin(), c.on(2)
	leader.put("common")
	old := leader.fs.CrashClone(crashAll)
	c.on(3).cut = true
	leader.put("forgotten")
	rival.sync()
	rival.powerCut()
	leader.powerCut()
	c.edit(func(m *topology.Map, _ *topology.Shard) { m.Hosts[1].State = topology.HostDown })
	leader.fs, c.on(3).cut = old, false
	leader.restart()
	leader.lead()
	leader.put("later")
	rival.restart()
	leader.tenure.SetDurable(leader.tenure.Changed())
	signalled(leader.tenure.Changes())
	return leader, rival
}

func (h *steppedHost) wantStopped() {
	h.c.t.Helper()
	if err := h.get("common"); !errors.Is(err, errRolledBack) || !h.tenure.Forked() || h.tenure.Confirmed() {
		h.c.t.Errorf("host %d serves: %v", h.id, err)
	}
}

func TestARivalStopsTheShardAndKeepsItsWrites(t *testing.T) {
	leader, rival := twoHistories(t)
	leader.tick(heartbeatTicks)
	if !signalled(leader.tenure.Changes()) {
		t.Error("the journal is not told")
	}
	leader.wantStopped()
	leader.tick(2 * watchTicks)
	recorded := leader.r().core.store.last
	leader.tick(2 * watchTicks)
	if leader.r().core.store.last != recorded || leader.logs.count("meta-rolled-back") != 1 {
		t.Error("the finding is repeated")
	}
	rival.wantRows("common", "forgotten")
	if len(rival.Lost()) > 0 {
		t.Error("the rival would be replaced")
	}

	rival.powerCut()
	next := leader.c.on(3)
	next.sync()
	next.restart()
	leader.restart()
	next.lead()
	next.wantStopped()
	if reply, err := next.backup(wire.BackupRequest{Step: wire.BackupPosition}); err != nil || !wire.PositionOf(reply).Forked {
		t.Errorf("a recovery is not told: %v", err)
	}
	next.propose(deleting(string(forkKey)))
	must(t, next.get("common"))
}

// An entry would hide that the journal is newer than the log.
func TestALeaderThatHasNotServedRecordsNoRival(t *testing.T) {
	leader, _ := twoHistories(t)
	leader.r().confirmed.Store(false)
	leader.tick(2 * watchTicks)
	leader.wantStopped()
	leader.wantRows("common", "later")
}

func TestTwoLeadersRecordARivalOnce(t *testing.T) {
	leader, _ := twoHistories(t)
	leader.holdApply = true
	leader.tick(watchTicks)
	first := leader.r().core.store.last
	leader.tick(watchTicks)
	leader.holdApply = false
	leader.c.settle()
	if row, err := leader.row("", leader.r(), forkKey); err != nil || row.Version != first {
		t.Errorf("the row is of entry %d, want %d: %v", row.Version, first, err)
	}
}

func TestOnlyAnOperatorWhoHasSeenARivalAbandonsIt(t *testing.T) {
	for _, tc := range []struct{ blind, committed bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		leader, rival := twoHistories(t)
		leader.tick(heartbeatTicks)
		leader.tenure.Overrule(tc.blind)
		if tc.committed {
			leader.tenure.Overruled()
		}
		must(t, leader.get("common"))
		leader.tick(heartbeatTicks)
		if tc.blind {
			leader.tenure.Overruled()
			if len(rival.Lost()) > 0 {
				t.Errorf("%+v: the rival is abandoned", tc)
			}
			leader.tick(heartbeatTicks)
			leader.wantStopped()
			continue
		}
		for range 2 {
			rival.sent = nil
			leader.tick(heartbeatTicks)
			if !slices.Equal(rival.Lost(), []ashlar.ReplicaID{2}) || len(rival.sent) > 0 {
				t.Errorf("%+v: lost %v, and the rival sends %v", tc, rival.Lost(), rival.sent)
			}
			rival.cut = true
			rival.restart()
		}
		must(t, leader.get("common"))
	}
}

func TestOnlyAPeerDismissesAReplicaWithState(t *testing.T) {
	c := newStepped(t, 3, 2)
	h, unborn := c.begin(), c.on(3)
	dismissal := &wire.Birth{Reply: true, Born: true, Dismissed: true}
	h.receive(wire.RaftMessage{From: 9, Birth: dismissal})
	if len(h.Lost()) > 0 {
		t.Error("a stranger dismisses it")
	}
	unborn.cut = true
	c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Replicas = append(sh.Replicas, replicaOf(3)) })
	unborn.receive(wire.RaftMessage{From: 1, Birth: dismissal})
	if len(unborn.Lost()) > 0 {
		t.Error("a replica without a history is dismissed")
	}
}

// The log of the leader has entry 2 of term 2, and entry 3 of its own term 3.
func TestALeaderSendsEntriesOnlyToAReplicaOfItsHistory(t *testing.T) {
	for _, tc := range []struct {
		mark                 journal.Mark
		term                 uint64 // of the response
		unsynced, rival, fed bool
	}{
		{mark: journal.Mark{Term: 2, Index: 2}, term: 3, fed: true},
		{mark: journal.Mark{}, term: 3, fed: true}, // before the beginning of the log
		{mark: journal.Mark{Term: 1, Index: 2}, term: 3, rival: true},
		{mark: journal.Mark{Term: 0, Index: 4}, term: 3, rival: true},
		{mark: journal.Mark{Term: 3, Index: 3}, term: 3, rival: true}, // it was not sent that entry
		{mark: journal.Mark{Term: 2, Index: 4}, term: 2},
		{mark: journal.Mark{Term: 2, Index: 4}, term: 3, unsynced: true},
	} {
		c := newStepped(t, 3, 3).withJournal()
		c.begin().restart()
		h := c.on(2)
		c.on(3).cut = true
		if tc.unsynced {
			h.cfg.Journal = func(term *Tenure) { h.tenure, h.holdLog = term, true }
		}
		h.lead()
		response := h.raftMessage(3, raftpb.MsgHeartbeatResp, tc.term)
		response.Mark = tc.mark
		fed := countSent(h.receive(response), 3, raftpb.MsgApp) > 0
		if h.tenure.Forked() != tc.rival || fed != tc.fed {
			t.Errorf("%+v: forked %t, entries sent %t", tc, h.tenure.Forked(), fed)
		}
		response.Mark = journal.Mark{}
		if tc.rival && len(h.receive(response)) > 0 {
			t.Errorf("%+v: the rival is forgotten within the term", tc)
		}
	}
}

func TestTheLineageRecognizesARival(t *testing.T) {
	lineage := journal.Lineage{{From: journal.Mark{Session: 1000}, To: 2000, Accepted: true}, {From: journal.Mark{Session: 2000}, To: 3000}}
	question, response := &wire.Birth{Born: true, Position: wire.Position{Term: 9}}, &wire.Birth{Reply: true}
	c := newStepped(t, 3, 3).withJournal()
	leader, follower := c.begin(), c.on(2)
	if got := leader.tenure.Lineage(); got != nil {
		t.Errorf("a new shard has the lineage %v", got)
	}
	must(t, leader.commit(putting(journal.SessionRow(3000), lineage.Row())))
	follower.sync()
	follower.restart()
	c.on(3).cut = true
	for _, tc := range []struct {
		to                          *steppedHost
		from                        ashlar.ReplicaID
		session                     uint64
		birth                       *wire.Birth
		answered, dismissed, forked bool
	}{
		{to: leader, from: 3, session: 3000, birth: question, answered: true},
		{to: leader, from: 3, session: 2000, birth: question, answered: true},
		{to: leader, from: 3, session: 1500, birth: question, answered: true, dismissed: true},
		{to: follower, from: 3, session: 1500, birth: question, answered: true, dismissed: true},
		{to: leader, from: 3, session: 1500, birth: response},
		{to: leader, from: 9, session: 2500, birth: question},
		{to: follower, from: 3, session: 2500, birth: question},
		{to: leader, from: 3, session: 2500, birth: question, forked: true},
	} {
		sent := tc.to.receive(wire.RaftMessage{From: tc.from, Birth: tc.birth, Mark: journal.Mark{Session: tc.session}})
		if (len(sent) > 0) != tc.answered || leader.tenure.Forked() != tc.forked || tc.answered && (sent[0].Birth.Dismissed != tc.dismissed || sent[0].Mark.Session != 3000) {
			t.Errorf("%+v: forked %t, sent %+v", tc, leader.tenure.Forked(), sent)
		}
	}
	leader.propose(deleting(string(sessionKey)))
	if leader.r().mark().Session != 0 {
		t.Errorf("without a session, the mark is %v", leader.r().mark())
	}
}
