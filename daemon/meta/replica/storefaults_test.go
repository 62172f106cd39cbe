package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// uncached makes each look at a flushed row cost a read, and nothing else reads. Separate values cost another
// one. The product does not separate them, and pebble.DB.Get returns an empty value if that read fails.
func (c *stepped) uncached(separateValues bool) *stepped {
	cache := pebble.NewCache(0)
	c.t.Cleanup(cache.Unref)
	c.config.Pebble = func(o *pebble.Options) {
		o.Cache, o.DisableTableStats, o.DisableAutomaticCompactions = cache, true, true
		o.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
			return pebble.ValueSeparationPolicy{Enabled: separateValues, MinimumSize: 1, MaxBlobReferenceDepth: 10}
		}
	}
	return c
}

// failEachRead runs op once for each of its reads, which fails. It must return an error, or its usual result.
func (h *steppedHost) failEachRead(name string, op func() (any, error)) {
	h.c.t.Helper()
	want, err := op()
	must(h.c.t, err)
	defer h.readsLeft.Store(0)
	for n := int64(1); ; n++ {
		h.readsLeft.Store(n)
		got, err := op()
		if h.readsLeft.Load() > 0 {
			if n == 1 {
				h.c.t.Errorf("%s reads nothing", name)
			}
			return
		}
		if err == nil && fmt.Sprint(got) != fmt.Sprint(want) || ashlar.Is(err, ashlar.NotFound) {
			h.c.t.Errorf("%s, read %d fails: %v, %v; want an error, or %v", name, n, got, err, want)
		}
		if _, rejected := errors.AsType[*meta.ConditionError](err); rejected {
			h.c.t.Errorf("%s, read %d fails: %v", name, n, err)
		}
	}
}

// flushed returns a leader with all kinds of rows in its tables.
func flushed(t *testing.T, separateValues bool) *steppedHost {
	h := newStepped(t, 2, 2).withJournal().uncached(separateValues).begin()
	lineage := journal.Lineage{{From: journal.Mark{Session: 4}, To: 5}}
	must(t, h.commit(putting(journal.SessionRow(5), lineage.Row(), JournaledRow(2))))
	must(t, h.commit(&meta.Txn{ID: ashlar.RequestID{1}, Adds: []meta.Add{{Key: []byte("count"), Delta: 3}}}))
	h.put("a", "b", "elease")
	must(t, h.db.Flush())
	return h
}

func TestAFailedReadNeverPassesForAnAbsentRow(t *testing.T) {
	h := flushed(t, true)
	read := func(guard meta.Guard, do func(context.Context, meta.Store) (any, error)) func() (any, error) {
		return func() (result any, err error) {
			err = h.call(func(ctx context.Context) (err error) {
				result, err = do(ctx, meta.Bind(h.Host, meta.Options{Guard: guard}))
				return err
			})
			return result, err
		}
	}
	for _, guard := range []meta.Guard{{}, {Key: []byte("b"), Exists: true}} {
		h.failEachRead("get", read(guard, func(ctx context.Context, s meta.Store) (any, error) { return s.Get(ctx, 0, []byte("a")) }))
		h.failEachRead("scan", read(guard, func(ctx context.Context, s meta.Store) (any, error) { return s.Scan(ctx, 0, meta.ScanRequest{}) }))
	}
	h.failEachRead("position", func() (any, error) { return h.backup(wire.BackupRequest{Step: wire.BackupPosition}) })
	h.failEachRead("snapshot", func() (any, error) {
		var rows []byte
		var index uint64
		h.c.sendChunk = func(chunk *wire.SnapshotChunk, _ func() error) error {
			rows, index = append(rows, chunk.Rows...), chunk.Last.GetSnapshot().GetMetadata().GetIndex()
			return nil
		}
		err := h.sendSnapshot(t.Context(), h.r(), 2, &raftpb.Message{}, func(int) {})
		return []any{rows, index}, err
	})
}

func TestAFailedReadIsNotReportedAsDamage(t *testing.T) {
	h := flushed(t, true)
	for name, read := range map[string]func() (any, error){
		"scan":  func() (any, error) { return h.rows(t.Context(), "", h.r(), &meta.ScanRequest{}) },
		"reach": func() (any, error) { mark, _, err := h.reach(h.r(), h.r().core.store.last); return mark, err },
	} {
		h.failEachRead(name, func() (any, error) {
			result, err := read()
			if ashlar.Is(err, ashlar.Corrupt) {
				t.Errorf("%s: %v", name, err)
			}
			return result, err
		})
	}
}

// stateOf describes what a start has loaded.
func stateOf(r *replica) string {
	m := r.machine
	return fmt.Sprint(r.mark(), r.core.marks, r.core.bornWith, r.core.returning, r.lost.Load(), r.disk, m.history.handovers(),
		m.journal.journaled.Load(), m.seen[0] == nil || m.seen[0].maybe(ashlar.RequestID{1}))
}

func TestAFailedReadFailsTheStart(t *testing.T) {
	h := flushed(t, false)
	must(t, h.db.Set(replicaKey(kindLost, 1), []byte{0}, nil), h.db.Flush())
	h.powerCut()
	saved := h.fs
	h.failEachRead("start", func() (any, error) {
		h.fs = saved.CrashClone(crashAll)
		defer h.powerCut()
		if err := h.open(); err != nil {
			return nil, err
		}
		return fmt.Sprint(stateOf(h.r()), h.gone), nil
	})
	if h.logs.count("meta-close") > 0 {
		t.Errorf("a start leaves something open: %s", h.logs.text)
	}
}

func TestAFailedReadGivesNoStoreToAnotherHost(t *testing.T) {
	h := flushed(t, false)
	h.powerCut()
	other := h.c.on(2)
	other.powerCut()
	for n := int64(1); other.readsLeft.Load() <= 0; n++ {
		other.fs = h.fs.CrashClone(crashAll)
		other.readsLeft.Store(n)
		if other.open() == nil {
			t.Fatalf("read %d fails, and it starts", n)
		}
	}
}

// A replica that guessed would differ from the others for ever.
func TestAFailedReadFailsTheTransaction(t *testing.T) {
	h := flushed(t, false)
	count, limit := []byte("count"), []byte("elimit")
	must(t, h.commit(putting(meta.Put{Key: limit, Value: []byte{3, 0, 0, 0, 0, 0, 0, 0}})), h.db.Flush())
	for name, txn := range map[string]meta.Txn{
		"a repetition": {ID: ashlar.RequestID{1}, Deletes: [][]byte{count}},
		"a condition":  {Conds: []meta.Cond{{Key: []byte("a"), Kind: meta.CondAbsent}}, Deletes: [][]byte{[]byte("a")}},
		"a limit":      {Conds: []meta.Cond{{Key: []byte("b"), Kind: meta.CondExists}, {Key: limit, Kind: meta.CondWithin, Sums: [][][]byte{{count}}}}},
		"an excess":    {Conds: []meta.Cond{{Key: limit, Kind: meta.CondWithin, Sums: [][][]byte{{count, count}}}}},
		"an add":       {Adds: []meta.Add{{Key: count, Delta: 1}}},
	} {
		h.failEachRead(name, func() (any, error) {
			r := h.newReplica(0, 1)
			r.machine = &machine{id: 1, state: h.r().machine.state}
			r.await(txn.ID)
			b := newApplyBatch(h.db)
			told, err := r.apply(b, &applyTask{entries: []*raftpb.Entry{entryOf(r.machine.state.index+1, 1, &txn)}}, nil)
			if err != nil {
				return nil, err
			}
			b.settle()
			return []any{told[0].out.code, told[0].out.cond, told[0].out.row != nil, b.batch.Repr()}, nil
		})
	}
}

// breakWrites makes every write of the store fail.
func (h *steppedHost) breakWrites() {
	h.sync()
	db, err := pebble.Open("/db", &pebble.Options{FS: h.fs.CrashClone(crashAll), ReadOnly: true, Logger: quiet{}})
	must(h.c.t, err, h.db.Close())
	h.db = db
}

func (h *steppedHost) wantFailed(what string, want error) {
	h.c.t.Helper()
	if err := h.failed.Load(); err == nil || !errors.Is(*err, want) || len(h.Lost()) != 1 {
		h.c.t.Errorf("%s: the store has not failed with %v, or its replica is not lost", what, want)
	}
}

func TestAFailedWriteOrReadStopsTheHostAndIsNotAcknowledged(t *testing.T) {
	for name, task := range map[string]logTask{"an entry": {entries: []*raftpb.Entry{{}}}, "a snapshot": {install: &staged{}}, "an erasure": {erase: true}} {
		h := newStepped(t, 1, 1).begin()
		h.breakWrites()
		task.r = h.r()
		h.logQueue.put(0, task)
		h.writeLogs(h.ctx)
		h.wantFailed(name, pebble.ErrReadOnly)
		if len(h.events.take(nil)) > 0 {
			t.Errorf("%s counts as written", name)
		}
	}
	for _, want := range []error{pebble.ErrReadOnly, errorfs.ErrInjected} {
		h := flushed(t, false)
		txn := &meta.Txn{Adds: []meta.Add{{Key: []byte("other"), Delta: 1}}, Conds: []meta.Cond{{Key: []byte("a"), Kind: meta.CondExists}}}
		answer := h.r().await(txn.ID)
		h.holdApply = true
		h.propose(txn)
		if want == pebble.ErrReadOnly {
			h.breakWrites()
		} else {
			h.readsLeft.Store(1)
		}
		h.applyLogs(h.ctx)
		h.wantFailed("a transaction", want)
		if len(answer) > 0 {
			t.Errorf("%v: the caller is told %v", want, <-answer)
		}
	}
	h := unanswered(t)
	h.breakWrites()
	h.receive(response(2, wire.Birth{Voters: firstThree}), response(3, wire.Birth{Voters: firstThree}))
	h.wantFailed("a first start", pebble.ErrReadOnly)
}

func TestAFailedWriteIsReturned(t *testing.T) {
	c := newStepped(t, 2, 1).withJournal()
	h := c.begin()
	must(t, h.commit(putting(journal.SessionRow(5))))
	r := h.r()
	c.list(replicaOf(2))
	h.breakWrites()
	if err := h.Erase(1); !errors.Is(err, pebble.ErrReadOnly) || len(h.Retired()) != 1 {
		t.Errorf("an erasure: %v", err)
	}
	if err := h.install(&logTask{r: r, install: &staged{r.machine.state}}); !errors.Is(err, pebble.ErrReadOnly) {
		t.Errorf("a snapshot: %v", err)
	}
	if _, err := h.reinstate(1); !errors.Is(err, pebble.ErrReadOnly) {
		t.Errorf("a start: %v", err)
	}
}

func TestADamagedRecordFailsTheStart(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	h.put("k")
	h.sync()
	h.powerCut()
	saved := h.fs
	for name, record := range map[string]meta.Put{
		"a birth without a shard": {Key: replicaKey(kindBorn, 1), Value: make([]byte, 3)},
		"a birth with a cut id":   {Key: replicaKey(kindBorn, 1), Value: make([]byte, 8)},
		"a birth without a state": {Key: replicaKey(kindBorn, 2), Value: make([]byte, 4)},
		"the applied state":       {Key: replicaKey(kindApplied, 1), Value: []byte{stateVersion, 3, 2, 1}},
		"the vote":                {Key: replicaKey(kindHard, 1)},
		"an answer":               {Key: append(append(machinePrefix(1, 1), partAnswers), make([]byte, 9)...)},
	} {
		h.fs = saved.CrashClone(crashAll)
		must(t, h.open(), h.db.Set(record.Key, record.Value, pebble.Sync))
		h.powerCut()
		if h.open() == nil || h.logs.count("meta-close") > 0 {
			t.Fatalf("%s: it starts, or leaves something open: %s", name, h.logs.text)
		}
	}
}

func TestAStateThatCannotBeLoadedIsNotUsed(t *testing.T) {
	damage := func(h *steppedHost, generation uint32) {
		must(t, h.db.Set(append(append(machinePrefix(1, generation), partAnswers), make([]byte, 9)...), nil, nil))
	}
	h := unanswered(t)
	damage(h, 1)
	h.receive(response(2, wire.Birth{Voters: firstThree}), response(3, wire.Birth{Voters: firstThree}))
	if h.failed.Load() == nil || h.r().born.Load() {
		t.Error("a first start succeeds")
	}

	c := newStepped(t, 2, 1).withJournal()
	h = c.begin()
	must(t, h.commit(putting(journal.SessionRow(5))))
	r := h.r()
	c.list(replicaOf(2))
	damage(h, 2)
	if err := h.writeTasks([]logTask{{r: r, install: &staged{appliedState{generation: 2}}}}); !ashlar.Is(err, ashlar.Corrupt) {
		t.Errorf("a snapshot: %v", err)
	}
	must(t, h.db.Delete(replicaKey(kindBorn, 1), nil))
	if _, err := h.reinstate(1); !errors.Is(err, pebble.ErrNotFound) {
		t.Errorf("a retired replica: %v", err)
	}
}

func TestADamagedRowIsAnError(t *testing.T) {
	h := newStepped(t, 1, 1).withJournal().begin()
	h.tenure.SetMode(JournalOn) // an error does not wait for it
	key := append(machinePrefix(1, 1), partRows, 'k')
	for size, damaged := range map[int]bool{7: true, 8: false} {
		must(t, h.db.Set(key, make([]byte, size), nil))
		_, errScan := h.rows(t.Context(), "", h.r(), &meta.ScanRequest{})
		_, _, errApply := h.r().machine.get(newApplyBatch(h.db), []byte("k"))
		for i, err := range []error{h.get("k"), errScan, errApply} {
			if damaged && !ashlar.Is(err, ashlar.Corrupt) || !damaged && err != nil {
				t.Errorf("%d bytes, reader %d: %v", size, i, err)
			}
		}
	}
	must(t, h.db.Set(replicaKey(kindApplied, 1), nil, nil))
	h.c.sendChunk = func(*wire.SnapshotChunk, func() error) error { return nil }
	if err := h.sendSnapshot(t.Context(), h.r(), 1, &raftpb.Message{}, func(int) {}); err == nil {
		t.Error("a snapshot of a damaged state is sent")
	}
}

// damagedStart opens the store of host 1. With finds, Pebble reports damage during the next start.
type damagedStart struct {
	fs                    vfs.FS
	peers, journal, finds bool
	log                   lockedText
}

func (d *damagedStart) open(t *testing.T) (*Host, error) {
	link := NewLink(func(ashlar.HostID) (wire.Shards, error) { return nil, errors.New("offline") }, nil)
	cfg := Config{Host: 1, Dir: "/db", FS: d.fs, Transport: link, Log: slog.New(slog.NewTextHandler(&d.log, nil))}
	cfg.Map = &topology.Map{Shards: []topology.Shard{{Replicas: []topology.Replica{replicaOf(1)}}, {Replicas: []topology.Replica{replicaOf(3)}}}}
	if d.peers {
		cfg.Map.Shards[0].Replicas = append(cfg.Map.Shards[0].Replicas, replicaOf(2))
	}
	if d.journal {
		cfg.Journal = func(*Tenure) {}
	}
	cfg.Pebble = func(o *pebble.Options) {
		if d.finds {
			d.finds = false
			o.EventListener.DataCorruption(pebble.DataCorruptionInfo{Details: errors.New("checksum mismatch")})
		}
	}
	h, err := Open(cfg)
	if err == nil {
		onCore(h, func(*core) {}) // it has seen the map
		t.Cleanup(h.stop)
	}
	return h, err
}

func (d *damagedStart) mustOpen(t *testing.T) *Host {
	t.Helper()
	h, err := d.open(t)
	must(t, err)
	return h
}

func TestEachDamagedStoreIsKeptUnderItsOwnName(t *testing.T) {
	d := &damagedStart{fs: vfs.NewMem(), peers: true}
	d.mustOpen(t).stop()
	for range 3 {
		d.finds = true
		h := d.mustOpen(t)
		if h.Damaged() || h.failed.Load() != nil || !slices.Equal(h.Lost(), []ashlar.ReplicaID{1}) {
			t.Errorf("the new store is damaged, or has lost %v", h.Lost())
		}
		h.stop()
	}
	names, err := d.fs.List("/")
	slices.Sort(names)
	if err != nil || strings.Join(names, " ") != "db db.damaged db.damaged-2 db.damaged-3" {
		t.Errorf("directories %v: %v", names, err)
	}
	if h := d.mustOpen(t); !slices.Equal(h.Lost(), []ashlar.ReplicaID{1}) {
		t.Errorf("after another start it has lost %v", h.Lost())
	}
}

func TestAStoreThatIsInUseIsNotPutAside(t *testing.T) {
	d := &damagedStart{fs: vfs.NewMem(), peers: true}
	h := d.mustOpen(t)
	defer h.stop()
	must(t, h.mark(damagedMark))
	if _, err := d.open(t); err == nil {
		t.Error("it is opened twice")
	}
	if names, err := d.fs.List("/"); len(names) != 1 {
		t.Errorf("directories %v: %v", names, err)
	}
}

func TestADamagedStoreWithoutReplicasIsPutAside(t *testing.T) {
	h := newStepped(t, 2, 1).on(2)
	h.restart()
	h.damaged(pebble.DataCorruptionInfo{Details: errors.New("checksum mismatch")})
	if h.failed.Load() == nil || !h.marked(damagedMark) {
		t.Error("it stays in use")
	}
}

func TestADamagedStoreIsInUseUntilItsShardHasAnotherVoter(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		d := &damagedStart{fs: vfs.NewMem(), journal: true}
		d.mustOpen(t).stop()
		d.finds = true
		h := d.mustOpen(t)
		two := []topology.Replica{replicaOf(1), replicaOf(2)}
		h.Update(&topology.Map{Epoch: 1, Shards: []topology.Shard{{Replicas: two, Joining: two[1].ID}}})
		if lost := h.Lost(); len(lost) > 0 {
			t.Errorf("while a replica is being added, it has lost %v", lost)
		}
		if !restarts {
			h.Update(&topology.Map{Epoch: 2, Shards: []topology.Shard{{Replicas: two}}})
			if len(h.Lost()) != 1 || !h.marked(damagedMark) {
				t.Error("it stays in use beside another voter")
			}
		}
		h.stop()
		d.peers = true
		if h = d.mustOpen(t); h.Damaged() || len(h.Lost()) != 1 {
			t.Errorf("restarts %t: the store is not put aside; lost %v", restarts, h.Lost())
		}
	}
}

func TestADamagedStoreIsInUseWhileAnyShardMayNeedIt(t *testing.T) {
	on := func(hosts ...ashlar.HostID) (all []topology.Replica) {
		for _, host := range hosts {
			all = append(all, topology.Replica{ID: 10 + ashlar.ReplicaID(host), Host: host})
		}
		return all
	}
	for name, test := range map[string]struct {
		shard topology.Shard
		inUse bool
	}{
		"the only voter":           {topology.Shard{Replicas: on(1)}, true},
		"beside a new replica":     {topology.Shard{Replicas: on(1, 2), Joining: 12}, true},
		"beside a second attempt":  {topology.Shard{Replicas: on(1, 2), Joining: 12, Leaving: on(3)}, true},
		"beside a withdrawn one":   {topology.Shard{Replicas: on(1), Leaving: on(2)}, true},
		"the only voter leaves":    {topology.Shard{Replicas: on(2), Leaving: on(1)}, true},
		"one of two voters":        {topology.Shard{Replicas: on(1, 2)}, false},
		"one of two voters leaves": {topology.Shard{Replicas: on(3, 2), Leaving: on(1)}, false},
		"a new replica":            {topology.Shard{Replicas: on(2, 1), Joining: 11}, false},
		"an earlier attempt":       {topology.Shard{Replicas: on(2, 3), Joining: 13, Leaving: on(1)}, false},
	} {
		d := &damagedStart{fs: vfs.NewMem(), journal: true, peers: true}
		h := d.mustOpen(t)
		h.Update(&topology.Map{Epoch: 1, Shards: []topology.Shard{h.cfg.Map.Shards[0], test.shard}})
		h.damaged(pebble.DataCorruptionInfo{Details: errors.New("checksum mismatch")})
		if (h.failed.Load() == nil) != test.inUse || h.marked(damagedMark) == test.inUse {
			t.Errorf("%s: the store should stay in use: %t", name, test.inUse)
		}
	}
}

func TestTheStoreOfAnOnlyReplicaIsPutAsideOnlyOnCommand(t *testing.T) {
	for _, withJournal := range []bool{false, true} {
		d := &damagedStart{fs: vfs.NewMem(), journal: withJournal}
		d.mustOpen(t).stop()
		d.finds = true
		for range 2 {
			h := d.mustOpen(t)
			if _, err := h.position(t.Context(), 0); !ashlar.Is(err, ashlar.Corrupt) || len(h.Lost()) > 0 {
				t.Errorf("position: %v; lost %v", err, h.Lost())
			}
			h.stop()
		}
		h := d.mustOpen(t)
		must(t, h.discard())
		h.stop()
		if h = d.mustOpen(t); len(h.Lost()) != 1 || !ashlar.Is(h.discard(), ashlar.Denied) {
			t.Errorf("after the command it has lost %v, or is still damaged", h.Lost())
		}
	}
}

func TestFailuresWhileAStoreIsPutAside(t *testing.T) {
	for name, failing := range map[string]errorfs.Op{
		"the mark":      {Kind: errorfs.OpCreate, Path: "/db/" + damagedMark},
		"the rename":    {Kind: errorfs.OpRename, Path: "/db"},
		"the new store": {Kind: errorfs.OpMkdirAll, Path: "/db"},
	} {
		mem := vfs.NewMem()
		d := &damagedStart{fs: mem, peers: true}
		d.mustOpen(t).stop()
		d.finds, d.fs = true, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if _, err := mem.Stat("/db"); op == failing && (op.Kind != errorfs.OpMkdirAll || err != nil) {
				return errorfs.ErrInjected
			}
			return nil
		}))
		_, err := d.open(t)
		if name == "the mark" && (err != nil || d.log.count("cannot be noted") != 1) || name != "the mark" && !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("%s fails: %v", name, err)
		}
	}
}

func TestNoTaskIsBegunAfterAFailedWrite(t *testing.T) {
	for name, later := range map[string]logTask{"a snapshot": {install: &staged{appliedState{generation: 2}}}, "an erasure": {erase: true}} {
		h := newStepped(t, 1, 1).begin()
		h.put("k")
		h.breakWrites()
		later.r = h.r()
		if err := h.writeTasks([]logTask{{r: h.r(), lost: true}, later}); !errors.Is(err, pebble.ErrReadOnly) {
			t.Errorf("%s: %v", name, err)
		}
		h.wantRows("k")
	}
}

// Without its write-ahead log, Pebble rejects only the writes that must be synced.
func TestAnErasureThatIsNotDurableFails(t *testing.T) {
	h := newStepped(t, 1, 1).begin()
	db, err := pebble.Open("/db", &pebble.Options{FS: h.fs.CrashClone(crashAll), DisableWAL: true, Logger: quiet{}})
	must(t, err, h.db.Close())
	h.db = db
	must(t, h.writeTasks([]logTask{{r: h.r(), truncIndex: firstIndex, truncTerm: firstTerm}}))
	if h.writeTasks([]logTask{{r: h.r(), erase: true}}) == nil {
		t.Error("it succeeds")
	}
}

// Without their marks, the replicas of the damaged store would start again without their state.
func TestAHostThatCannotNoteItsLostReplicasDoesNotStart(t *testing.T) {
	empty := newStepped(t, 1, 0).on(1)
	empty.restart()
	empty.powerCut()
	c := newStepped(t, 2, 2)
	h := c.begin()
	h.powerCut()
	mark, err := h.fs.Create("/db/"+damagedMark, vfs.WriteCategoryUnspecified)
	must(t, err, mark.Close())
	c.config.Map = c.tm
	c.config.Pebble = func(o *pebble.Options) { o.FS, o.ReadOnly = empty.fs, true }
	if err := h.open(); !errors.Is(err, pebble.ErrReadOnly) {
		t.Errorf("the start ends with %v", err)
	}
}
