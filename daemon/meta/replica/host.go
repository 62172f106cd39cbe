package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/internal/prealloc"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/internal/pebblecompact"
	"ashlar/placement/topology"
)

const (
	// callMax bounds a call whose context allows it more.
	callMax = 10 * time.Second
	// defaultTick is the unit of raft's clock; see raftConfig for its multiples.
	defaultTick = 100 * time.Millisecond
	// defaultCacheBytes is the size of Pebble's block cache.
	defaultCacheBytes = 32 * ashlar.MiB
	// memTableBytesMax bounds one of Pebble's memtables, of which up to
	// memTables exist.
	memTableBytesMax = 64 * ashlar.MiB
	memTables        = 4
	// baseLevelBytes is the size of the level below level 0. Keys arrive in any order, so each
	// compaction of level 0 rewrites all of it. A smaller one adds levels, which listings pay for.
	baseLevelBytes = 64 * ashlar.MiB
	// level0Threshold is twice the number of flushes that are compacted together. A listing's seeks
	// pay for each that waits.
	level0Threshold = 4
	// level0Max flushes may wait before writes stop, those of the Raft logs too.
	level0Max = 24
	// proposingBytesMax bounds the transactions under way on this host; more are
	// refused as Busy.
	proposingBytesMax = 256 * ashlar.MiB
	// eventsMax bounds what waits for the core goroutine: messages are dropped beyond it.
	eventsMax = 64_000
	// callEventsMax is where reads and commits are rejected as Busy, so that they cannot displace Raft's messages.
	callEventsMax = eventsMax / 2
)

// Config says what a Host needs.
type Config struct {
	// Host is this host's id; a directory belongs to one host forever.
	Host ashlar.HostID
	// Owner, if set, names the cluster and the host. Its directory also opens under another id.
	Owner string
	// Dir is the directory of the metadata store, made if it is not there.
	Dir string
	// Transport carries messages to other hosts. The caller closes it, after the Host.
	Transport Transport
	// Unreachable, if set, reports whether messages for a host fail. It must not block.
	Unreachable func(ashlar.HostID) bool
	// Map names the shards; nil if none is known yet.
	Map *topology.Map
	// Boot names this run of the host. If it is set, a replica without state starts only
	// from a map that names it.
	Boot ashlar.BootID
	// Started, if set, is called when Configs has a new shard to report whose writes wait
	// for that report. It must not block.
	Started func()
	// Log takes events with a code; nil drops them.
	Log *slog.Logger
	// Tick is the unit of the raft clock: a leader beats every 2, an election
	// starts after 10 to 20 without a beat. Zero means 100 ms.
	Tick time.Duration
	// CacheBytes bounds Pebble's block cache; its memtables take at most twice as
	// much again, up to 256 MiB. Zero means 32 MiB.
	CacheBytes int64

	// Room, if set, returns why no new rows may come: the volume of Dir is nearly full.
	// Transactions that delete something are taken none the less.
	Room func() error
	// Journal, if set, is given each leadership as it begins, and must not block. Shards with fewer
	// than three voters then respond only with what their Tenure says is durable.
	Journal func(*Tenure)
	// WaitForJournal makes all shards do so.
	WaitForJournal bool

	// FS holds Dir; nil is the operating system's. Values, if set, gives the context of the
	// host's goroutines its values.
	FS     vfs.FS
	Values context.Context
	// Pebble, if set, may change the options of the store.
	Pebble func(*pebble.Options)

	// For tests.
	fs      vfs.FS
	logKeep uint64 // instead of logKeepEntries
}

// Host is the replicas of metadata shards on one host. It implements
// wire.Shards; all methods may be called concurrently.
type Host struct {
	meta.Plain
	cfg   Config
	log   *slog.Logger
	db    *pebble.DB
	gone  map[ashlar.ReplicaID]bool // lost with a damaged store; never changes after Open
	cache *pebble.Cache
	// opened is where uptime begins.
	opened time.Time

	logQueue   *queue[logTask]
	applyQueue *queue[applyTask]
	events     *queue[event]
	// applyMu keeps applying and installing snapshots apart.
	applyMu sync.Mutex

	// shards holds the replica that answers for each shard; byID all of them. The
	// maps are replaced, never changed.
	shards atomic.Pointer[map[ashlar.ShardID]*replica]
	byID   atomic.Pointer[map[ashlar.ReplicaID]*replica]

	// newest is the newest map, or an empty one. While its restore is importing, only the import may
	// write and read.
	newest atomic.Pointer[topology.Map]

	update struct {
		sync.Mutex
		epoch ashlar.Epoch
		known bool
		// kept are retired, and retiring will be once their last tasks are done; see retire.go.
		kept, retiring map[ashlar.ReplicaID]*replica
	}
	retirements chan struct{} // of capacity 1

	// readers is held shared by who reads Pebble for a caller, and alone to close it.
	readers sync.RWMutex

	pins          pins
	proposing     atomic.Int64  // bytes of the transactions under way
	snapshotSends chan struct{} // semaphore
	ctx           context.Context
	cancel        context.CancelFunc
	done          sync.WaitGroup
	stopOnce      sync.Once
	failed        atomic.Pointer[error]
	hasDamage     atomic.Bool
}

var _ wire.Shards = (*Host)(nil)

// calls is a Host whose methods take their options as an argument.
type calls struct{ *Host }

// Calls implements meta.Direct.
func (h *Host) Calls() (meta.Store, meta.Calls) { return h, calls{h} }

// Open opens or makes the store in cfg.Dir and starts its replicas: those that
// the directory holds and those that the map newly gives to this host.
func Open(cfg Config) (*Host, error) {
	const op = "meta: open"
	if cfg.Host == 0 || cfg.Transport == nil {
		return nil, ashlar.E(op, cfg.Dir, ashlar.Invalid, errors.New("a host id and a transport are needed"))
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.FS != nil {
		cfg.fs = cfg.FS
	}
	if cfg.Tick == 0 {
		cfg.Tick = defaultTick
	}
	if cfg.logKeep == 0 {
		cfg.logKeep = logKeepEntries
	}
	if cfg.CacheBytes == 0 {
		cfg.CacheBytes = defaultCacheBytes
	}
	h := &Host{
		cfg: cfg, opened: time.Now(), log: cfg.Log.With("room", "meta", "host", cfg.Host),
		logQueue: newQueue[logTask](), applyQueue: newQueue[applyTask](), events: newQueue[event](),
		snapshotSends: make(chan struct{}, snapshotSendsMax),
	}
	h.Plain = meta.PlainOf(calls{h})
	h.update.retiring = map[ashlar.ReplicaID]*replica{}
	h.update.kept, h.retirements = map[ashlar.ReplicaID]*replica{}, make(chan struct{}, 1)
	h.shards.Store(&map[ashlar.ShardID]*replica{})
	h.byID.Store(&map[ashlar.ReplicaID]*replica{})
	h.newest.Store(cmp.Or(cfg.Map, &topology.Map{})) // first: opening the store may already find damage
	core, err := h.openStore()
	if err != nil {
		return nil, ashlar.E(op, cfg.Dir, ashlar.KindOf(err), err)
	}
	h.done.Go(func() { h.writeLogs(h.ctx) })
	h.done.Go(func() { h.applyLogs(h.ctx) })
	h.done.Go(func() { core.run(h.ctx) })
	h.done.Go(func() { h.measure(h.ctx) })
	h.Update(cfg.Map)
	return h, nil
}

func (h *Host) openPebble() error {
	memTable := min(memTableBytesMax, max(h.cfg.CacheBytes/2, ashlar.MiB))
	// Pebble takes the memory of its memtables out of the cache: without room for
	// them there would be no cache as soon as writes come.
	h.cache = pebble.NewCache(h.cfg.CacheBytes + memTables*memTable)
	opts := &pebble.Options{
		Cache: h.cache, FS: h.cfg.fs, MemTableSize: uint64(memTable),
		MemTableStopWritesThreshold: memTables, LBaseMaxBytes: baseLevelBytes,
		L0CompactionThreshold: level0Threshold, L0StopWritesThreshold: level0Max,
		// Named, so that a newer Pebble does not lock the release before out.
		FormatMajorVersion: pebble.FormatValueSeparation,
		EventListener:      &pebble.EventListener{DataCorruption: h.damaged}, // the default ends the process
		Logger:             pebbleLog{h.log},
	}
	if opts.FS == nil {
		opts.FS = prealloc.Gradually(vfs.Default, 2*ashlar.MiB)
	}
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	if h.cfg.Pebble != nil {
		h.cfg.Pebble(opts)
	}
	pebblecompact.Schedule(opts)
	db, err := pebble.Open(h.cfg.Dir, opts)
	if err != nil {
		h.cache.Unref()
		return err
	}
	h.db = db
	return nil
}

func (h *Host) closePebble() {
	if err := h.db.Close(); err != nil {
		h.log.Error("the metadata store did not close cleanly", "code", "meta-close", "error", err)
	}
	h.cache.Unref()
}

// load checks whose directory this is and starts the replicas that were born.
func (h *Host) load() (*core, error) {
	if err := h.claimStore(); err != nil {
		return nil, err
	}
	c := &core{h: h, seq: uint64(time.Now().UnixNano()), out: map[ashlar.HostID]*wire.RaftBatch{}}
	byID := map[ashlar.ReplicaID]*replica{}
	prefix := []byte{kindBorn}
	it, err := h.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: successor(prefix)})
	if err != nil {
		return nil, err
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		r, err := h.loadReplica(it.Key(), it.Value())
		if err != nil {
			return nil, err
		}
		byID[r.id] = r
		c.replicas = append(c.replicas, r)
	}
	h.byID.Store(&byID)
	return c, it.Error()
}

func (h *Host) newReplica(shard ashlar.ShardID, id ashlar.ReplicaID) *replica {
	r := &replica{shard: shard, id: id, log: h.log.With("shard", shard, "replica", id)}
	r.importing.Store(&ashlar.ID{})
	r.waiters.byID = map[ashlar.RequestID][]chan error{}
	r.core.peers = map[ashlar.ReplicaID]ashlar.HostID{}
	r.core.peersSeen = newPeersSeen()
	r.core.compared = map[ashlar.ReplicaID]comparison{}
	r.core.birth = map[ashlar.ReplicaID]*wire.Birth{}
	return r
}

// Update makes the host follow a newer map: replicas that the map newly gives
// to this host are started, and leaders learn about changed replicas. Older maps
// and nil are ignored.
func (h *Host) Update(m *topology.Map) {
	if m == nil {
		return
	}
	h.update.Lock()
	defer h.update.Unlock()
	if h.update.known && m.Epoch <= h.update.epoch {
		return
	}
	h.update.epoch, h.update.known = m.Epoch, true
	byID := maps.Clone(*h.byID.Load())
	for id, r := range byID {
		if retiredBy(m, r) {
			h.update.retiring[id] = r
			delete(byID, id)
		}
	}
	shards := map[ashlar.ShardID]*replica{}
	for s := range m.Shards {
		shard := ashlar.ShardID(s)
		for _, peer := range m.Shards[s].All() {
			if peer.Host != h.cfg.Host {
				continue
			}
			if shards[shard] != nil {
				continue // the new one answers, not the one that it replaces
			}
			r, err := h.reinstate(peer.ID)
			if err != nil {
				h.fail(err)
				return
			}
			if r != nil {
				byID[peer.ID] = r
			}
			r = byID[peer.ID]
			if r == nil {
				r = h.newReplica(shard, peer.ID)
				r.gone = h.gone[peer.ID]
				// The rows of a backup are not confirmed: the map may have gone back, and its restore have served before.
				imports := m.Shards[s].Starting && !m.Shards[s].Import.IsZero()
				r.confirmed.Store(imports) // an operator has chosen its rows
				byID[peer.ID] = r
			}
			if r.shard != shard {
				h.log.Error("the map names a replica of another shard", "code", "meta-map", "replica", peer.ID, "shard", shard, "is", r.shard)
				continue
			}
			r.importing.Store(&m.Shards[s].Import)
			r.starting.Store(m.Shards[s].Starting)
			shards[shard] = r
		}
	}
	h.newest.Store(m) // before anybody can call the replicas that the map brings
	h.byID.Store(&byID)
	h.shards.Store(&shards)
	h.stopIfReplaceable(errDamaged)
	h.events.put(0, event{kind: eventMap, tm: m})
}

// Commit implements meta.Calls.
func (h calls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	const op = "meta: commit"
	if err := txn.Check(); err != nil {
		return err
	}
	ctx, cancel := bounded(ctx)
	defer cancel()
	r, err := h.leader(ctx, opts, op, shard)
	if other, ok := errors.AsType[*wire.NotLeader](err); ok {
		other.Unproposed = true
	}
	if err == nil && r.starting.Load() {
		err = ashlar.E(op, r.String(), ashlar.Unavailable, errStarting)
	}
	if err == nil && opts.Boots != 0 {
		if boots := wire.BootsAt(h.newest.Load(), h.cfg.Host, h.cfg.Boot); boots != opts.Boots {
			err = &wire.Restarted{Boots: boots}
		}
	}
	if err == nil {
		if t := r.tenure.Load(); t.usesReserve(opts, txn) {
			n := int64(accessBytes(txn))
			t.accessPending.Add(n)
			defer t.accessPending.Add(-n)
		}
		if err = h.admit(opts, r, txn); err != nil && h.answered(ctx, opts, r, txn.ID) {
			err = nil // it writes nothing again, and gets the remembered answer
		}
	}
	if err != nil {
		return err
	}
	return h.replicate(ctx, opts, op, r, txn)
}

// replicate appends a transaction to the log of a leader, and returns its outcome.
func (h *Host) replicate(ctx context.Context, opts meta.Options, op string, r *replica, txn *meta.Txn) error {
	data := encodeCommand(time.Now().UnixMilli(), txn)
	defer h.proposing.Add(-int64(len(data)))
	if h.proposing.Add(int64(len(data))) > proposingBytesMax {
		return ashlar.E(op, r.String(), ashlar.Busy, nil)
	}
	tenure, ch := r.tenure.Load(), r.await(txn.ID)
	if !h.events.put(callEventsMax, event{kind: eventPropose, r: r, prop: proposal{id: txn.ID, data: data}}) {
		r.forget(txn.ID, ch)
		return ashlar.E(op, r.String(), ashlar.Busy, nil)
	}
	err := h.wait(ctx, op, r, ch)
	if ctx.Err() != nil {
		r.forget(txn.ID, ch)
	}
	if err = h.committed(ctx, opts, r, tenure, txn, err); err == nil {
		txn.Seen = r.machine.applying.Load()
	}
	return err
}

// bounded gives the context a deadline, unless it has one that is near enough.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok && time.Until(end) <= callMax {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, callMax)
}

// leader is leading for a shard that serves.
func (h *Host) leader(ctx context.Context, opts meta.Options, op string, shard ashlar.ShardID) (*replica, error) {
	r, err := h.leading(ctx, opts, op, shard)
	if err == nil && h.unconfirmed(r) && opts.Import.IsZero() {
		return nil, r.heldBack(op)
	}
	return r, err
}

// leading returns the replica if it leads its shard here and now, as far as it knows.
func (h *Host) leading(ctx context.Context, opts meta.Options, op string, shard ashlar.ShardID) (*replica, error) {
	if err := h.usable(ctx, op); err != nil {
		return nil, err
	}
	r := (*h.shards.Load())[shard]
	if r == nil {
		return nil, &wire.NoReplica{Shard: shard}
	}
	if err := h.mayCall(opts, op, r); err != nil {
		return nil, err
	}
	if !r.leading.Load() {
		return nil, r.notLeader()
	}
	return r, nil
}

// mayCall keeps ordinary calls off shards whose rows are not all back, and an
// import that came too late off those that serve.
func (h *Host) mayCall(opts meta.Options, op string, r *replica) error {
	unavailable := func(why string) error { return ashlar.E(op, r.String(), ashlar.Unavailable, errors.New(why)) }
	if opts.Generation != nil && *opts.Generation < h.newest.Load().Generation {
		return unavailable("metadata was recovered since the request began")
	}
	run, now := opts.Import, &h.newest.Load().Restore
	switch own := *r.importing.Load(); {
	case !own.IsZero() && run == own:
		return nil
	case !own.IsZero():
		return unavailable("the shard is being recovered")
	case !run.IsZero() && run != now.Run:
		return unavailable("this host does not know of that restore")
	case run.IsZero() == !now.Importing:
		return nil
	case now.Importing:
		return unavailable("a backup is being restored")
	default:
		return ashlar.E(op, r.String(), ashlar.Denied, errors.New("the restore from the backup is over"))
	}
}

func (h *Host) usable(ctx context.Context, op string) error {
	if err := ctx.Err(); err != nil {
		return ashlar.E(op, "", ashlar.Unavailable, err)
	}
	if err := h.failed.Load(); err != nil {
		return ashlar.E(op, "", ashlar.Unavailable, *err)
	}
	if h.ctx.Err() != nil {
		return ashlar.E(op, "", ashlar.Unavailable, errStopped)
	}
	return nil
}

var (
	errStopped  = errors.New("the host has stopped")
	errStarting = errors.New("the shard is new, and the placement quorum has not recorded it yet")
)

// wait returns what arrives on ch, or why nothing will.
func (h *Host) wait(ctx context.Context, op string, r *replica, ch <-chan error) error {
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		return ashlar.E(op, r.String(), ashlar.Unavailable, ctx.Err())
	case <-h.ctx.Done():
		return ashlar.E(op, r.String(), ashlar.Unavailable, errStopped)
	}
}

// fail stops everything after an error of the store: like a disk whose flush
// failed, it cannot be trusted from then on.
func (h *Host) fail(err error) {
	if h.failed.CompareAndSwap(nil, &err) {
		h.log.Error("the metadata store failed; its replicas here are stopped", "code", "meta-store-failed", "error", err)
		h.cancel()
	}
}

// Close hands leadership to other hosts, as far as ctx gives time for it, and
// stops. It always releases everything.
func (h *Host) Close(ctx context.Context) error {
	h.handOver(ctx)
	h.stop()
	return nil
}

func (h *Host) stop() {
	h.stopOnce.Do(func() {
		h.cancel()
		h.done.Wait()
		h.readers.Lock()
		defer h.readers.Unlock()
		h.pins.close()
		h.closePebble()
	})
}

// pebbleLog passes on what Pebble says that an operator should know.
type pebbleLog struct{ log *slog.Logger }

func (pebbleLog) Infof(string, ...any) {}

func (l pebbleLog) Errorf(format string, args ...any) {
	l.log.Error("pebble: "+fmt.Sprintf(format, args...), "code", "meta-store")
}

// Fatalf is called when the write-ahead log cannot be written: what was
// acknowledged is safe, nothing more can be.
func (l pebbleLog) Fatalf(format string, args ...any) {
	panic("meta: pebble: " + fmt.Sprintf(format, args...))
}
