package replica

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestWhereTheLogIsCut(t *testing.T) {
	const first, keep = 10, 4 // the log was last cut at first
	for name, tc := range map[string]struct {
		last, applied, bytes uint64
		snapshot, journaled  uint64 // zero if there is none
		want                 uint64
	}{
		"short":                           {last: 17, applied: 17, want: first},
		"twice what is kept":              {last: 18, applied: 18, want: 14},
		"little is applied":               {last: 30, applied: 13, want: first},
		"only what is kept is applied":    {last: 30, applied: 14, want: first},
		"a part is applied":               {last: 30, applied: 20, want: 16},
		"few large entries":               {last: 14, applied: 14, bytes: 2 * logKeepBytes, want: 12},
		"a snapshot is ahead":             {last: 30, applied: 30, snapshot: 28, want: 26},
		"a snapshot holds the log":        {last: 30, applied: 30, snapshot: 14, want: 14},
		"and allows only a short cut":     {last: 30, applied: 30, snapshot: 13, want: first},
		"the journal is ahead":            {last: 30, applied: 30, journaled: 28, want: 26},
		"the journal holds the log":       {last: 30, applied: 30, journaled: 14, want: 14},
		"the journal needs the whole log": {last: 30, applied: 30, journaled: first, want: first},
		"the journal allows a short cut":  {last: 30, applied: 30, journaled: 13, want: first},
		"the journal is before the log":   {last: 30, applied: 30, journaled: 9, want: 26},
		"the journal holds too much":      {last: 30, applied: 30, journaled: 14, bytes: journalLogBytes, want: 28},
		"the snapshot is further behind":  {last: 30, applied: 30, snapshot: 15, journaled: 20, want: 15},
		"the journal is further behind":   {last: 30, applied: 30, snapshot: 20, journaled: 15, want: 15},
	} {
		c, r := &core{h: &Host{cfg: Config{logKeep: keep, Journal: func(*Tenure) {}}}}, &replica{machine: &machine{}}
		s := &logStore{truncIndex: first, truncTerm: first, applied: tc.applied}
		for index := uint64(first + 1); index <= tc.last; index++ {
			s.appended([]*raftpb.Entry{{Index: new(index), Term: new(index)}})
		}
		s.bytes, r.core.store = tc.bytes, s
		if tc.snapshot > 0 {
			r.core.followers = map[uint64]*follower{2: {catchUp: &catchUp{index: tc.snapshot}}}
		}
		r.machine.journal.journaled.Store(tc.journaled)
		c.compact(r)
		written := slices.ContainsFunc(c.logs, func(task logTask) bool { return task.truncIndex == tc.want && task.truncTerm == tc.want })
		if s.truncIndex != tc.want || s.truncTerm != tc.want || written != (tc.want != first) {
			t.Errorf("%s: cut at %d with %d tasks, want %d", name, s.truncIndex, len(c.logs), tc.want)
		}
	}
}

// read begins a read, whose result appears in the channel.
func (h *steppedHost) read() chan error {
	result := make(chan error, 2) // a second result must not block the test
	h.events.put(0, event{kind: eventRead, r: h.r(), read: result})
	h.c.settle()
	return result
}

func TestAReadWaitsForItsOwnRoundAndForTheApplier(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader := c.begin()
	leader.holdApply = true
	leader.propose(simplePut("a", "a"))
	readers := []chan error{leader.read()} // confirmed, but behind the applier
	leader.cut = true
	readers = append(readers, leader.read(), leader.read()) // in a round, and waiting for the next
	wantDone := func(when string, n int) {
		t.Helper()
		for i, result := range readers {
			if (len(result) == 1) != (i < n) {
				t.Fatalf("%s: reader %d has %d results", when, i, len(result))
			}
		}
	}
	wantDone("before the write is applied", 0)

	leader.holdApply = false
	leader.core.confirmReads(leader.r(), raft.ReadState{Index: 1, RequestCtx: binary.LittleEndian.AppendUint64(nil, leader.core.seq-1)})
	c.settle()
	wantDone("after a late confirmation of the first round", 1)

	leader.cut = false
	leader.tick(heartbeatTicks)
	wantDone("with a majority", 3)
	must(t, <-readers[0], <-readers[1], <-readers[2])
}

func TestADeposedLeaderRefersEveryReaderToTheNewOne(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader := c.begin()
	leader.holdApply = true
	leader.propose(simplePut("a", "a"))
	readers := []chan error{leader.read()}
	leader.cut = true
	readers = append(readers, leader.read(), leader.read())
	c.on(2).lead()
	leader.cut = false
	c.on(2).tick(heartbeatTicks)
	for i, result := range append(readers, leader.read()) {
		if len(result) != 1 {
			t.Fatalf("reader %d has %d results", i, len(result))
		}
		if err, ok := (<-result).(*wire.NotLeader); !ok || err.Hint != 2 {
			t.Errorf("reader %d: %+v", i, err)
		}
	}
}

func TestLeadershipMovesOnlyToAReplicaThatResponds(t *testing.T) {
	for name, tc := range map[string]struct {
		act  func(leader *steppedHost)
		cut  ashlar.HostID
		want ashlar.HostID
	}{
		"the preferred one":           {func(h *steppedHost) { h.tick(preferTicks - h.r().core.leadTicks) }, 3, 1},
		"the preferred one is silent": {func(h *steppedHost) { h.tick(preferTicks - h.r().core.leadTicks) }, 1, 2},
		"a stop without host 1":       {func(h *steppedHost) { h.core.handOverAll() }, 1, 3},
		"a stop without host 3":       {func(h *steppedHost) { h.core.handOverAll() }, 3, 1},
		"a move without host 1": {func(h *steppedHost) {
			h.c.edit(func(m *topology.Map, sh *topology.Shard) {
				sh.Replicas, sh.Leaving, sh.Moved = []topology.Replica{replicaOf(1), replicaOf(3)}, []topology.Replica{replicaOf(2)}, m.Epoch
			})
			h.core.reconfigure(h.r())
			h.core.mark(h.r())
		}, 1, 3},
	} {
		t.Run(name, func(t *testing.T) {
			c := newStepped(t, 3, 3)
			c.begin()
			leader := c.on(2)
			leader.lead()
			c.on(tc.cut).cut = true
			leader.put("a")
			leader.tick(electionTicks + heartbeatTicks) // Raft forgets who was active
			tc.act(leader)
			c.settle()
			if !c.on(tc.want).r().leading.Load() || leader.r().core.node.BasicStatus().LeadTransferee != raft.None {
				t.Errorf("host %d does not lead undisturbed: %s", tc.want, leader.logs.text)
			}
		})
	}
}

func TestAStoppingLeaderWaitsUntilItKnowsItsSuccessor(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader := c.begin()
	for _, hold := range []bool{true, false} { // no vote is sent before it is durable
		c.on(2).holdLog, c.on(3).holdLog = hold, hold
		leader.core.handOverAll()
		c.settle()
		if left := leader.core.handOverAll(); leader.r().leading.Load() || (left == 1) != hold {
			t.Errorf("the election is held: %t; %d shards are left", hold, left)
		}
		if hold && c.on(2).core.handOverAll()+c.on(3).core.handOverAll() > 0 {
			t.Error("a host that has not led waits")
		}
	}
}

func TestAWriteIsBusyWhileABackupBegins(t *testing.T) {
	leader := newStepped(t, 1, 1).begin()
	leader.r().core.frozen.until = time.Now().Add(time.Hour)
	txn := simplePut("a", "a")
	result := leader.r().await(txn.ID)
	leader.propose(txn)
	if len(result) != 1 || !ashlar.Is(<-result, ashlar.Busy) {
		t.Error("the write is not rejected as Busy")
	}
	leader.r().core.frozen = freeze{}
	leader.put("b")
	leader.wantRows("b")
}
