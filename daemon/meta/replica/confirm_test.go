package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func (h *steppedHost) compare(term *Tenure, key []byte) (row meta.Row, err error) {
	err = h.call(func(ctx context.Context) (err error) { row, err = term.Get(ctx, 0, key); return err })
	return row, err
}

func TestALeaderServesOnlyOnceItIsComparedWithTheJournal(t *testing.T) {
	h := newStepped(t, 1, 1).withJournal().begin()
	h.put("k")
	reach := journal.Mark{Term: h.r().core.term, Index: h.tenure.Changed()}
	h.restart()
	h.campaign()
	term := h.tenure
	term.SetMode(JournalOff)
	wantHeldBack := func(kind ashlar.Kind, cause error) {
		t.Helper()
		for _, err := range []error{h.get("k"), h.commit(simplePut("l", "v"))} {
			if !ashlar.Is(err, kind) || !errors.Is(err, cause) || term.Confirmed() {
				t.Errorf("%v, want %v", err, cause)
			}
		}
	}
	wantHeldBack(ashlar.Busy, errUnconfirmed)
	must(t, h.call(func(ctx context.Context) error { return term.Note(ctx, []byte("finding")) }))
	if row, err := h.compare(term, NoteKey()); err != nil || string(row.Value) != "finding" {
		t.Errorf("the note is %q: %v", row.Value, err)
	}
	if got, _, err := term.ReachMark(); got != reach || err != nil {
		t.Errorf("it reaches %v, want %v: %v", got, reach, err)
	}
	term.RolledBack()
	wantHeldBack(ashlar.Stale, errRolledBack)
	term.Confirm()
	if !term.Confirmed() || h.get("k") != nil {
		t.Error("it is confirmed, and does not serve")
	}
}

func TestTheComparisonReadsOnlyTheCurrentStateOfItsOwnReplica(t *testing.T) {
	c := newStepped(t, 3, 3).withJournal()
	h := c.begin()
	h.put("k")
	if _, err := h.compare(&Tenure{h: h.Host, r: &replica{}}, []byte("k")); !isNoReplica(err) {
		t.Errorf("in a term of another replica: %v", err)
	}
	h.cut = true
	c.on(2).lead()
	h.cut = false
	for _, when := range []string{"before it knows", "afterwards"} {
		if _, err := h.compare(h.tenure, []byte("k")); !isNotLeader(err) {
			t.Errorf("deposed, %s: %v", when, err)
		}
	}
}

func TestOnlyAConfirmedLeaderConfirmsAFollower(t *testing.T) {
	c := newStepped(t, 3, 3).withJournal()
	leader, follower := c.begin(), c.on(2)
	leader.r().confirmed.Store(false)
	follower.tick(1)
	if follower.r().confirmed.Load() {
		t.Error("it is confirmed by a leader that is not")
	}
	leader.tenure.Confirm()
	follower.tick(followRetryTicks)
	if !follower.r().confirmed.Load() {
		t.Error("it is not confirmed")
	}
}

func TestAReplicaThatIsLongWithoutALeaderIsComparedAgain(t *testing.T) {
	for _, tc := range []struct{ journaled, importing, stays bool }{{true, false, false}, {false, false, true}, {true, true, true}} {
		c := newStepped(t, 2, 2).withJournal()
		leader, h := c.begin(), c.on(2)
		if tc.journaled {
			must(t, leader.commit(putting(JournaledRow(1))))
		}
		h.tick(1)
		if tc.importing {
			c.edit(func(_ *topology.Map, sh *topology.Shard) { sh.Import = ashlar.ID{1} })
		}
		h.cut = true
		h.campaign()
		h.tick(returnTicks)
		if h.r().confirmed.Load() != tc.stays {
			t.Errorf("%+v: confirmed is %t", tc, !tc.stays)
		}
	}
}

// writeLog replaces the log of a replica by entries from index 10 on. A digit sets the term of the following
// ones. The letters are: election, configuration, write, lease, note, fork row, unknown command, damaged entry.
// Each has its index as its time.
func (h *steppedHost) writeLog(id ashlar.ReplicaID, entries string) (last uint64) {
	batch := h.db.NewBatch()
	must(h.c.t, batch.DeleteRange(logKey(id, 0), logKey(id+1, 0), nil))
	txns := map[rune]*meta.Txn{'w': simplePut("k", "v"), 'l': simplePut("elease", "v"), 'n': putting(meta.Put{Key: NoteKey()}), 'f': putting(journal.ForkRow())}
	last, term := 9, uint64(0)
	for _, kind := range entries {
		if '0' <= kind && kind <= '9' {
			term = uint64(kind - '0')
			continue
		}
		last++
		e := &raftpb.Entry{Index: new(last), Term: new(term)}
		if txn := txns[kind]; txn != nil {
			e.Data = encodeCommand(int64(last), txn)
		} else if kind != 'e' {
			e.Data = []byte{0}
		}
		if kind == 'c' {
			e.Type = raftpb.EntryConfChangeV2.Enum()
		}
		setEntry(batch, id, e)
		if kind == 'd' {
			must(h.c.t, batch.Set(logKey(id, last), make([]byte, 8), nil))
		}
	}
	must(h.c.t, batch.Commit(pebble.NoSync))
	return last
}

func TestElectionsAndFindingsDoNotAddToTheReach(t *testing.T) {
	h, r := newStepped(t, 1, 1).begin(), &replica{id: 7}
	for log, want := range map[string]struct {
		term, index uint64
		ms          int64
	}{
		"":         {0, 9, 0},
		"2ww":      {2, 11, 11},
		"2wl":      {2, 11, 11},
		"2wcn":     {2, 12, 10},
		"2w3e4ecf": {2, 10, 10},
		"2w3ew4en": {3, 12, 12},
		"2w3u":     {3, 11, 0},
		"2ce3e":    {0, 11, 0},
	} {
		got, at, err := h.reach(r, h.writeLog(r.id, log))
		if err != nil || got != (journal.Mark{Term: want.term, Index: want.index}) || at.IsZero() != (want.ms == 0) || want.ms != 0 && !at.Equal(time.UnixMilli(want.ms)) {
			t.Errorf("%q reaches %v at %v, want %v: %v", log, got, at, want, err)
		}
	}
	if _, _, err := h.reach(r, h.writeLog(r.id, "2wd3e")); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("a damaged entry: %v", err)
	}
}

func TestAStoppedHostRejectsEveryCall(t *testing.T) {
	h := newStepped(t, 1, 1).withJournal().begin()
	r, ctx := h.r(), t.Context()
	r.lastMark = r.mark()
	h.update.kept[r.id] = r
	h.stop()
	_, _, errReach := h.tenure.ReachMark()
	_, errRow := h.row("", r, []byte("k"))
	_, errRows := h.rows(ctx, "", r, &meta.ScanRequest{})
	_, errScan := h.Scan(ctx, 0, meta.ScanRequest{})
	_, errGet := h.Get(ctx, 0, []byte("k"))
	_, errPosition := h.position(ctx, 0)
	_, errReinstate := h.reinstate(r.id)
	for i, err := range []error{errReach, errRow, errRows, errScan, errGet, errPosition, errReinstate, h.Erase(r.id), h.InstallSnapshot(ctx, &wire.SnapshotChunk{To: r.id})} {
		if !errors.Is(err, errStopped) {
			t.Errorf("call %d: %v", i, err)
		}
	}
	if got := h.Retired(); len(got) != 1 || got[0].Mark != r.lastMark {
		t.Errorf("retired: %+v", got)
	}
}

// The first entry of the new term is not on disk yet.
func TestANewLeaderReadsOnceTheLogOfItsElectionIsCommitted(t *testing.T) {
	for _, committed := range []bool{false, true} {
		h := newStepped(t, 1, 1).withJournal().begin()
		if committed {
			h.sync()
		}
		h.restart()
		h.cfg.Journal = func(term *Tenure) { h.tenure, h.holdLog = term, true }
		h.campaign()
		if !h.r().leading.Load() || h.r().commitKnown() != committed {
			t.Errorf("committed %t: it leads %t, and reads %t", committed, h.r().leading.Load(), h.r().commitKnown())
		}
	}
}
