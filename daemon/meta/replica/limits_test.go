package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestAGenerationOfAnswersEndsWhenBothBoundsArePassed(t *testing.T) {
	db, _ := openMachine(t, vfs.NewMem())
	defer db.Close()
	for _, tc := range []struct {
		ms   int64
		txns uint64 // with the next one
		ends bool
	}{{rememberMS, rememberTxns + 1, true}, {rememberMS - 1, rememberTxns + 1, false}, {rememberMS, rememberTxns, false}} {
		m := &machine{id: 1, state: appliedState{clockMS: tc.ms, dedupeTxns: tc.txns - 1}}
		m.advanceClock(newApplyBatch(db), 1e12)
		if (m.state.dedupe == 1) != tc.ends || m.state.clockMS != tc.ms {
			t.Errorf("%+v: %+v", tc, m.state)
		}
	}
}

func TestAnswersOfTwoGenerationsAreKept(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	answers := append(machinePrefix(1, 1), partAnswers)
	var txns []*meta.Txn
	for generation := range 4 {
		txn := &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Adds: []meta.Add{{Key: []byte("count"), Delta: 1}}}
		txns = append(txns, txn)
		for range 2 {
			for _, txn := range txns[max(generation-1, 0):] {
				must(t, h.commit(txn))
			}
			row, err := h.row("", h.r(), []byte("count"))
			must(t, err)
			if counterOf(row) != int64(len(txns)) || h.stored(answers) != min(len(txns), 2) {
				t.Fatalf("generation %d: %d are applied, and %d answers kept", generation, counterOf(row), h.stored(answers))
			}
			h.sync()
			h.restart()
			h.lead()
		}
		s := &h.r().machine.state
		s.clockMS, s.dedupeTxns = s.clockMS+rememberMS, rememberTxns
	}
}

func TestTheApplierReadsNothingForANewTransactionWithKnownGuardsAndCounters(t *testing.T) {
	h := flushed(t, false)
	txn := func() *meta.Txn {
		return &meta.Txn{
			ID:    ashlar.RequestID(ashlar.NewID()),
			Conds: []meta.Cond{{Key: []byte("a"), Kind: meta.CondExists}}, Adds: []meta.Add{{Key: []byte("count"), Delta: 1}},
		}
	}
	for _, when := range []string{"after a start", "in the next generation"} {
		if when == "after a start" {
			h.restart()
			h.lead()
		} else {
			h.r().machine.state.clockMS, h.r().machine.state.dedupeTxns = 2*rememberMS, rememberTxns
		}
		must(t, h.commit(txn()), h.db.Flush())
		h.holdApply = true
		h.propose(txn())
		h.readsLeft.Store(0)
		must(t, h.applyTasks(h.applyQueue.take(nil)))
		h.holdApply = false
		if h.readsLeft.Load() != 0 {
			t.Errorf("%s: %d reads", when, -h.readsLeft.Load())
		}
	}
}

func TestAStartReadsABoundedNumberOfAnswers(t *testing.T) {
	db, m := openMachine(t, vfs.NewMem())
	defer db.Close()
	b := newApplyBatch(db)
	for n := range uint64(filterLoadMax + 1) {
		binary.BigEndian.PutUint64(b.txn.ID[:], n)
		must(t, b.batch.Set(m.answerKey(b, 0), nil, nil))
		if n+1 < filterLoadMax {
			continue
		}
		must(t, b.commit(), m.loadSeen(db))
		if seen := m.seen[0]; (seen != nil) != (n < filterLoadMax) || seen != nil && !seen.maybe(b.txn.ID) {
			t.Errorf("%d answers: a filter is kept %t, or lacks the last", n+1, seen != nil)
		}
		b = newApplyBatch(db)
	}
	m.state.dedupe++
	must(t, m.loadSeen(db))
	if m.seen[0] == nil || m.seen[1] != nil {
		t.Error("the bound does not apply to each generation by itself")
	}
}

func TestACounterIsWrittenOncePerBatch(t *testing.T) {
	db, m := openMachine(t, vfs.NewMem())
	defer db.Close()
	b := newApplyBatch(db)
	for index := range uint64(3) {
		m.owe(b, index, []byte("count"), make([]byte, 8))
		m.set(b, index, []byte("count"), nil)
		m.owe(b, index, []byte("count"), make([]byte, 8))
	}
	b.settle()
	if b.batch.Count() != 3+1 {
		t.Errorf("%d writes for three puts and a counter", b.batch.Count())
	}
}

func TestStoredStatesAndAnswersAreDecodedExactly(t *testing.T) {
	state := appliedState{1, 2, 3, 4, 5, 6, 7, 8, 9, &raftpb.ConfState{}}
	b, err := state.encode()
	must(t, err)
	for n := range len(b) {
		if got, err := decodeAppliedState(b[:n]); err == nil {
			t.Errorf("%d bytes are decoded as %+v", n, got)
		}
	}
	for version, want := range map[byte]ashlar.Epoch{stateVersion: 9, stateVersionFirst: 0} {
		got, err := decodeAppliedState(append([]byte{version}, b[1:len(b)-int(stateVersion-version)]...))
		got.conf, state.confMoved = state.conf, want
		if err != nil || got != state {
			t.Errorf("version %d is decoded as %+v: %v", version, got, err)
		}
	}
	if _, err := decodeAppliedState(append([]byte{stateVersion + 1}, b[1:]...)); err == nil {
		t.Error("a newer version is decoded")
	}
	for stored, want := range map[string]*outcome{
		"\x01": {code: answerApplied}, "\x02\x05": {code: answerCondition, cond: 5}, "\x03": {code: answerNoCounter},
		"": nil, "\x00": nil, "\x02": nil, "\x04": nil,
	} {
		if got, err := decodeAnswer([]byte(stored)); (err != nil) != (want == nil) || want != nil && got != *want {
			t.Errorf("%q is decoded as %+v: %v", stored, got, err)
		}
	}
}

func TestEveryEntryIsAppliedOnceAndInOrder(t *testing.T) {
	h := newStepped(t, 1, 1).begin() // it has applied entry 2
	r, conf := h.r(), h.r().machine.state.conf
	unknown := entryOf(3, 1, simplePut("k", "v"))
	unknown.Data = append(unknown.Data, 0)
	change := &raftpb.Entry{Index: new(uint64(3)), Type: raftpb.EntryConfChangeV2.Enum()}
	must(t, h.applyTasks([]applyTask{{r: r, entries: []*raftpb.Entry{unknown}}, {r: r, entries: []*raftpb.Entry{change}, confIndex: 3}}))
	h.wantRows()
	if r.machine.state.conf != conf || r.machine.applied.Load() != 3 || r.machine.applying.Load() != 3 {
		t.Errorf("after an unknown command and a repeated entry: %+v", r.machine.state)
	}
	if err := h.applyTasks([]applyTask{{r: r, entries: emptyEntries(5, 5)}}); err == nil {
		t.Error("an entry is skipped")
	}
}

// The repetition has the id of a rejected transaction, and fewer conditions.
func TestARepeatedIDGetsTheRememberedAnswer(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	first := &meta.Txn{ID: ashlar.RequestID{1}, Conds: []meta.Cond{{Key: []byte("a"), Kind: meta.CondAbsent}, {Key: []byte("b"), Kind: meta.CondExists}}, Puts: simplePut("k", "v").Puts}
	for _, txn := range []*meta.Txn{first, {ID: first.ID, Conds: first.Conds[:1], Puts: first.Puts}} {
		if err := h.commit(txn); !reflect.DeepEqual(err, &meta.ConditionError{Index: 1}) {
			t.Errorf("with %d conditions: %v", len(txn.Conds), err)
		}
	}
}

func TestARepetitionInTheSameBatchGetsTheSameAnswer(t *testing.T) {
	db, m := openMachine(t, vfs.NewMem())
	defer db.Close()
	count := []byte("count")
	txn := &meta.Txn{Puts: []meta.Put{{Key: count, Value: binary.LittleEndian.AppendUint64(nil, 5)}}, Adds: []meta.Add{{Key: count, Delta: 1}}}
	codes := applyAll(t, db, m, []*raftpb.Entry{entryOf(1, 1, txn), entryOf(2, 1, txn)})
	c, _, err := m.get(newApplyBatch(db), count)
	must(t, err)
	if !slices.Equal(codes, []byte{answerApplied, answerApplied}) || c.version != 1 || counterOf(meta.Row{Value: c.value}) != 6 {
		t.Errorf("answers %v, and the counter is %+v", codes, c)
	}
}

func TestAHostChecksEachReadItself(t *testing.T) {
	c := newStepped(t, 2, 2)
	leader := c.begin()
	if _, err := c.on(2).Scan(t.Context(), 0, meta.ScanRequest{}); !isNotLeader(err) {
		t.Errorf("a scan of a follower: %v", err)
	}
	errScan := leader.call(func(ctx context.Context) error {
		_, err := leader.Scan(ctx, 0, meta.ScanRequest{Limit: -1})
		return err
	})
	if errGet := leader.get(""); !ashlar.Is(errGet, ashlar.Invalid) || !ashlar.Is(errScan, ashlar.Invalid) {
		t.Errorf("an empty key: %v; a negative limit: %v", errGet, errScan)
	}
}

func TestAPageEndsAtItsSize(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	h.put("b")
	for size, want := range map[int]string{scanBytesMax - 1: "", scanBytesMax: "b"} {
		must(t, h.db.Set(append(machinePrefix(1, 1), partRows, 'a'), make([]byte, 8+size-1), nil))
		if page, err := h.rows(t.Context(), "", h.r(), &meta.ScanRequest{}); err != nil || string(page.Next) != want {
			t.Errorf("after %d bytes, the next page begins at %q: %v", size, page.Next, err)
		}
	}
}

func TestALongScanEndsWithItsContext(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	txn := putting()
	for i := range scanCheckRows {
		txn.Puts = append(txn.Puts, meta.Put{Key: fmt.Append(nil, i)})
	}
	must(t, h.commit(txn))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := h.rows(ctx, "", h.r(), &meta.ScanRequest{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// The row of the guard appears or disappears during the read.
func TestAGuardMustHoldForTheWholeRead(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	for _, exists := range []bool{false, true} {
		for _, change := range []*meta.Txn{simplePut("guard", "v"), deleting("guard")} {
			_, err := guarded(h.Host, "", h.r(), meta.Guard{Key: []byte("guard"), Exists: exists}, func() (int, error) { return 0, h.commit(change) })
			_, rejected := errors.AsType[*meta.ConditionError](err)
			if want := exists || len(change.Puts) > 0; rejected != want {
				t.Errorf("must exist %t, and %+v: %v", exists, change, err)
			}
			if exists {
				h.put("guard")
			}
		}
	}
}

func TestLostReplicasAreListedInOrder(t *testing.T) {
	h, want := &Host{}, []ashlar.ReplicaID{}
	byID := map[ashlar.ReplicaID]*replica{}
	for id := range ashlar.ReplicaID(30) {
		byID[id] = &replica{}
		byID[id].lost.Store(id%3 == 1)
		byID[id].failed.Store(id%3 == 2)
		if id%3 != 0 {
			want = append(want, id)
		}
	}
	h.byID.Store(&byID)
	if !slices.Equal(h.Lost(), want) {
		t.Errorf("%v, want %v", h.Lost(), want)
	}
}

func TestABatchOfTheApplierEndsAtItsSize(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	h.put("k")
	r := h.r()
	rowOf := func(size int) applyTask {
		txn := putting(meta.Put{Key: []byte("k"), Value: make([]byte, size)})
		return applyTask{r: r, entries: []*raftpb.Entry{entryOf(r.machine.state.index+1, 1, txn)}}
	}
	const sample = 3 * ashlar.MiB
	b, probe := newApplyBatch(h.db), &machine{id: r.id, state: r.machine.state}
	_, _, _, err := probe.applyEntry(b, rowOf(sample).entries[0], r.awaited)
	must(t, err, probe.saveState(b.batch))
	overhead := b.batch.Len() - sample
	for size, want := range map[int]int{applyBatchBytesMax - 1: 2, applyBatchBytesMax: 1} {
		if n, err := h.applySome([]applyTask{rowOf(size - overhead), {r: r}}); err != nil || n != want {
			t.Errorf("%d tasks are applied after %d bytes, want %d: %v", n, size, want, err)
		}
	}
}

func TestTheShortestCollapsedPrefixCounts(t *testing.T) {
	rule := func(from int, delim string) meta.Collapse { return meta.Collapse{From: from, Delim: []byte(delim)} }
	for _, tc := range []struct {
		rules []meta.Collapse
		want  string
	}{
		{[]meta.Collapse{rule(0, "/")}, "a/"},
		{[]meta.Collapse{rule(1, "/")}, "a/"},
		{[]meta.Collapse{rule(2, "/")}, "a/b./"},
		{[]meta.Collapse{rule(2, "/"), rule(0, ".")}, "a/b."},
		{[]meta.Collapse{rule(0, "."), rule(2, "/")}, "a/b."},
		{[]meta.Collapse{rule(6, "c"), rule(99, "c"), rule(2, "x")}, ""},
	} {
		const key = "a/b./c"
		if got := key[:collapsedBytes([]byte(key), tc.rules)]; got != tc.want {
			t.Errorf("%+v: %q", tc, got)
		}
	}
}
