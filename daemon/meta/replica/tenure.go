package replica

// A leader's term (Tenure) is what the journal on the data disks (daemon/meta/journal) needs of a replica. This
// file also has the rules by which responses wait for that journal. A shard with fewer than three voters, or with two
// on one machine, shows no state before the journal has it. On other shards, only calls with meta.Options.Journaled wait.

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

const (
	// journalLogBytes bounds the log that is kept because the journal may need it.
	journalLogBytes = 128 * ashlar.MiB
	// journalIdleEntries without a change make the journal advance, so that the log can be cut.
	journalIdleEntries = 4096
)

var (
	journaledKey = []byte{journal.RowKind, 'i'}

	errJournalFull     = errors.New("the disks have no space for the metadata journal: delete objects or add disks")
	errReserveFull     = errors.New("the disks are full, and their reserve for changes of access is used up: delete objects or add disks")
	errJournalReadOnly = errors.New("no disk accepts writes for the metadata journal: see ashlar status")
	errNotJournaled    = errors.New("the metadata journal on the data disks is behind: see ashlar status")
)

// JournaledRow returns the row that tells all replicas from which index on a new leader needs the log.
func JournaledRow(index uint64) meta.Put {
	return meta.Put{Key: journaledKey, Value: binary.LittleEndian.AppendUint64(nil, index)}
}

// progress is what a state machine knows about the rows that the journal covers.
type progress struct {
	// changed and deleted are at least the indexes of the last write and the last deletion.
	changed, deleted atomic.Uint64
	// access is the same for the rows of journal.DecidesAccess.
	access atomic.Uint64
	// journaled is the value of JournaledRow, or 0.
	journaled atomic.Uint64
	// advanced: a session has committed that row in this run of the host.
	advanced atomic.Bool
}

// load forgets what was known of an earlier state.
func (p *progress) load(db *pebble.DB, id ashlar.ReplicaID, state *appliedState) error {
	p.changed.Store(state.index)
	p.deleted.Store(state.index)
	p.access.Store(state.index)
	p.journaled.Store(0)
	raw, closer, err := db.Get(append(append(machinePrefix(id, state.generation), partRows), journaledKey...))
	if err == nil {
		defer closer.Close()
		if len(raw) == 16 {
			p.journaled.Store(binary.LittleEndian.Uint64(raw[8:]))
		}
	} else if !errors.Is(err, pebble.ErrNotFound) {
		return err
	}
	return nil
}

// note is told of a transaction before its effects are visible.
func (p *progress) note(txn *meta.Txn, index uint64) {
	if slices.ContainsFunc(txn.Deletes, journal.Covers) {
		p.deleted.Store(index)
	}
	if writesAccess(txn) {
		p.access.Store(index)
	}
	if writesCovered(txn) {
		p.changed.Store(index)
		return
	}
	for _, put := range txn.Puts {
		if bytes.Equal(put.Key, journaledKey) && len(put.Value) == 8 {
			p.journaled.Store(binary.LittleEndian.Uint64(put.Value))
			p.advanced.Store(true)
		}
	}
}

func writesCovered(txn *meta.Txn) bool {
	return slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return journal.Covers(p.Key) }) ||
		slices.ContainsFunc(txn.Deletes, journal.Covers) ||
		slices.ContainsFunc(txn.Adds, func(a meta.Add) bool { return journal.Covers(a.Key) })
}

func writesAccess(txn *meta.Txn) bool { return accessBytes(txn) > 0 }

// accessBytes bounds what a transaction adds to the record of the rows of journal.DecidesAccess.
func accessBytes(txn *meta.Txn) (n int) {
	const lengths = 2 * binary.MaxVarintLen32
	for _, p := range txn.Puts {
		if journal.DecidesAccess(p.Key) {
			n += lengths + len(p.Key) + len(p.Value)
		}
	}
	for _, key := range txn.Deletes {
		if journal.DecidesAccess(key) {
			n += lengths + len(key)
		}
	}
	return n
}

// JournalMode says whether responses wait for the journal.
type JournalMode uint8

const (
	// JournalOn is how every Tenure begins.
	JournalOn JournalMode = iota
	// JournalOff: the shard has no journal yet, and nothing waits.
	JournalOff
	// JournalFull: reads and removals do not wait, for only they make space. Other transactions
	// that would wait are rejected. With any number of replicas, a change of access waits for
	// Tenure.SetAccessSaved or SetAccessFailed. Unless it is a removal, it must fit Tenure.SetAccessSpace.
	JournalFull
	// JournalReadOnly: no disk accepts writes. Reads do not wait, and transactions that would are rejected.
	JournalReadOnly
)

// Tenure is one leadership of a replica on this host. It is safe for concurrent use.
type Tenure struct {
	h    *Host
	r    *replica
	term uint64
	ctx  context.Context
	end  context.CancelFunc
	// inherited is the end of the log that it was elected with.
	inherited uint64
	// restored says that the term began after a restore, and that no journal of the new history is known.
	restored atomic.Bool
	// rival says that the leader has met a replica of another history (forked.go). overruled is set while an
	// operator's decision to abandon that history is being committed, and decided afterwards.
	rival, overruled, decided atomic.Bool
	// blind says that the operator was shown no other history, and so has abandoned none.
	blind atomic.Bool

	changes, waiters chan struct{} // of capacity 1
	durable          atomic.Uint64
	mode             atomic.Uint32

	accessSaved  atomic.Pointer[accessSaved]
	accessFailed atomic.Uint64
	accessSpace  atomic.Pointer[accessSpace]
	// accessPending is the accessBytes of the running calls that use the reserve.
	accessPending atomic.Int64

	mu       sync.Mutex
	advanced chan struct{} // closed when durable or mode changes; nil while nobody waits
}

// beginTenure is called before the replica accepts calls as the leader.
func (c *core) beginTenure(r *replica, term, inherited uint64) {
	if c.h.cfg.Journal == nil {
		return
	}
	t := &Tenure{h: c.h, r: r, term: term, inherited: inherited, changes: make(chan struct{}, 1), waiters: make(chan struct{}, 1)}
	t.restored.Store(!c.h.newest.Load().Restore.Run.IsZero() && !r.machine.journal.advanced.Load())
	t.ctx, t.end = context.WithCancel(c.h.ctx)
	r.tenure.Store(t)
	c.h.cfg.Journal(t)
}

// stopLeading ends the leadership of a replica, if it has one.
func (r *replica) stopLeading() {
	r.leadsAlone.Store(false)
	r.leading.Store(false)
	if t := r.tenure.Swap(nil); t != nil {
		t.end()
	}
}

// Shard returns the shard that is led.
func (t *Tenure) Shard() ashlar.ShardID { return t.r.shard }

// Listed reports whether the map names the replica, so that the calls for its shard reach it.
func (t *Tenure) Listed() bool { return (*t.h.shards.Load())[t.r.shard] == t.r }

// Context ends with the leadership.
func (t *Tenure) Context() context.Context { return t.ctx }

// Changes receives when Behind or Forked may have become true.
func (t *Tenure) Changes() <-chan struct{} { return t.changes }

// Waiters receives when somebody begins to wait for the journal.
func (t *Tenure) Waiters() <-chan struct{} { return t.waiters }

// Changed returns at least the index of the last change that the journal covers.
func (t *Tenure) Changed() uint64 { return t.r.machine.journal.changed.Load() }

// Behind reports whether a journal that ends at an index has more to write.
func (t *Tenure) Behind(index uint64) bool {
	applied := t.r.machine.applied.Load()
	return applied > index && t.Changed() > index || applied > index+journalIdleEntries
}

// SetDurable says that the journal has everything up to an index.
func (t *Tenure) SetDurable(index uint64) {
	if index > t.durable.Load() {
		t.durable.Store(index)
		t.announce()
	}
}

// Durable returns what SetDurable said last.
func (t *Tenure) Durable() uint64 { return t.durable.Load() }

// AccessChanged is Changed for the rows of journal.DecidesAccess, which only shard 0 has.
func (t *Tenure) AccessChanged() uint64 {
	if t.r.shard != 0 {
		return 0
	}
	return t.r.machine.journal.access.Load()
}

// accessSaved has the arguments of SetAccessSaved.
type accessSaved struct {
	index   uint64
	omitted map[string]bool
}

// SetAccessSaved says that changes of those rows up to an index are on the disks, although the journal is full.
// The rows with the omitted keys are not. The map must not be changed afterwards.
func (t *Tenure) SetAccessSaved(index uint64, omitted map[string]bool) {
	if old := t.accessSaved.Load(); old == nil || index > old.index {
		t.accessSaved.Store(&accessSaved{index, omitted})
		t.announce()
	}
}

// SetAccessFailed says that an attempt to save those changes up to an index has failed.
func (t *Tenure) SetAccessFailed(index uint64) {
	t.accessFailed.Store(index)
	t.announce()
}

// accessResult reports whether the reserve has a transaction that was applied by an index, and whether that is known yet.
func (t *Tenure) accessResult(txn *meta.Txn, index uint64) (saved, known bool) {
	if last := t.accessSaved.Load(); last != nil && last.index >= index {
		return !slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return last.omitted[string(p.Key)] }), true
	}
	return false, t.accessFailed.Load() >= index
}

// accessSpace is how many bytes the record of those rows has, and may have.
type accessSpace struct{ used, limit int }

// SetAccessSpace says how many bytes of the reserve for those rows are used, and how many it has.
func (t *Tenure) SetAccessSpace(used, limit int) { t.accessSpace.Store(&accessSpace{used, limit}) }

// usesReserve reports whether only the reserve of the full disks can make a transaction durable. t may be nil.
func (t *Tenure) usesReserve(opts meta.Options, txn *meta.Txn) bool {
	return t != nil && t.Mode() == JournalFull && t.r.shard == 0 && opts.Import.IsZero() && writesAccess(txn)
}

// fitsReserve reports whether the first half of the reserve has space for the running calls. The rest is for removals.
func (t *Tenure) fitsReserve() bool {
	pending := int(t.accessPending.Load()) // first, because a call ends only when the space counts it
	space := t.accessSpace.Load()
	return space == nil || space.used+pending <= space.limit/2
}

// SetMode says whether responses wait from now on.
func (t *Tenure) SetMode(mode JournalMode) {
	if t.mode.Swap(uint32(mode)) != uint32(mode) {
		t.announce()
	}
}

// Mode returns what SetMode said last.
func (t *Tenure) Mode() JournalMode { return JournalMode(t.mode.Load()) }

func (t *Tenure) announce() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.advanced != nil {
		close(t.advanced)
		t.advanced = nil
	}
}

// Await returns nil when the journal has everything up to an index, or the mode is not JournalOn.
func (t *Tenure) Await(ctx context.Context, index uint64) error {
	return t.awaitRead(ctx, meta.Options{}, index)
}

// awaitRead is Await for a read with those options. One that asks for the journal also waits for one to begin,
// and for space unless it is a removal.
func (t *Tenure) awaitRead(ctx context.Context, opts meta.Options, index uint64) error {
	return t.await(ctx, index, func(mode JournalMode) bool {
		return mode != JournalOn && !opts.Journaled || mode == JournalFull && opts.Removal
	})
}

// await waits until the journal has everything up to an index, or is in a mode that exempts the caller.
func (t *Tenure) await(ctx context.Context, index uint64, exempt func(JournalMode) bool) error {
	has := func() bool { return t.durable.Load() >= index || exempt(t.Mode()) }
	for !has() {
		t.mu.Lock()
		if t.advanced == nil {
			t.advanced = make(chan struct{})
		}
		advanced := t.advanced
		t.mu.Unlock()
		if has() {
			break
		}
		loop.Wake(t.waiters)
		select {
		case <-advanced:
		case <-t.ctx.Done():
			return t.r.notLeader()
		case <-ctx.Done():
			return ashlar.E("meta: journal", t.r.String(), ashlar.Unavailable, errors.Join(errNotJournaled, ctx.Err()))
		}
	}
	return nil
}

// applied is told when effects have become visible.
func (t *Tenure) applied() {
	if t.Behind(t.durable.Load()) || t.Forked() {
		t.wake()
	}
}

func (t *Tenure) wake() { loop.Wake(t.changes) }

// synchronous reports whether the replica's responses wait for the journal. The import of a backup
// does not: its rows are elsewhere too.
func (h *Host) synchronous(opts meta.Options, r *replica) bool {
	if h.cfg.Journal == nil {
		return false
	}
	conf := r.conf.Load().conf
	outgoing := len(conf.GetVotersOutgoing())
	few := len(conf.GetVoters()) < topology.ShardReplicas || outgoing > 0 && outgoing < topology.ShardReplicas
	return (few || opts.Journaled || h.cfg.WaitForJournal || h.newest.Load().ReplicasShareMachine(int(r.shard))) && opts.Import.IsZero()
}

// ContinuesJournal says that an earlier session has begun the journal since the last restore.
func (t *Tenure) ContinuesJournal() { t.restored.Store(false) }

// beginsJournal reports whether writes wait because the data disks show nothing of a restore yet. The
// metadata from before it could serve again without them, and nobody would notice. t may be nil.
func (t *Tenure) beginsJournal(opts meta.Options) bool {
	return t != nil && t.restored.Load() && t.Durable() == 0 && opts.Import.IsZero()
}

// removes reports whether a transaction only takes something away, so that it may proceed while the journal is
// full. Updates of counters and new rows in the trash are part of that. A call that asks for the journal
// depends on the order of its writes, so it is a removal only with Options.Removal.
func removes(opts meta.Options, txn *meta.Txn) bool {
	adds := func(p meta.Put) bool { return journal.Covers(p.Key) && p.Key[0] != trash.Kind }
	return opts.Removal || len(txn.Deletes) > 0 && !slices.ContainsFunc(txn.Puts, adds) && !opts.Journaled
}

// admit rejects a transaction for which there is no space, or no writable disk.
func (h *Host) admit(opts meta.Options, r *replica, txn *meta.Txn) error {
	if len(txn.Puts) > 0 && txn.Puts[0].Key[0] == journal.RowKind {
		return nil
	}
	t := r.tenure.Load()
	if t != nil && t.Mode() == JournalReadOnly && h.synchronous(opts, r) && writesCovered(txn) {
		return ashlar.E("meta: commit", r.String(), ashlar.Unavailable, errJournalReadOnly)
	}
	if removes(opts, txn) { // also beyond the reserve: see committed
		return nil
	}
	if t.usesReserve(opts, txn) && !t.fitsReserve() {
		return ashlar.E("meta: commit", r.String(), ashlar.Full, errReserveFull)
	}
	if t != nil && t.Mode() == JournalFull && h.synchronous(opts, r) && writesCovered(txn) {
		return ashlar.E("meta: commit", r.String(), ashlar.Full, errJournalFull)
	}
	if h.cfg.Room != nil && len(txn.Deletes) == 0 {
		return h.cfg.Room()
	}
	return nil
}

// journaled waits until the journal has the state up to an index. A follower does not learn of
// that in time, and refers to the leader while there is one.
func (h *Host) journaled(ctx context.Context, opts meta.Options, r *replica, index uint64) error {
	if opts.Unjournaled {
		return nil
	}
	if t := r.tenure.Load(); t != nil {
		return t.awaitRead(ctx, opts, index)
	}
	if known := r.machine.journal.journaled.Load(); known != 0 && index > known && r.lead.Load() != 0 {
		return r.notLeader()
	}
	return nil
}

// committed returns the outcome of a transaction, after waiting for the journal if the call must. A failed
// condition waits too, because it shows a row. A change of access that full disks do not save returns meta.Unsaved.
func (h *Host) committed(ctx context.Context, opts meta.Options, r *replica, t *Tenure, txn *meta.Txn, outcome error) error {
	synchronous := h.synchronous(opts, r) || t.beginsJournal(opts)
	if !synchronous && !t.usesReserve(opts, txn) || !writesCovered(txn) {
		return outcome
	}
	if _, rejected := errors.AsType[*meta.ConditionError](outcome); outcome != nil && !rejected {
		return outcome
	}
	if t == nil {
		return r.notLeader()
	}
	access, unsaved := t.AccessChanged(), false
	exempt := func(mode JournalMode) bool {
		if mode != JournalFull {
			return mode == JournalOff && !opts.Journaled
		}
		bypasses := !synchronous || removes(opts, txn)
		if t.r.shard != 0 || !writesAccess(txn) {
			return bypasses
		}
		saved, known := t.accessResult(txn, access)
		unsaved = known && !(saved && bypasses)
		return known
	}
	if err := t.await(ctx, t.Changed(), exempt); err != nil {
		return err
	}
	if unsaved && outcome == nil {
		return meta.Unsaved(r.String())
	}
	return outcome
}

// shownRow reads a row under the call's guard. If the call must wait for the journal, it returns only when
// that has the row, or its deletion.
func (h *Host) shownRow(ctx context.Context, opts meta.Options, op string, r *replica, key []byte) (meta.Row, error) {
	row, err := guarded(h, op, r, opts.Guard, func() (meta.Row, error) { return h.chargedRow(ctx, op, r, key) })
	if !h.synchronous(opts, r) || !journal.Covers(key) || err != nil && !ashlar.Is(err, ashlar.NotFound) {
		return row, err
	}
	index := row.Version
	if err != nil {
		index = r.machine.journal.deleted.Load()
	}
	if err := h.journaled(ctx, opts, r, index); err != nil {
		return meta.Row{}, err
	}
	return row, err
}

// shownRows is shownRow for a scan.
func (h *Host) shownRows(ctx context.Context, opts meta.Options, op string, r *replica, req *meta.ScanRequest) (meta.ScanPage, error) {
	page, err := guarded(h, op, r, opts.Guard, func() (meta.ScanPage, error) { return h.rows(ctx, op, r, req) })
	uncovered := len(req.Start) > 0 && !journal.Covers(req.Start) && len(req.End) > 0 && bytes.Compare(req.End, []byte{req.Start[0] + 1}) <= 0
	if err != nil || uncovered || !h.synchronous(opts, r) {
		return page, err
	}
	index := r.machine.journal.deleted.Load()
	for _, row := range page.Rows {
		if journal.Covers(row.Key) {
			index = max(index, row.Version)
		}
	}
	if err := h.journaled(ctx, opts, r, index); err != nil {
		return meta.ScanPage{}, err
	}
	return page, nil
}
