package replica

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/internal/ctxleak"
)

// leftBehind returns a leader with fiveRows, and a follower that needs a snapshot for them: it has only the
// row "gone". The first rows are large, and each fills a chunk.
func (c *stepped) leftBehind(large int) (leader, follower *steppedHost) {
	c.config.logKeep = 2
	leader, follower = c.begin(), c.on(3)
	leader.put("gone")
	follower.cut = true
	must(c.t, leader.commit(deleting("gone")))
	for i, key := range fiveRows {
		value := key
		if i < large {
			value = string(make([]byte, snapshotChunkBytes))
		}
		must(c.t, leader.commit(simplePut(key, value)))
	}
	follower.cut = false
	return leader, follower
}

var fiveRows = []string{"a", "b", "c", "d", "e"}

// wantOneGeneration checks that no rows are left beside those of the state.
func (h *steppedHost) wantOneGeneration() {
	h.c.t.Helper()
	r := h.r()
	if all, used := h.stored(replicaKey(kindMachine, r.id)), h.stored(machinePrefix(r.id, r.machine.state.generation)); all != used {
		h.c.t.Errorf("%d keys are left of other generations", all-used)
	}
}

// chunks returns those of the leader's next snapshot, which does not arrive.
func (c *stepped) chunks(leader *steppedHost) (all []*wire.SnapshotChunk) {
	done := false
	c.sendChunk = func(chunk *wire.SnapshotChunk, _ func() error) error {
		if !done {
			all = append(all, new(*chunk))
		}
		done = done || chunk.Last != nil
		if done {
			return errors.New("lost")
		}
		return nil
	}
	leader.tick(heartbeatTicks)
	if !done {
		c.t.Fatal("no snapshot is sent")
	}
	return all
}

func TestASnapshotReplacesTheStateDurably(t *testing.T) {
	c := newStepped(t, 3, 3).withJournal()
	leader, h := c.leftBehind(0)
	h.r().machine.history.forked.Store(true) // as from rows that the snapshot does not have
	h.r().machine.journal.journaled.Store(1)
	h.cut = true
	must(t, leader.commit(putting(journal.SessionRow(5))))
	h.cut = false
	leader.tick(heartbeatTicks)
	for range 2 {
		h.wantRows(append(slices.Clone(fiveRows), string(sessionKey))...)
		h.wantOneGeneration()
		m, want := h.r().machine, leader.r().mark()
		if h.r().mark() != want || m.applied.Load() != want.Index || m.applying.Load() != want.Index || h.stored(replicaKey(kindLog, 3)) > 0 {
			t.Errorf("its mark is %v, want %v; it has applied %d to %d, or keeps its log", h.r().mark(), want, m.applied.Load(), m.applying.Load())
		}
		if m.history.forked.Load() || m.journal.journaled.Load() != 0 {
			t.Error("it remembers rows of its earlier state")
		}
		h.restart()
	}
	leader.tick(watchTicks + heartbeatTicks)
	if len(leader.snapshotSends) > 0 || leader.logs.count("meta-snapshot-failed") > 0 {
		t.Errorf("the transfer has not ended well: %s", leader.logs.text)
	}
}

func TestATransferIsRepeatedAfterAnyFailure(t *testing.T) {
	lost, rejected := ashlar.E("test", "", ashlar.Unavailable, nil), ashlar.E("test", "", ashlar.Stale, nil)
	for _, tc := range []struct {
		seq     uint32
		arrives bool
		err     error
		want    []uint32
	}{
		{0, true, lost, []uint32{0, 0, 1}},
		{1, false, lost, []uint32{0, 1, 1}},
		{1, true, context.DeadlineExceeded, []uint32{0, 1, 1}},
		{1, false, rejected, []uint32{0, 1, 0, 1}},
	} {
		c := newStepped(t, 3, 3)
		leader, h := c.leftBehind(1)
		var sent []uint32
		c.sendChunk = func(chunk *wire.SnapshotChunk, send func() error) error {
			first := !slices.Contains(sent, chunk.Seq)
			sent = append(sent, chunk.Seq)
			if !first || chunk.Seq != tc.seq {
				return send()
			}
			if tc.arrives {
				return errors.Join(send(), tc.err)
			}
			return tc.err
		}
		leader.tick(heartbeatTicks)
		again := len(sent) < len(tc.want)
		if _, held := leader.r().core.heldFrom(); again && (held || leader.logs.count("meta-snapshot-failed") != 1) {
			t.Errorf("%+v: the failure is not reported, or the log is still kept", tc)
		}
		if pr := leader.r().core.node.Status().Progress[3]; again && pr.Next != pr.Match+1 {
			t.Errorf("%+v: raft counts on the snapshot: %v", tc, &pr)
		}
		leader.tick(heartbeatTicks)
		if !slices.Equal(sent, tc.want) {
			t.Errorf("%+v: chunks %v", tc, sent)
		}
		h.wantRows(fiveRows...)
		h.wantOneGeneration()
	}
}

func TestAHostSendsFewSnapshotsAtOnce(t *testing.T) {
	leader, h := newStepped(t, 3, 3).leftBehind(0)
	for range snapshotSendsMax {
		leader.snapshotSends <- struct{}{}
	}
	leader.tick(heartbeatTicks)
	h.wantRows("gone")
	<-leader.snapshotSends
	leader.tick(heartbeatTicks)
	h.wantRows(fiveRows...)
}

func TestTheLeaderKeepsTheLogBehindASnapshot(t *testing.T) {
	leader, h := newStepped(t, 3, 3).leftBehind(0)
	h.c.sendChunk = func(_ *wire.SnapshotChunk, send func() error) error {
		h.holdLog = true
		return send()
	}
	leader.tick(heartbeatTicks)
	leader.put("f", "g", "h", "i", "j")
	if up := leader.r().core.followers[3].catchUp; up.bytes == 0 || up.cancel != nil {
		t.Errorf("the snapshot does not count as arrived: %+v", up)
	}
	h.holdLog = false
	leader.tick(heartbeatTicks)
	h.wantRows(append(slices.Clone(fiveRows), "f", "g", "h", "i", "j")...)
	if leader.logs.count("sending a snapshot") != 1 {
		t.Errorf("one snapshot is not enough: %s", leader.logs.text)
	}
}

func TestOnlyACompleteTransferInOrderIsInstalled(t *testing.T) {
	if testing.Short() {
		t.Skip("sends megabytes, one step at a time")
	}
	c := newStepped(t, 3, 3)
	leader, h := c.leftBehind(2)
	all := c.chunks(leader)
	changed := func(i int, change func(*wire.SnapshotChunk)) *wire.SnapshotChunk {
		chunk := *all[i]
		chunk.Last = proto.CloneOf(chunk.Last)
		change(&chunk)
		return &chunk
	}
	for name, tc := range map[string]struct {
		chunks []*wire.SnapshotChunk
		want   ashlar.Kind // of the last
	}{
		"a gap":            {[]*wire.SnapshotChunk{all[0], all[2]}, ashlar.Stale},
		"another transfer": {[]*wire.SnapshotChunk{all[0], changed(1, func(c *wire.SnapshotChunk) { c.ID++ })}, ashlar.Stale},
		"another shard":    {[]*wire.SnapshotChunk{changed(0, func(c *wire.SnapshotChunk) { c.Shard++ })}, ashlar.Stale},
		"cut rows":         {[]*wire.SnapshotChunk{all[0], changed(1, func(c *wire.SnapshotChunk) { c.Rows = c.Rows[:9] })}, ashlar.Invalid},
		"a cut state": {[]*wire.SnapshotChunk{all[0], all[1], changed(2, func(c *wire.SnapshotChunk) {
			c.Last.Snapshot.Data = c.Last.Snapshot.Data[:3]
		})}, ashlar.Invalid},
		"a state of another index": {[]*wire.SnapshotChunk{all[0], all[1], changed(2, func(c *wire.SnapshotChunk) {
			c.Last.Snapshot.Metadata.Index = new(uint64(99))
		})}, ashlar.Invalid},
	} {
		var err error
		for _, chunk := range tc.chunks {
			must(t, err)
			err = h.InstallSnapshot(t.Context(), chunk)
		}
		c.settle()
		if !ashlar.Is(err, tc.want) {
			t.Errorf("%s: %v", name, err)
		}
		if err := h.InstallSnapshot(t.Context(), all[1]); name == "cut rows" && !ashlar.Is(err, ashlar.Stale) {
			t.Errorf("the transfer continues after %s: %v", name, err)
		}
		h.wantRows("gone")
	}
	h.sync()
	h.restart()
	h.wantOneGeneration()

	// Raft has no use for the second one.
	for range 2 {
		for _, chunk := range all {
			must(t, h.InstallSnapshot(t.Context(), chunk))
		}
		c.settle()
		h.wantRows(fiveRows...)
		h.wantOneGeneration()
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h.InstallSnapshot(ended, all[0]); !errors.Is(err, context.Canceled) {
		t.Errorf("a call that has ended: %v", err)
	}
	h.r().retired.Store(true)
	if err := h.InstallSnapshot(t.Context(), all[0]); !isNoReplica(err) {
		t.Errorf("a retired replica: %v", err)
	}
}

// The first is not on disk yet when the second arrives.
func TestTwoSnapshotsInARow(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, h := c.leftBehind(0)
	first := c.chunks(leader)
	leader.put("f")
	second := c.chunks(leader)
	must(t, h.InstallSnapshot(t.Context(), first[0]), h.InstallSnapshot(t.Context(), second[0]))
	c.settle()
	h.wantRows(append(slices.Clone(fiveRows), "f")...)
	h.wantOneGeneration()
}

func TestAChunkEndsAtItsSize(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	prefix := machinePrefix(7, 1)
	first, second := append(bytes.Clone(prefix), 1), append(bytes.Clone(prefix), 2)
	const overhead = 2 + 3 // the key, and the length of the value
	for size, want := range map[int][]byte{snapshotChunkBytes - 1: nil, snapshotChunkBytes: second} {
		must(t, h.db.Set(first, make([]byte, size-overhead), nil), h.db.Set(second, nil, nil))
		snap := h.db.NewSnapshot()
		_, next, err := readChunk(snap, prefix, successor(prefix))
		must(t, err, snap.Close())
		if !bytes.Equal(next, want) {
			t.Errorf("after %d bytes, the next chunk begins at %x", size, next)
		}
	}
}

func TestAnUnknownChangeOfTheConfigurationStopsTheReplica(t *testing.T) {
	for _, e := range []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte{0xff}}, {Type: raftpb.EntryType(9).Enum()}} {
		h := bornAlone(t)
		m := h.raftMessage(2, raftpb.MsgApp, firstTerm)
		e.Index, e.Term = new(uint64(firstIndex+1)), new(uint64(firstTerm))
		m.Raft.Index, m.Raft.LogTerm, m.Raft.Entries = new(uint64(firstIndex)), e.Term, []*raftpb.Entry{e}
		if sent := h.receive(m); len(h.Lost()) != 1 || len(sent) > 0 {
			t.Errorf("%v: lost %v, sent %v", e, h.Lost(), sent)
		}
	}
}

// Its receiver would ignore a snapshot from before the change that has added it.
func TestASnapshotWaitsUntilTheConfigurationIsApplied(t *testing.T) {
	leader, h := newStepped(t, 3, 3).leftBehind(0)
	r := leader.r()
	for _, step := range []struct {
		ahead uint64
		rows  []string
	}{{1, []string{"gone"}}, {0, fiveRows}} {
		r.conf.Store(&confSeen{index: r.machine.applied.Load() + step.ahead, conf: r.conf.Load().conf})
		leader.tick(heartbeatTicks)
		h.wantRows(step.rows...)
	}
}

func TestANewTransferEndsTheOneBefore(t *testing.T) {
	leader, h := newStepped(t, 3, 3).leftBehind(0)
	earlier, cancel := context.WithCancel(t.Context())
	defer cancel()
	leader.r().core.follower(3).catchUp = &catchUp{progressAt: leader.r().core.ticks, cancel: cancel}
	leader.tick(heartbeatTicks)
	h.wantRows(fiveRows...)
	if earlier.Err() == nil {
		t.Error("both continue")
	}
}

func TestATransferLeavesNoContext(t *testing.T) {
	leader, h := newStepped(t, 3, 3).leftBehind(0)
	host := ctxleak.New()
	leader.ctx = host
	leader.tick(heartbeatTicks)
	h.wantRows(fiveRows...)
	must(t, leader.sendChunk(host, 3, &wire.SnapshotChunk{To: 3}))
	if host.Left() > 0 {
		t.Errorf("%d are left", host.Left())
	}
}

// Those rows are the state now.
func TestAnInstalledTransferIsOver(t *testing.T) {
	c := newStepped(t, 3, 3)
	leader, h := c.leftBehind(0)
	only := c.chunks(leader)[0]
	must(t, h.InstallSnapshot(t.Context(), only))
	c.settle()
	if err := h.InstallSnapshot(t.Context(), &wire.SnapshotChunk{To: 3, ID: only.ID, Seq: 1}); err == nil {
		t.Error("it takes another chunk")
	}
	must(t, h.InstallSnapshot(t.Context(), &wire.SnapshotChunk{To: 3, ID: only.ID + 1}))
	h.wantRows(fiveRows...)
}
