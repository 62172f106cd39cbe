package replica

import (
	"context"
	"errors"
	"math"
	"runtime"
	"testing"
	"testing/synctest"

	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

// resultOf reduces an error to one letter: the call Responds, Waits for the journal, or finds it Full.
func resultOf(t *testing.T, err error) string {
	t.Helper()
	_, rejected := errors.AsType[*meta.ConditionError](err)
	switch {
	case err == errWaits:
		return "W"
	case errors.Is(err, errJournalFull):
		return "F"
	case err != nil && !rejected && !ashlar.Is(err, ashlar.NotFound) && !ashlar.Is(err, ashlar.Invalid):
		t.Fatal(err)
	}
	return "R"
}

// The journal has the row "old", and lacks the row "new". Keys that begin with "e" are not covered.
func TestWhichCallsWaitForTheJournal(t *testing.T) {
	type call func(context.Context, meta.Store) error
	commit := func(txn *meta.Txn) call {
		return func(ctx context.Context, s meta.Store) error {
			txn.ID = ashlar.RequestID(ashlar.NewID())
			return s.Commit(ctx, 0, txn)
		}
	}
	get := func(key string) call {
		return func(ctx context.Context, s meta.Store) error { _, err := s.Get(ctx, 0, []byte(key)); return err }
	}
	scan := func(start, end string) call {
		return func(ctx context.Context, s meta.Store) error {
			_, err := s.Scan(ctx, 0, meta.ScanRequest{Start: []byte(start), End: []byte(end)})
			return err
		}
	}
	unjournaled := func(read call) call {
		return func(ctx context.Context, s meta.Store) error {
			return read(ctx, meta.Bind(s, meta.Options{Unjournaled: true}))
		}
	}
	replace := func(key string) call {
		return commit(&meta.Txn{Deletes: [][]byte{[]byte("k")}, Puts: []meta.Put{{Key: []byte(key)}}})
	}
	var plain meta.Options
	journaled, removal := meta.Options{Journaled: true}, meta.Options{Removal: true}
	single, three := newStepped(t, 1, 1).withJournal().begin(), newStepped(t, 3, 3).withJournal().begin()
	for _, tc := range []struct {
		name    string
		options meta.Options
		call    call
		deleted bool   // the journal lacks a deletion too
		want    string // while the journal is on, off and full
	}{
		{"put", plain, commit(simplePut("k", "v")), false, "WRF"},
		{"put", journaled, commit(simplePut("k", "v")), false, "WWF"},
		{"put", removal, commit(simplePut("k", "v")), false, "WRR"},
		{"put of a lease", plain, commit(simplePut("e", "v")), false, "RRR"},
		{"put of the journal", plain, commit(putting(meta.Put{Key: NoteKey()}, meta.Put{Key: []byte("k")})), false, "WRW"},
		{"add", plain, commit(&meta.Txn{Adds: []meta.Add{{Key: []byte("count"), Delta: 1}}}), false, "WRF"},
		{"invalid add", plain, commit(&meta.Txn{Adds: []meta.Add{{Key: []byte("old"), Delta: 1}}}), false, "RRF"},
		{"failed condition", plain, commit(&meta.Txn{Conds: []meta.Cond{{Key: []byte("new"), Kind: meta.CondAbsent}}, Puts: []meta.Put{{Key: []byte("new")}}}), false, "WRF"},
		{"delete", plain, commit(deleting("k")), false, "WRR"},
		{"delete", journaled, commit(deleting("k")), false, "WWF"},
		{"delete into the trash", plain, replace(string(trash.Kind)), false, "WRR"},
		{"delete with a new row", plain, replace("l"), false, "WRF"},
		{"get of old", plain, get("old"), true, "RRR"},
		{"get of new", plain, get("new"), false, "WRR"},
		{"get of new", journaled, get("new"), false, "WWW"},
		{"get of new", journaled.With(removal), get("new"), false, "WWR"},
		{"unjournaled get of new", plain, unjournaled(get("new")), false, "RRR"},
		{"get of an absent row", plain, get("absent"), false, "RRR"},
		{"get of a deleted row", plain, get("removed"), true, "WRR"},
		{"get of a lease", plain, get("elease"), true, "RRR"},
		{"scan of old", plain, scan("old", "p"), false, "RRR"},
		{"scan of new", plain, scan("new", "p"), false, "WRR"},
		{"scan after a deletion", plain, scan("r", "s"), true, "WRR"},
		{"scan of the leases", plain, scan("e", "f"), true, "RRR"},
		{"scan beyond the leases", plain, scan("e", "f\x00"), true, "WRR"},
		{"scan beyond the leases", plain, scan("e", "f\x00"), false, "RRR"},
		{"scan without an end", plain, scan("e", ""), false, "WRR"},
		{"scan without a start", plain, scan("", "o"), false, "WRR"},
	} {
		for _, h := range []*steppedHost{single, three} {
			got, want := "", tc.want
			if h == three && !tc.options.Journaled {
				want = "RRR"
			}
			for _, mode := range []JournalMode{JournalOn, JournalOff, JournalFull} {
				h.tenure.SetMode(JournalOff)
				h.put("removed", "old")
				h.tenure.SetDurable(h.tenure.Changed())
				h.put("new", "elease")
				if tc.deleted {
					must(t, h.commit(deleting("removed")))
				}
				h.tenure.SetMode(mode)
				got += resultOf(t, h.call(func(ctx context.Context) error { return tc.call(ctx, meta.Bind(h.Host, tc.options)) }))
			}
			if got != want {
				t.Errorf("%s with %+v on %d replicas: %s, want %s", tc.name, tc.options, len(h.c.hosts), got, want)
			}
		}
	}
}

func TestAChangeOfAccessWaitsForTheReserveOfFullDisks(t *testing.T) {
	single, three := newStepped(t, 1, 1).withJournal().begin(), newStepped(t, 3, 3).withJournal().begin()
	for _, h := range []*steppedHost{single, three} {
		commit := func(removal bool, key string) error {
			return h.call(func(ctx context.Context) error {
				return meta.Bind(h.Host, meta.Options{Removal: removal}).Commit(ctx, 0, simplePut(key, "v"))
			})
		}
		h.tenure.SetMode(JournalFull)
		h.tenure.SetAccessSpace(600, 1000)
		if removal, addition := commit(true, "ik"), commit(false, "ik"); removal != errWaits || !errors.Is(addition, errReserveFull) {
			t.Errorf("in the second half of the reserve, a removal returns %v and an addition %v", removal, addition)
		}
		h.tenure.SetAccessSpace(1000, 1000)
		if access, object := commit(true, "Bk"), commit(true, "o"); access != errWaits || object != nil {
			t.Errorf("without a reserve, removing access returns %v and removing an object %v", access, object)
		}
		h.tenure.SetAccessFailed(math.MaxUint64)
		if err := commit(true, "iunsaved"); !meta.IsUnsaved(err) || h.get("iunsaved") != nil {
			t.Errorf("a removal that is not saved returns %v, and its row %v", err, h.get("iunsaved"))
		}
		stale := simplePut("ik", "v")
		stale.Conds = []meta.Cond{{Key: []byte("ik"), Kind: meta.CondAbsent}}
		err := h.call(func(ctx context.Context) error {
			return meta.Bind(h.Host, meta.Options{Removal: true}).Commit(ctx, 0, stale)
		})
		if _, rejected := errors.AsType[*meta.ConditionError](err); !rejected {
			t.Errorf("a removal whose condition fails returns %v", err)
		}
	}
}

func TestRunningCallsCountAgainstTheReserve(t *testing.T) {
	h := newStepped(t, 3, 3).withJournal().begin()
	h.tenure.SetMode(JournalFull)
	h.tenure.SetAccessSpace(0, 3*accessBytes(simplePut("i1", "v")))
	ctx, cancel := context.WithCancel(t.Context())
	first := make(chan error)
	go func() { first <- h.Commit(ctx, 0, simplePut("i1", "v")) }()
	for !signalled(h.tenure.Waiters()) {
		h.c.settle()
		runtime.Gosched()
	}
	if err := h.commit(simplePut("i2", "v")); !errors.Is(err, errReserveFull) {
		t.Errorf("beside a running call: %v", err)
	}
	cancel()
	<-first
	if err := h.commit(simplePut("i2", "v")); err != errWaits {
		t.Errorf("after that call: %v", err)
	}
}

func TestAShardWaitsWhileOneOfItsListsHasFewVoters(t *testing.T) {
	h := &Host{cfg: Config{Journal: func(*Tenure) {}}}
	h.newest.Store(&topology.Map{})
	for voters, want := range map[[2]int]bool{{2, 0}: true, {3, 0}: false, {3, 1}: true, {3, 2}: true, {3, 3}: false, {2, 3}: true} {
		r := &replica{}
		r.conf.Store(&confSeen{conf: &raftpb.ConfState{Voters: make([]uint64, voters[0]), VotersOutgoing: make([]uint64, voters[1])}})
		if got := h.synchronous(meta.Options{}, r); got != want || h.synchronous(meta.Options{Import: ashlar.ID{1}}, r) {
			t.Errorf("%d voters and %d outgoing ones: %t", voters[0], voters[1], got)
		}
	}
}

func TestWaitersAreReleased(t *testing.T) {
	for name, tc := range map[string]struct {
		event func(*Tenure)
		want  func(error) bool
	}{
		"the journal arrives": {func(term *Tenure) { term.SetDurable(10) }, func(err error) bool { return err == nil }},
		"the journal is full": {func(term *Tenure) { term.SetMode(JournalFull) }, func(err error) bool { return err == nil }},
		"the term ends":       {func(term *Tenure) { term.r.stopLeading() }, isNotLeader},
	} {
		synctest.Test(t, func(t *testing.T) {
			term := &Tenure{r: &replica{}, waiters: make(chan struct{}, 1)}
			term.ctx, term.end = context.WithCancel(t.Context())
			term.r.tenure.Store(term)
			results := make(chan error, 2)
			for range cap(results) {
				go func() { results <- term.Await(t.Context(), 10) }()
				synctest.Wait()
			}
			term.SetDurable(9)
			term.SetDurable(8)
			synctest.Wait()
			if len(results) > 0 || term.Durable() != 9 {
				t.Fatalf("%d waiters are released at index %d", len(results), term.Durable())
			}
			tc.event(term)
			for range cap(results) {
				if err := <-results; !tc.want(err) {
					t.Errorf("%s: %v", name, err)
				}
			}
		})
	}
}

func TestWhenAJournalIsBehind(t *testing.T) {
	const end = 10
	for _, tc := range []struct {
		applied, changed uint64
		want             bool
	}{
		{end, end, false}, {end + 1, end + 1, true}, {end + 1, end, false},
		{end, end + 1, false}, // the change is not visible yet
		{end + journalIdleEntries, end, false}, {end + journalIdleEntries + 1, end, true},
	} {
		term := &Tenure{r: &replica{machine: &machine{}}}
		term.r.machine.applied.Store(tc.applied)
		term.r.machine.journal.changed.Store(tc.changed)
		if got := term.Behind(end); got != tc.want {
			t.Errorf("%+v: %t", tc, got)
		}
	}
}

func TestTheJournalIsToldOfItsTerm(t *testing.T) {
	c := newStepped(t, 3, 3).withJournal()
	h := c.begin()
	term := h.tenure
	h.put("k")
	if !signalled(term.Changes()) || term.Changed() != h.r().machine.applied.Load() || !term.Listed() {
		t.Errorf("after a write: changed at %d, listed %t", term.Changed(), term.Listed())
	}
	term.SetDurable(term.Changed())
	h.put("elease")
	if signalled(term.Changes()) {
		t.Error("a row that the journal leaves out wakes it")
	}
	c.on(2).lead()
	if term.Context().Err() == nil || c.on(2).tenure.Context().Err() != nil {
		t.Error("the terms do not follow the leadership")
	}
	// Nobody knows what the journal has of a write whose term is over.
	if err := h.committed(t.Context(), meta.Options{Journaled: true}, h.r(), nil, simplePut("k", "v"), nil); !isNotLeader(err) {
		t.Errorf("a write without a term: %v", err)
	}
}

func TestAfterARestartEverythingMayBeMissingFromTheJournal(t *testing.T) {
	h := newStepped(t, 1, 1).withJournal().begin()
	h.put("k")
	must(t, h.commit(deleting("k")))
	deleted := h.tenure.Changed()
	h.sync()
	h.restart()
	h.lead()
	h.tenure.SetMode(JournalOn)
	h.tenure.SetDurable(deleted - 1)
	if h.get("k") != errWaits || !h.tenure.Behind(deleted-1) {
		t.Error("the deletion counts as journaled")
	}
	h.tenure.SetDurable(deleted)
	if !ashlar.Is(h.get("k"), ashlar.NotFound) {
		t.Error("the deletion is journaled, and not shown")
	}
}

func TestAFollowerShowsOnlyWhatItKnowsAsJournaled(t *testing.T) {
	c := newStepped(t, 2, 2).withJournal()
	leader, follower := c.begin(), c.on(2)
	get := func(key string) error {
		return follower.call(func(ctx context.Context) error {
			_, _, err := follower.GetAt(ctx, 0, []byte(key), meta.At{})
			return err
		})
	}
	leader.put("old")
	must(t, get("old")) // there is no journal yet
	must(t, leader.commit(putting(JournaledRow(leader.tenure.Changed()))))
	leader.put("new")
	for range 2 {
		if errOld, errNew := get("old"), get("new"); errOld != nil || !isNotLeader(errNew) {
			t.Errorf("a journaled row: %v; a later one: %v", errOld, errNew)
		}
		follower.sync()
		follower.restart()
		leader.tick(heartbeatTicks)
	}
}

func TestWritesAfterARestoreWaitForTheFirstJournal(t *testing.T) {
	for name, begin := range map[string]func(*steppedHost){
		"it is written":   func(h *steppedHost) { h.tenure.SetDurable(1) },
		"it is continued": func(h *steppedHost) { h.tenure.ContinuesJournal() },
		"an earlier term has recorded it": func(h *steppedHost) {
			must(t, h.commit(putting(JournaledRow(1))))
			h.c.on(2).lead()
			h.lead()
			h.tenure.SetMode(JournalOn)
		},
	} {
		c := newStepped(t, 3, 3).withJournal()
		c.tm.Restore = topology.Restore{Run: ashlar.ID{1}}
		h := c.begin()
		h.tenure.SetMode(JournalOn)
		if err := h.commit(simplePut("k", "v")); err != errWaits {
			t.Errorf("without a journal: %v", err)
		}
		begin(h)
		if err := h.commit(simplePut("k", "v")); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAFullVolumeRejectsOnlyNewTransactionsThatAddRows(t *testing.T) {
	c, full := newStepped(t, 1, 1), error(nil)
	c.config.Room = func() error { return full }
	h := c.begin()
	applied, replacing := simplePut("k", "v"), deleting("k")
	replacing.Puts = []meta.Put{{Key: []byte("l")}}
	applied.ID = ashlar.RequestID{2}
	must(t, h.commit(applied))
	h.r().machine.state.dedupe++ // the first answer is now one of the earlier generation
	newer := simplePut("m", "v")
	must(t, h.commit(newer))
	full = ashlar.E("test", "", ashlar.Full, nil)
	must(t, h.commit(newer), h.commit(applied), h.commit(replacing), h.commit(putting(JournaledRow(1))))
	for _, id := range []ashlar.RequestID{{1}, {3}} {
		if err := h.commit(&meta.Txn{ID: id, Puts: applied.Puts}); err != full {
			t.Errorf("a new transaction: %v", err)
		}
	}
	if h.answered(t.Context(), meta.Options{Import: ashlar.ID{1}}, h.r(), applied.ID) {
		t.Error("a call that may not read learns of an answer")
	}
}
