// Package daemon is one host: it owns the host's disks, keeps pieces on them,
// coordinates its share of the bodies, holds replicas of metadata shards, and
// tells the placement quorum every second how it is.
//
//	             ┌───────────── Host ─────────────┐
//	HTTP bytes ──┤ stripe (coordinator) ── piece ── segment logs ── disks
//	             │        └── repair ◄─ scrub    │
//	gRPC calls ──┤ meta/replica ── Pebble         │
//	             │        └── trash worker        │
//	placement ◄──┤ heartbeats, map watch          │
//	             └────────────────────────────────┘
//
// A Host implements wire.Pieces, wire.Stripes and wire.Shards itself; other
// processes reach the same methods over its two listeners.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/census"
	"ashlar/daemon/client"
	"ashlar/daemon/internal/journaling"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/mover"
	"ashlar/daemon/orphan"
	"ashlar/daemon/owners"
	"ashlar/daemon/piece"
	"ashlar/daemon/repair"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/scrub"
	"ashlar/daemon/statedir"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/diskmgr"
	"ashlar/internal/moments"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
	"ashlar/systemd/metrics"
)

const (
	heartbeatEvery = time.Second
	// beatStale is the age of a heartbeat from which the host counts as stuck.
	beatStale = 20 * time.Second
	// waitLogEvery is how often a host says what it waits for: it waits for ever.
	waitLogEvery = 10 * time.Second
	// stopTimeout bounds a clean stop: handing leaderships over, settling pieces.
	stopTimeout = 20 * time.Second
	// journalArrivalsBytes is for pieces of the journal between the network and the disks.
	journalArrivalsBytes = 16 * ashlar.MiB
)

// Options are what a process gives to the hosts that it runs.
type Options struct {
	Log *slog.Logger
	// Registry, if set, reaches the hosts of this process directly: the host
	// registers itself there and opens no listener. Nil makes one of its own.
	Registry *client.Hosts
	// References reads the rows that refer to stripes. The data check, the orphan search and the
	// check of the trash before it is freed need it.
	References func(meta.Store) References
	// Status, if set, is told in a line what a start is busy with.
	Status func(string)
	// Disks, if set, returns Config.Disks as it is now, so that a disk can be added without a restart. It is
	// called concurrently, before each search.
	Disks func() []string
	// Version of the build, for metrics and the cluster's status.
	Version string
	// Machine, if set, replaces the operating system. It excludes Registry.
	Machine *Machine
	// NoJournal keeps the metadata off the data disks. It is for measuring what the journal costs.
	NoJournal bool
	// NoHedges makes reads wait for late pieces. It is for counting disk reads, also on a busy machine.
	NoHedges bool
	// Fatal, if set, must end the process. A host of Start calls it, possibly concurrently, when a store in the
	// state directory cannot write. That host can neither continue nor stop. Without Fatal the store may panic.
	// Main returns the error instead.
	Fatal func(error)
}

// Host is a running daemon.
type Host struct {
	wire.Pieces
	wire.Stripes
	wire.Shards

	cfg       Config
	log       *slog.Logger
	place     *placement.Client
	registry  *client.Hosts
	own       bool    // registry is ours to close
	machine   Machine // a real one has only what guardStores sets
	id        ashlar.HostID
	boot      ashlar.BootID
	rows      meta.Store // of all shards, wherever they are
	referee   References // nil: there is none
	checker   References // the referee of the data check, which does not wait for the journal
	disks     *disks
	scrub     *scrub.Scrubber
	roll      *rollcall.Roll
	orphans   *orphan.Search
	mover     *mover.Mover
	census    *census.Census
	leftover  *orphan.Search // among what the mover finds
	owners    *owners.Finder // nil: nobody knows the rows
	coord     *stripe.Coordinator
	serving   atomic.Pointer[stripe.Coordinator] // coord once assembled, for repair
	repairs   atomic.Pointer[repair.Queue]       // nil until assembled; the heartbeat reads it
	trash     atomic.Pointer[trash.Worker]       // likewise
	shards    *replica.Host
	state     *statedir.Dir
	moment    *moments.Run
	metaDir   string                            // what the map called the directory of shards
	metadata  atomic.Pointer[replica.Host]      // shards once assembled, for the heartbeat
	journal   atomic.Pointer[journaling.Writer] // nil until assembled
	noJournal bool
	noHedges  bool
	link      *replica.Link
	arrivals  *buffer.Share // pieces between the network and the disks
	relays    *buffer.Share // pieces that a gateway sends to another host through this one
	journaled *buffer.Share // arriving pieces of the journal
	servers   []io.Closer

	lastBeat atomic.Pointer[time.Time]        // on the monotonic clock, which nobody sets
	told     atomic.Pointer[placement.Report] // what the last heartbeat said; nil before the first
	signs    restoreSigns

	endMetrics func() // nil without metrics

	stop context.CancelFunc
	// closing ends the pauses of compactions, for which a store would wait when it is closed.
	closing context.CancelFunc
	// wg counts the goroutines that end with the host's context.
	wg     sync.WaitGroup
	failed chan error // what ended the host before it was told to, buffered
	// startEnded is closed when start has returned, with or without an error. Until then, disks belongs to start.
	startEnded chan struct{}
	// shardsClosed is closed when Stop has flushed the journal and closed the shards.
	shardsClosed     chan struct{}
	shardsClosedOnce sync.Once
	// discardOnce ends the host for a recovery that replaces its metadata store.
	discardOnce sync.Once
}

// Start brings a host up: it waits for the quorum, opens the disks, gets its
// id, and starts to serve. It returns when the host answers; the cluster need
// not be formed by then. A failed start leaves nothing running.
func Start(ctx context.Context, cfg Config, opt Options) (*Host, error) {
	h, err := newHost(cfg, opt)
	if err != nil {
		return nil, err
	}
	if opt.Fatal != nil {
		h.state.HaltOnFailure(opt.Fatal)
	}
	if err := h.startOrKill(ctx, opt, func(error) {}); err != nil {
		return nil, err
	}
	return h, nil
}

// newHost checks the configuration and the state directory. It starts nothing.
func newHost(cfg Config, opt Options) (*Host, error) {
	if cfg.BufferBytes == 0 {
		places, _, _ := diskmgr.PlacesInTime(cfg.Disks)
		cfg.BufferBytes = BufferBytes(0, len(places))
	}
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	if opt.Log == nil {
		opt.Log = slog.New(slog.DiscardHandler)
	}
	h := &Host{cfg: cfg, log: opt.Log.With("host", cfg.Name), registry: opt.Registry, noJournal: opt.NoJournal, noHedges: opt.NoHedges, failed: make(chan error, 4)}
	h.startEnded, h.shardsClosed = make(chan struct{}), make(chan struct{})
	if opt.Machine != nil {
		h.machine = *opt.Machine
	}
	if h.machine.FS != nil {
		h.state = statedir.Reported(h.machine.Volume)
		return h, nil
	}
	if err := moments.Daemon.Check(h.cfg.Dir); err != nil {
		return nil, err
	}
	var err error
	h.state, err = statedir.Open(h.cfg.Dir, h.log)
	return h, err
}

// startOrKill calls failed before it kills the host, because that can wait for a disk that hangs.
func (h *Host) startOrKill(ctx context.Context, opt Options, failed func(error)) error {
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	h.stop = stop
	h.guardStores(run)
	err := h.start(ctx, run, opt)
	close(h.startEnded)
	if err != nil {
		failed(err)
		h.Kill()
	}
	return err
}

func (h *Host) start(ctx, run context.Context, opt Options) (err error) {
	identity, err := secure.OpenRenewable(h.cfg.TLSDir, h.cfg.TLSMode, secure.RoleStorage, h.log)
	if err != nil {
		return err
	}
	if err := h.serveMetrics(opt.Version, identity); err != nil {
		return err
	}
	if h.machine.FS == nil {
		places, _, _ := diskmgr.PlacesInTime(h.cfg.Disks)
		diskmgr.FreeForStart(h.cfg.Dir, respondingDirectories(places))
		h.beginMoment()
		h.wg.Go(func() { h.state.Run(run) })
	}
	self := health.Service{Role: string(secure.RoleStorage), Name: h.cfg.Name, Version: metrics.Release(opt.Version), Machine: h.cfg.Machine}
	self.Kernel, self.StateDrives = h.hardware()
	if h.place, err = placement.New(placement.Config{Members: h.cfg.Placement, Log: h.log, Identity: identity, Service: self, Dial: h.machine.Placement}); err != nil {
		return err
	}
	h.place.ReportWaitsForSpace(h.waitsForSpace)
	h.wg.Go(func() { h.place.Run(run) })
	h.wg.Go(func() { identity.Keep(run, h.place.Renew) })
	if h.registry == nil {
		h.registry, h.own = client.NewHosts(h.place.Map).Secure(identity).InZone(h.cfg.Zone).Through(run, h.machine.Hosts), true
	}
	h.rows = client.NewMeta(h.place.Map, h.registry.Shards).Over(h.registry)
	h.place.ReportUnreachable(h.registry.Unreachable)
	h.openReferences(opt)
	if opt.Status != nil {
		opt.Status("waiting for the placement quorum")
	}
	m, err := h.awaitMap(ctx, "the placement quorum", func(m *topology.Map) bool { return m != nil })
	if err != nil {
		return err
	}
	if opt.Status != nil {
		opt.Status("opening the disks")
	}
	pieces := piece.NewStore(h.place.Map)
	h.scrub = scrub.New(scrub.Config{
		Dir: filepath.Join(h.cfg.Dir, "scrub"), Period: time.Duration(h.cfg.ScrubPeriod), BytesPerSecond: h.cfg.ScrubBytes,
		AtOnce: h.cfg.SpinDown, Report: h.missed, Log: h.log,
		Spend: h.spendOnRebuild, Yields: h.yields, Verified: h.place.BeatNow,
		PollPause: func(d time.Duration) time.Duration { return ashlar.PollPause(run, d) },
	})
	h.scrub.SetCommands(scrubCommands(m))
	h.census = h.newCensus()
	h.roll = rollcall.New(rollcall.Config{
		Dir: filepath.Join(h.cfg.Dir, "rollcall"), Maps: h.place.Map, Heard: h.place.Heard, Dial: h.registry.Pieces, Missing: h.forgotten,
		LastDataCheck: h.census.LastComplete, Ours: h.lookForOrphans, Seen: h.seen, Untried: h.untried, SharesRebuilds: true,
		Busy: h.hasClients, RebuildBegun: h.place.BeatNow,
		TrashDue: (&trashed{host: h}).due, TempDir: h.cfg.Dir, TempSpace: h.tempSpace,
		Settle: time.Duration(h.cfg.MissingAfter), Period: time.Duration(h.cfg.MissingPeriod), Log: h.log, FS: h.machine.FS,
	})
	pool := buffer.NewPool()
	rebuild := pool.Share(h.cfg.BufferBytes / 4)
	h.mover = h.newMover(rebuild)
	pieces.Stored, pieces.Releasing, pieces.Deleting = h.stored, h.releasing, h.deleting
	search := h.searchOrphans()
	h.orphans, h.leftover = orphan.New(search), h.searchLeftovers(search)
	for {
		h.disks = &disks{cfg: &h.cfg, cluster: m.Cluster, clusterName: m.Name, pieces: pieces, scrub: h.scrub, roll: h.roll, mover: h.mover, missing: h.forgotten, log: h.log, status: opt.Status, machine: h.machine, maps: h.place.Map}
		h.disks.configured, h.disks.beatNow = opt.Disks, h.place.BeatNow
		h.disks.opening.all = m.Restore.Importing
		if h.machine.OpenDisks != nil {
			h.machine.OpenDisks(DiskSet{h.disks})
			break
		}
		if err = openDisks(ctx, h.disks); err == nil {
			break
		}
		empty := len(m.Hosts) == 0
		if m = h.otherCluster(ctx, m.Cluster); m == nil {
			if empty && ashlar.Is(err, ashlar.Denied) {
				err = fmt.Errorf("%w\nThe placement quorum is empty. If it has lost its state, run `ashlar recover`", err)
			}
			return err
		}
	}
	h.Pieces = pieces
	if err := h.join(ctx, run, m.Cluster); err != nil {
		return err
	}
	if err := h.assemble(run, pool, rebuild); err != nil {
		return err
	}
	if !h.own {
		h.registry.Direct(h.id, h)
		return nil
	}
	if h.machine.Hosts != nil {
		return nil
	}
	return h.listen(run, identity)
}

// beating reports whether the loop that judges the disks made progress lately:
// that is what the watchdog watches.
func (h *Host) beating() bool {
	last := h.lastBeat.Load()
	return last != nil && time.Since(*last) < beatStale
}

// behindMax is how long a member of the quorum may be behind the others.
const behindMax = 2 * time.Second

// otherCluster returns the map of another cluster, nil if there is none: the first that
// we got may be from before a backup was restored, of a member that was behind.
func (h *Host) otherCluster(ctx context.Context, not ashlar.ClusterID) *topology.Map {
	ctx, cancel := context.WithTimeout(ctx, behindMax)
	defer cancel()
	m, _ := h.place.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Cluster != not })
	return m
}

// awaitMap waits for a map that satisfies ok and says in the log what it waits for.
func (h *Host) awaitMap(ctx context.Context, what string, ok func(*topology.Map) bool) (*topology.Map, error) {
	for {
		wait, cancel := context.WithTimeout(ctx, waitLogEvery)
		m, err := h.place.Wait(wait, ok)
		cancel()
		if err == nil || ctx.Err() != nil {
			return m, err
		}
		h.log.Warn("still waiting", "for", what, "members", h.cfg.Placement)
	}
}

// join starts the heartbeats and waits for the host's id.
func (h *Host) join(ctx, run context.Context, cluster ashlar.ClusterID) error {
	learned := make(chan ashlar.HostID, 1)
	h.boot = ashlar.BootID(ashlar.NewID())
	self := placement.Self{
		Cluster: cluster, Name: h.cfg.Name, Zone: h.cfg.Zone, Rack: h.cfg.Rack, Boot: h.boot,
		Addr: h.cfg.advertised(h.cfg.Listen), RPC: h.cfg.advertised(h.cfg.ListenRPC),
		Learned: func(id ashlar.HostID, _ ashlar.ClusterID) { learned <- id },
	}
	h.wg.Go(func() {
		sequences := setBacks{}
		var beats rebuildBeats
		err := h.place.Heartbeat(run, self, heartbeatEvery, func() placement.Report {
			now := time.Now()
			h.lastBeat.Store(&now)
			r := placement.Report{Disks: sequences.replay(h.reportDisks(), h.place.Heard()), UnusedDevices: h.disks.unused(), Checked: max(h.roll.Checked(), 1)}
			r.Comparing = h.comparingJournal(r.Disks) // after Checked, which is behind until the map shows a disk's return
			h.signs.beat(h.place.Heard(), sequences.replaying())
			h.disks.confirmSetBacks(sequences.takeHeard())
			var queued uint64
			if q := h.repairs.Load(); q != nil {
				backlog := h.roll.Backlog() // first: its pieces move to the queue
				st := q.Stats()
				queued = st.Queued
				r.RepairPieces, r.RepairSurvives = backlog+st.Queued, st.Survives
				r.UnreadableStripes, r.UnreadableObjects = st.Unreadable, st.Objects
				r.UnreadableIDs, r.RepairCheckEpoch = st.UnreadableIDs, st.CheckEpoch
			}
			r.Moves, r.Check, r.Keys = h.moves(), h.checks(), h.reportKeys()
			r.StateDir, r.Lagging, r.Trash = h.state.Usage(), h.registry.Lagging(), h.trashBacklog()
			if shards := h.metadata.Load(); shards != nil {
				reportShards(&r, shards)
				h.reportJournals(r.Shards)
			}
			if w := h.journal.Load(); w != nil {
				r.KeepBefore = w.KeepBefore()
			}
			if beats.quick(h.place.Map(), r.RepairPieces, queued) {
				time.AfterFunc(quickBeat, h.place.BeatNow)
			}
			h.told.Store(&r)
			return r
		})
		if err != nil {
			h.failed <- err
		}
	})
	for h.id == 0 {
		select {
		case h.id = <-learned:
		case err := <-h.failed:
			return err
		case <-time.After(waitLogEvery):
			h.log.Warn("still waiting", "for", "a majority of the placement members", "members", h.cfg.Placement)
		case <-ctx.Done():
			return ashlar.E("daemon: join", h.cfg.Name, ashlar.Unavailable, context.Cause(ctx))
		}
	}
	if h.machine.OpenDisks != nil {
		return nil
	}
	h.disks.setHost(h.id)
	h.wg.Go(func() { h.disks.watchPlugs(run) })
	for _, s := range h.disks.all() {
		h.wg.Go(func() { h.disks.watchStarted(run, s, h.id) })
	}
	h.wg.Go(func() {
		h.disks.watchNew(run, func(s *slot) {
			h.disks.setHostOf(s, h.id)
			h.wg.Go(func() { h.disks.watch(run, s) })
		})
	})
	return nil
}

// Backup implements wire.Shards.
func (h *Host) Backup(ctx context.Context, req wire.BackupRequest) (wire.BackupReply, error) {
	if req.Step == wire.BackupMap {
		b, err := secure.Encode(h.place.Map())
		return wire.BackupReply{Page: meta.ScanPage{Rows: []meta.Row{{Value: b}}}}, err
	}
	reply, err := h.shards.Backup(ctx, req)
	if err == nil && req.Step == wire.BackupDiscard {
		h.discardOnce.Do(func() { // a recovery repeats the request until the daemon has stopped
			h.log.Warn("the daemon starts again", "error", errDiscarded)
			h.fail(errDiscarded)
		})
	}
	return reply, err
}

// metaDir is where a host keeps its metadata replicas. After a restore from a
// backup it is another one: what was there before is left alone.
func metaDir(m *topology.Map) string {
	if m.Restore.Run.IsZero() {
		return "meta"
	}
	return "meta-" + m.Restore.Run.String()
}

// reportShards says what the host leads and which of its replicas are lost.
func reportShards(r *placement.Report, shards *replica.Host) {
	for _, c := range shards.Configs() {
		r.Shards = append(r.Shards, placement.Shard{
			Shard: c.Shard, Index: c.Index, Leader: c.Leader, Voters: c.Voters, Learners: c.Learners, Outgoing: c.Outgoing,
			Lagging: c.Lagging, Started: c.Started, Bytes: shards.Bytes(c.Shard),
		})
	}
	r.Lost, r.Leaderless, r.Outdated = shards.Lost(), shards.Leaderless(), shards.Outdated()
	r.ShardsHeld, r.ReplicasBelow = shards.ShardsHeld(), shards.ReplicasBelow()
	r.StoreDamaged, r.StoreSetAside = shards.Damaged(), shards.SetAside()
}

// assemble puts the rooms together, from the disks upwards.
func (h *Host) assemble(run context.Context, pool *buffer.Pool, rebuild *buffer.Share) (err error) {
	memory := stripe.NewMemory(pool, h.cfg.BufferBytes/2)
	arrivalsBytes, cacheBytes := h.cfg.arrivalsAndCache()
	h.arrivals, h.relays, h.journaled = pool.Share(arrivalsBytes), memory.Write, pool.Share(journalArrivalsBytes)
	repairs, err := repair.Open(repair.Config{
		Dir: filepath.Join(h.cfg.Dir, "repair"), Maps: h.place.Map, Dial: h.disksOf,
		Memory: rebuild, Busy: h.busy, Refers: h.refers(), Owner: h.ownerOf(), MayFree: h.mayFree, ReplaceJournal: h.replaceJournal,
		MoverSkips: h.mover.Skips, Log: h.log, FS: h.machine.FS, Pebble: h.machine.Pebble, Values: run,
	})
	if err != nil {
		return err
	}
	h.repairs.Store(repairs)
	h.coord = stripe.New(stripe.Config{
		Local: h.id, Maps: h.place.Map, Dial: h.disksOf, LocalInProcess: true, Missed: repairs.Add, HandedOff: repairs.Add,
		FlushMissed: repairs.Flush, Memory: memory, Cache: pool.Share(cacheBytes), Log: h.log, NoHedges: h.noHedges,
	})
	h.Stripes = h.coord
	h.serving.Store(h.coord)
	h.wg.Go(func() { h.roll.Run(run) })
	h.wg.Go(func() { h.mover.Run(run) })
	h.wg.Go(func() { h.census.Run(run) })
	h.wg.Go(func() { h.awaitCopyCheck(run) })
	h.wg.Go(func() { h.leftover.Run(run) })
	h.link = replica.NewLink(h.registry.Shards, h.log)
	m := h.place.Map()
	h.metaDir = metaDir(m)
	h.shards, err = replica.Open(replica.Config{
		Host: h.id, Dir: filepath.Join(h.cfg.Dir, h.metaDir), Transport: h.link, Unreachable: h.link.Unreachable, Map: m, Log: h.log,
		Owner:   fmt.Sprint(m.Cluster, "/", h.cfg.Name),
		Journal: h.newJournal(pool), WaitForJournal: h.cfg.WaitForJournal,
		CacheBytes: h.cfg.MetadataCache, Room: h.state.Room, Boot: h.boot, Started: h.place.BeatNow, FS: h.machine.FS, Pebble: h.machine.Pebble, Values: run,
	})
	if err != nil {
		return err
	}
	h.Shards = h.registry.Relay(h.id, h.shards)
	h.metadata.Store(h.shards)
	h.wg.Go(func() { h.followMap(run) })
	worker := &trash.Worker{
		Store: h.startJournal(run), Stripes: h.coord, Referee: h.referee, Led: h.shards.Led,
		MayFree: func(ctx context.Context, bucket ashlar.BucketID, key string) error {
			return h.mayFreeTrash(run, ctx, bucket, key)
		},
		Cleared: func(ctx context.Context, entries []trash.Entry) bool { return h.clearsTrash(run, ctx, entries) },
		Grace:   time.Duration(h.cfg.TrashGrace), Log: h.log,
	}
	if h.owners != nil {
		h.wg.Go(func() { h.owners.Run(run) })
	}
	h.wg.Go(func() { h.orphans.Run(run) })
	h.wg.Go(func() { h.reportGarbage(run, worker) })
	h.trash.Store(worker)
	h.wg.Go(func() { worker.Run(run) })
	return nil
}

// disksOf returns the disks of a host, its own without a way through the network.
func (h *Host) disksOf(id ashlar.HostID) (wire.Pieces, error) {
	if h.own && id == h.id {
		return h.Pieces, nil
	}
	return h.registry.Pieces(id)
}

// missed queues a piece for repair. What comes before there is a queue is
// dropped: the scrub reports it again.
func (h *Host) missed(m stripe.Missed) {
	if q := h.repairs.Load(); q != nil {
		q.Add(m)
	}
}

// forgotten queues a piece that the roll call did not find where it belongs.
func (h *Host) forgotten(m stripe.Missed) bool {
	q := h.repairs.Load()
	return q != nil && q.Take(m)
}

// followMap gives every new map to the metadata replicas. A map that keeps
// metadata elsewhere ends the host.
func (h *Host) followMap(run context.Context) {
	for run.Err() == nil {
		changed := h.place.Changed()
		if err := h.follow(h.place.Map()); err != nil {
			h.fail(err)
			return
		}
		select {
		case <-changed:
		case <-run.Done():
		}
	}
}

// follow stops the replicas if a backup was restored under them: what they hold
// is of the cluster as it was before.
func (h *Host) follow(m *topology.Map) error {
	dir := metaDir(m)
	if dir == h.metaDir {
		if q := h.repairs.Load(); q != nil {
			q.SetRate(m.MoveBudget(h.id))
			q.SetUnlimited(m.Settings.MoveBytes == 0)
		}
		h.scrub.SetCommands(scrubCommands(m))
		h.scrub.SetRebuilding(rebuildTargets(m))
		h.shards.Update(m)
		return nil
	}
	at, cancel := context.WithCancel(context.Background())
	cancel() // there is nobody to hand over to
	h.shards.Close(at)
	return ashlar.E("daemon: metadata", h.cfg.Name, ashlar.Stale, fmt.Errorf(
		"a backup was restored while this daemon ran: metadata is in %s now, not in %s; the daemon ends, start it again",
		filepath.Join(h.cfg.Dir, dir), filepath.Join(h.cfg.Dir, h.metaDir)))
}

// listen opens the two listeners of a host that others reach over the network.
func (h *Host) listen(run context.Context, identity *secure.Identity) error {
	bytes, err := net.Listen("tcp", h.cfg.Listen)
	if err != nil {
		return ashlar.E("daemon: listen", h.cfg.Listen, ashlar.Unavailable, err)
	}
	rpc, err := net.Listen("tcp", h.cfg.ListenRPC)
	if err != nil {
		bytes.Close()
		return ashlar.E("daemon: listen-rpc", h.cfg.ListenRPC, ashlar.Unavailable, err)
	}
	pipes := wire.NewPipeServer(h)
	httpServer := wire.NewBytesServer(wire.BytesConfig{Pieces: h, Stripes: h, Memory: h.arrivals, Relays: h.relays, Journal: h.journaled, Pipes: pipes})
	grpcServer := grpc.NewServer(slices.Concat(
		wire.ShardsServerOptions(), identity.LocalServerOptions(wire.ShardsRules), wire.NewCallMemory(callBytes()).ServerOptions())...)
	wire.RegisterShards(grpcServer, h)
	h.servers = []io.Closer{httpServer, pipes, stopper(grpcServer.Stop)}
	h.serveLocal(run, identity, h.cfg.Listen, httpServer.Serve)
	h.serveLocal(run, identity, h.cfg.ListenRPC, grpcServer.Serve)
	h.wg.Go(func() { h.served(httpServer.Serve(identity.Listen(bytes))) })
	h.wg.Go(func() { h.served(grpcServer.Serve(rpc)) })
	return nil
}

type stopper func()

func (s stopper) Close() error { s(); return nil }

// served takes the end of a server that was not closed as the end of the host.
func (h *Host) served(err error) {
	if err == nil || errors.Is(err, http.ErrServerClosed) {
		return
	}
	h.fail(ashlar.E("daemon: serve", h.cfg.Name, ashlar.Unavailable, err))
}

// fail ends the host, unless something else did before.
func (h *Host) fail(err error) {
	select {
	case h.failed <- err:
	default:
	}
}

// Failed receives why the host has to be stopped and started again.
func (h *Host) Failed() <-chan error { return h.failed }

// ID is the host's id.
func (h *Host) ID() ashlar.HostID { return h.id }

// Stop ends the host cleanly: it stops taking calls, hands leaderships over,
// waits for pieces on their way, and lets the disks go.
func (h *Host) Stop() {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	h.flushJournal(ctx)
	h.closing()
	if h.shards != nil {
		h.shards.Close(ctx) // while the others still reach us
	}
	h.shardsClosedOnce.Do(func() { close(h.shardsClosed) })
	h.end(ctx)
	if err := h.moment.Stopped(); err != nil {
		h.log.Warn("a backup of the state directory will count as one of a running daemon", "error", err)
	}
}

// Kill ends the host at once, as near to kill -9 as one process can come:
// nothing is handed over and nothing is waited for.
func (h *Host) Kill() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	h.end(ctx)
}

func (h *Host) end(ctx context.Context) {
	if !h.own && h.id != 0 {
		h.registry.Direct(h.id, nil)
	}
	for _, s := range h.servers {
		s.Close()
	}
	if h.endMetrics != nil {
		h.endMetrics()
	}
	h.stop()
	if h.scrub != nil {
		h.scrub.Close()
	}
	if h.coord != nil {
		h.coord.Close(ctx)
	}
	if q := h.repairs.Load(); q != nil {
		if err := q.Close(); err != nil {
			h.log.Warn("repair queue", "error", err)
		}
	}
	if h.shards != nil {
		h.shards.Close(ctx)
		h.link.Close()
	}
	h.wg.Wait()
	if h.disks != nil {
		h.disks.close()
	}
	h.moment.Close()
	if h.own {
		h.registry.Close()
	}
	if h.place != nil {
		h.place.Close()
	}
}

// Calls implements meta.Direct.
func (h *Host) Calls() (meta.Store, meta.Calls) { return h, meta.CallsOf(h.Shards) }
