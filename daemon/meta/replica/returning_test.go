package replica

import (
	"slices"
	"sync/atomic"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
)

func TestJudgeReturn(t *testing.T) {
	same, behind := &wire.Birth{Reply: true, Born: true}, &wire.Birth{Reply: true, Born: true, Behind: true}
	conf := func(outgoing []uint64, voters ...uint64) *raftpb.ConfState {
		return &raftpb.ConfState{Voters: voters, VotersOutgoing: outgoing}
	}
	list := func(ids ...ashlar.ReplicaID) (l []topology.Replica) {
		for _, id := range ids {
			l = append(l, topology.Replica{ID: id})
		}
		return l
	}
	type answers = map[ashlar.ReplicaID]*wire.Birth
	type ids = []ashlar.ReplicaID
	for _, tc := range []struct {
		name    string
		asked   ids
		conf    *raftpb.ConfState
		voters  []topology.Replica
		answers answers
		patient ids // worth to wait for
		want    returnVerdict
	}{
		{"nobody answered", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{}, ids{2, 3}, returnWait},
		{"all answered", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{2: same, 3: same}, ids{2, 3}, returnNow},
		{"one is worth to wait for", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{2: same}, ids{3}, returnWait},
		{"one is away", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{2: same}, nil, returnNow},
		{"two are away", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{}, nil, returnWait},
		{"one has seen us further", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{2: same, 3: behind}, nil, returnBehind},
		{"the first to answer has seen us further", ids{2, 3}, conf(nil, 1, 2, 3), list(1, 2, 3), answers{3: behind}, ids{2, 3}, returnBehind},
		{"alone", nil, conf(nil, 1), list(1), answers{}, nil, returnNow},
		{"who leaves has no majority", ids{2, 3, 4, 5}, conf([]uint64{1, 2, 3}, 1, 4, 5), list(1, 4, 5), answers{4: same, 5: same}, nil, returnWait},
		{"both lists have one", ids{2, 3, 4, 5}, conf([]uint64{1, 2, 3}, 1, 4, 5), list(1, 4, 5), answers{3: same, 4: same}, nil, returnNow},
		{"the old list on disk is gone", ids{4, 5}, nil, list(1, 4, 5), answers{4: same}, nil, returnNow},
		{"of the new one nobody answered", ids{4, 5}, nil, list(1, 4, 5), answers{2: same}, nil, returnWait},
		{"no snapshot came", ids{2, 3}, conf(nil), list(1, 2, 3), answers{2: same}, nil, returnNow},
	} {
		got := judgeReturn(1, tc.asked, tc.conf, tc.voters, tc.answers, func(id ashlar.ReplicaID) bool {
			return slices.Contains(tc.patient, id)
		})
		if got != tc.want {
			t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
		}
	}
}

// TestReturnAfterTheOthersWereReplaced: a replica was away while both others were
// replaced, one after the other, and they will never answer again.
func TestReturnAfterTheOthersWereReplaced(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 5, 1, 3, false)
	c.startAll()
	store := c.store()
	mustCommit(t, store, simplePut("k", "v"))
	c.kill(3)
	for i, next := range []uint64{200, 201} {
		c.setMap(c.replaceMap(ashlar.HostID(i+1), topology.Replica{ID: ashlar.ReplicaID(next), Host: ashlar.HostID(i + 4)}))
		c.awaitVoters(map[int][]uint64{0: {101, 102, 200}, 1: {102, 200, 201}}[i]...)
		done := c.topology().Clone()
		done.Epoch++
		done.Shards[0].Leaving = nil
		c.setMap(done)
		c.kill(ashlar.HostID(i + 1))
	}
	c.start(3)
	c.eventually("it takes part", func() bool { return c.replicaOn(3, 0).lead.Load() != 0 })
	c.kill(4)
	mustRead(t, store, "k", "v")
	mustCommit(t, store, simplePut("k", "w"))
}

// Followers hear only the leader, so an old copy gets through its start if the leader does not respond.
func TestOldCopyStopsWhenItMeetsTheLeaderLater(t *testing.T) {
	clocktest.WithFakeClock(t, oldCopyStopsWhenItMeetsTheLeaderLater) // in real time, a late host causes an election
}

func oldCopyStopsWhenItMeetsTheLeaderLater(t *testing.T) {
	c := newCluster(t, 3, 1, 3, true)
	c.cutLinks = true
	c.startAll()
	store, leader := c.store(), c.topology().Shards[0].Replicas[0].Host
	c.eventually("the first of the list leads", func() bool { return c.replicaOn(leader, 0).leading.Load() })
	mustCommit(t, store, simplePut("k", "old"))
	waitSame(t, c, 0)
	victim := leader%3 + 1
	past := c.hosts[victim].fs.CrashClone(crashAll)
	for range 5 {
		mustCommit(t, store, simplePut("k", "new"))
	}
	waitSame(t, c, 0)
	c.kill(victim)
	c.hosts[victim].fs = past
	c.mu.Lock()
	c.cut[[2]ashlar.HostID{leader, victim}] = true
	c.mu.Unlock()
	var takesPart atomic.Bool
	c.setSieve(func(from, to ashlar.HostID, m *raftpb.Message) *raftpb.Message {
		if from == victim && m.GetType() == raftpb.MsgPreVote {
			takesPart.Store(true)
		}
		if to == victim && m.GetType() == raftpb.MsgHeartbeat { // raft would panic at its commit index
			return nil
		}
		return m
	})
	c.start(victim)
	c.eventually("the old copy takes part", takesPart.Load)
	c.heal()
	c.eventually("the old copy stops", func() bool {
		mustCommit(t, store, simplePut("k", "end"))
		return c.replicaOn(victim, 0).lost.Load()
	})
	mustRead(t, store, "k", "end")
}

func TestOnlyAnEarlierLifeProvesThatAReplicaIsBehind(t *testing.T) {
	seen := wire.Position{Term: 6, Index: 30}
	for _, tc := range []struct {
		name          string
		answer        wire.Birth
		last, vouched uint64
		want          bool
	}{
		{"an old copy", wire.Birth{Behind: true, Position: seen}, 10, 0, true},
		{"its log has come that far", wire.Birth{Behind: true, Position: seen}, 30, 0, false},
		{"its acknowledgement overtook the question", wire.Birth{Behind: true, Position: seen}, 10, 30, false},
		{"an older release does not say how far", wire.Birth{Behind: true}, 10, 0, false},
	} {
		var rc replicaCore
		rc.store = &logStore{hard: &raftpb.HardState{Term: &seen.Term}, last: tc.last}
		rc.vouched = wire.Position{Term: seen.Term, Index: tc.vouched}
		if got := rc.provenBehind(&tc.answer); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}
