// Package placement is one member of the placement quorum: the keeper of the
// cluster's map.
//
// A member is an embedded etcd, reached only by its own in-process client, and
// a gRPC server for heartbeats, map watches and status (package wire). On the
// member that leads etcd runs the scheduler: it feeds heartbeats and time to
// the pure state machine (package state) and writes the maps that come out.
//
//	hosts ──heartbeat──► any member ──(once)──► leader: scheduler ──► state
//	                                              │ compare-and-set
//	                                              ▼
//	hosts ◄──── watch ──── any member ◄──────── etcd: the map
//
// # Who may write
//
// Leadership alone is no protection: etcd passes proposals of every member on
// to its leader, so a member that lost the lead without noticing could still
// write. The scheduler therefore puts down a claim with its term when it takes
// over, and every write of the map is one transaction that demands that this
// claim and the map's last revision still stand. A deposed scheduler's write
// fails, whatever it believes.
//
// # Without a quorum
//
// A member that has no leader still sends the map that it holds to whoever asks
// and then closes the watch, so that a client on the wrong side of a cut tries
// the next member; the status says whose view it is. Heartbeats are refused
// with kind Unavailable. Nothing changes until a majority is back.
//
// # Who takes part
//
// A member with state compares it with the others first, and is rebuilt from them if it is an
// older copy; see resume.go. One without state asks the others too: if it
// took part before, it is refused until Replace makes room for it; see join.go. Commands
// add and remove members without a change of the others' files; see roster.go.
//
// # What is on disk
//
// Dir/etcd is an ordinary etcd data directory. The map is one key, ashlar/map,
// encoded as wire.Map; a large one has what changed since in a second key, see
// change.go. Older ones are compacted away. ContinueAlone continues
// from the directory of one member when the majority is lost.
package placement

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"ashlar"
	"ashlar/internal/moments"
	"ashlar/internal/volumefault"
	"ashlar/placement/internal/alerter"
	"ashlar/placement/internal/auditpb"
	"ashlar/placement/internal/marks"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/systemd/notify"
)

// Bounds of the gRPC server.
const (
	streamsMax   = 4096
	pingMin      = 2 * time.Second // clients may ping their connections so often
	retryPause   = 100 * time.Millisecond
	reconnectMax = 2 * time.Second
	handOverMax  = 500 * time.Millisecond
	// awayAfter is the time without a leader after which a member sends its
	// watchers to another one.
	awayAfter = 3 * time.Second
	awayEvery = 250 * time.Millisecond // how often it looks
)

// Main runs one member until ctx ends. It waits for the member's addresses first, and returns nil after
// a clean stop.
func Main(ctx context.Context, cfg Config) error {
	if err := awaitAddresses(ctx, cfg); err != nil {
		return err
	}
	m, err := Start(ctx, cfg)
	if err != nil {
		return err
	}
	var current atomic.Pointer[Member]
	current.Store(m)
	// The member's own listener answering is what the watchdog watches: without
	// a quorum a member is healthy, it waits.
	defer notify.Service(m.log, "member "+cfg.Name+" of "+cfg.Cluster, func() bool { return current.Load().answers() })()
	for {
		select {
		case <-ctx.Done():
			m.Stop()
			return nil
		case <-m.Done():
		}
		if m, err = m.startAgain(ctx); err != nil {
			return err
		}
		current.Store(m)
	}
}

// startAgain starts a member that has ended to compare its directory with the others'. For any
// other it returns why that has ended.
func (m *Member) startAgain(ctx context.Context) (*Member, error) {
	// A removed member may be an older copy. If the comparison did not show that, it stays removed.
	removed := m.removed.Load()
	compared := m.cfg.wasRemoved && !isClosed(m.ready)
	if !errors.Is(m.err, errStartAgain) && (!removed || compared) {
		return nil, m.err
	}
	m.log.Warn("the member starts again, to compare its directory with the others", "error", m.err)
	cfg := m.given
	cfg.RPCListener, cfg.again, cfg.wasRemoved = nil, true, removed
	return Start(ctx, cfg)
}

// answerTimeout bounds the watchdog's look at the listener.
const answerTimeout = 2 * time.Second

// answers reports whether a connection to the member's own gRPC listener stands.
func (m *Member) answers() bool {
	conn, err := net.DialTimeout("tcp", m.Addr(), answerTimeout)
	if err != nil {
		return false
	}
	return conn.Close() == nil
}

// Member is one running member.
type Member struct {
	cfg    Config
	given  Config // as Start received it
	log    *slog.Logger
	etcd   *embed.Etcd
	door   *peerDoor // nil if everything is in the clear
	cli    *clientv3.Client
	server *grpc.Server
	lis    net.Listener
	peers  peers
	moment *moments.Run
	copied bool // its directory was copied while it ran, and this is the first start since
	// uncheckedSince is when this start or an earlier one has found such a copy. It is zero if a data check had ended since.
	uncheckedSince time.Time

	// blank: there was no state when the member started, and it joined no quorum.
	blank   atomic.Bool
	entered chan struct{} // closed when etcd and cli are set
	settled chan struct{} // closed when they will not change any more
	waiting chan struct{} // closed when Start need not wait for the outcome any longer
	removed atomic.Bool   // the quorum does not have this member any more
	roster  atomic.Pointer[roster]
	changes sync.Mutex // held while this member changes who belongs to the quorum

	stored       atomic.Pointer[marks.Mark] // of the directory before the engine started; nil without state
	acknowledged acknowledged
	contacts     contacts
	advice       atomic.Pointer[string]    // nil unless older members prevent a quorum
	spaceWait    atomic.Pointer[spaceWait] // nil unless the start waits for space
	// recovering: the engine was started to continue alone, and no term records that yet.
	recovering atomic.Bool

	ctx    context.Context // ends when the member stops
	cancel context.CancelFunc
	wg     sync.WaitGroup // follow, schedule, serve, guard
	// tending ends before the engine, which panics if its store is closed during a local read.
	tending sync.WaitGroup
	once    sync.Once
	done    chan struct{}
	err     error // set before done is closed

	maps     cache
	watchers watchers
	rejected rejected
	away     away
	alerts   *alerter.Alerter
	sched    atomic.Pointer[scheduler] // nil unless this member leads
	ready    chan struct{}

	endMetrics func() // nil without metrics
}

// Start starts a member and returns soon; Ready tells when it serves. It runs
// until Stop or Kill: ctx bounds only the start. A member whose directory is empty
// though it took part before is refused with kind Denied.
func Start(ctx context.Context, cfg Config) (*Member, error) {
	const op = "placement: start"
	given := cfg
	cfg.fillDefaults()
	if err := cfg.check(); err != nil {
		return nil, ashlar.E(op, cfg.Name, ashlar.Invalid, err)
	}
	if err := ctx.Err(); err != nil {
		return nil, ashlar.E(op, cfg.Name, ashlar.Unavailable, err)
	}
	m := &Member{
		cfg: cfg, given: given, log: cfg.Log, done: make(chan struct{}), ready: make(chan struct{}),
		entered: make(chan struct{}), settled: make(chan struct{}), waiting: make(chan struct{}), peers: peers{conns: map[string]peer{}},
	}
	if m.log == nil {
		m.log = slog.New(slog.DiscardHandler)
	}
	m.log = m.log.With("member", cfg.Name)
	m.maps.changed = make(chan struct{})
	m.away.lost = make(chan struct{})
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.alerts = m.newAlerter()
	if err := m.open(); err != nil {
		close(m.settled)
		m.close(false)
		if kinded := (*ashlar.Error)(nil); errors.As(err, &kinded) {
			return nil, err
		}
		return nil, ashlar.E(op, cfg.Name, ashlar.Unavailable, err)
	}
	return m.orRefused(ctx)
}

// open starts what runs before the member takes part, and lets it take part: at
// once if it is alone, else when the others agree.
func (m *Member) open() (err error) {
	if err := ashlar.MakeDir(m.cfg.Dir, 0o700); err != nil {
		return err
	}
	if err := moments.Placement.Check(m.cfg.Dir); err != nil {
		return err
	}
	if err := m.openIdentity(); err != nil {
		return err
	}
	if m.lis = m.cfg.RPCListener; m.lis == nil {
		if m.lis, err = listen(cmp.Or(m.cfg.ListenRPC, m.cfg.RPC[m.cfg.Name]), m.cfg.SharePorts); err != nil {
			return err
		}
	}
	if err := m.serveMetrics(); err != nil {
		return err
	}
	m.copied, m.uncheckedSince = moments.Placement.CopiedInUse(m.cfg.Dir), moments.Placement.UncheckedSince(m.cfg.Dir)
	m.moment, err = moments.Placement.Begin(m.cfg.Dir) // its write also tests the volume
	if volumefault.Is(err) {
		return volumeFails(&m.cfg, err.Error())
	}
	if err != nil { // the volume may be full
		m.log.Warn("a backup that is restored over the member's directory may not be recognized", "error", err)
	}
	audit := newAuditor(m)
	m.server = grpc.NewServer(append(m.secure(),
		grpc.MaxRecvMsgSize(wire.MessageBytesMax), grpc.MaxConcurrentStreams(streamsMax),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingMin, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}))...)
	auditpb.RegisterAuditServer(m.server, audit)
	wire.RegisterPlacementServer(audit, &service{m: m})
	wire.RegisterMaintenanceServer(audit, &service{m: m})
	wire.RegisterMembershipServer(audit, &service{m: m})
	wire.RegisterFormatsServer(audit, &service{m: m})
	wire.RegisterDisksServer(audit, &service{m: m})
	wire.RegisterAlertsServer(audit, &service{m: m})
	m.tending.Go(func() { m.alerts.Run(m.ctx) })
	marks.RegisterMarksServer(m.server, markService{m: m})
	state, err := hasState(&m.cfg)
	if err != nil {
		return err
	}
	if state {
		return m.openState()
	}
	if known, err := readDefect(&m.cfg); err != nil {
		return err
	} else if known.Reason != "" {
		m.inBackground(m.rejoin)
		return nil
	}
	m.blank.Store(true)
	if m.cfg.JoinOnly && len(m.cfg.Peers) == 1 {
		return ashlar.E("placement: start", m.cfg.Name, ashlar.Denied, fmt.Errorf("there is no state in %s, and join-only forbids a new quorum. "+
			"Mount the directory, or list the other members in [peers] and [rpc]. If no member is left, remove join-only and restore a backup", m.cfg.Dir))
	}
	if len(m.cfg.Peers) > 1 {
		m.inBackground(m.enter)
		return nil
	}
	if err := m.cfg.New.checkSize(); err != nil {
		return err
	}
	return m.serveIfBegun(m.begin(nil))
}

// serveIfBegun completes the start of a member that had nobody to ask.
func (m *Member) serveIfBegun(err error) error {
	if err == nil {
		m.wg.Go(m.serve)
		close(m.settled)
	}
	return err
}

// inBackground responds to the other members while start waits for them and starts the engine.
func (m *Member) inBackground(start func() error) {
	m.wg.Go(m.serve)
	m.wg.Go(func() {
		defer close(m.settled)
		err := start()
		if kinded := (*ashlar.Error)(nil); err != nil && !errors.As(err, &kinded) {
			err = ashlar.E("placement: start", m.cfg.Name, ashlar.Unavailable, err)
		}
		if err != nil {
			m.fail(err)
		}
	})
}

// Addr returns the host:port of the gRPC listener.
func (m *Member) Addr() string { return m.lis.Addr().String() }

// Name returns the member's name.
func (m *Member) Name() string { return m.cfg.Name }

// Ready is closed when the member takes part in the quorum and holds a map.
func (m *Member) Ready() <-chan struct{} { return m.ready }

// Done is closed when the member has ended; Err then says why, nil if it was told to.
func (m *Member) Done() <-chan struct{} { return m.done }

// Err returns why the member ended.
func (m *Member) Err() error {
	select {
	case <-m.done:
		return m.err
	default:
		return nil
	}
}

// Leader returns the name of the member that this one follows, or "".
func (m *Member) Leader() string {
	srv := m.engine()
	if srv == nil || srv.Leader() == 0 {
		return ""
	}
	if member := srv.Cluster().Member(srv.Leader()); member != nil {
		return member.Name
	}
	return ""
}

// Leads reports whether this member runs the scheduler now.
func (m *Member) Leads() bool { return m.sched.Load() != nil }

// Map returns the newest map that this member holds, or nil. It must not be changed.
func (m *Member) Map() *topology.Map {
	t, _ := m.maps.get()
	return t
}

// Stop hands the lead over if it can and ends the member.
func (m *Member) Stop() { m.stop(false, nil) }

// Kill ends the member without a word to the others, as a crash would.
func (m *Member) Kill() { m.stop(true, nil) }

func (m *Member) stop(hard bool, err error) {
	m.once.Do(func() {
		m.err = err
		m.close(hard)
		m.wg.Wait()
		close(m.done)
	})
	<-m.done
}

// handOver moves the lead to a member that follows this one, if any does.
func (m *Member) handOver() {
	sched := m.sched.Load()
	if sched == nil {
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, handOverMax)
	defer cancel()
	sched.saveAtStop(ctx)
	for _, other := range sched.members(time.Now()) {
		id, known := m.memberID(other.Name)
		if !other.Voting || other.Name == m.cfg.Name || !known {
			continue
		}
		if err := m.etcd.Server.MoveLeader(ctx, m.etcd.Server.Lead(), id); err != nil {
			m.log.Debug("lead not handed over", "to", other.Name, "error", err)
			continue
		}
		return
	}
}

// memberID returns the engine's id of a member.
func (m *Member) memberID(name string) (uint64, bool) {
	if member := m.member(name); member != nil {
		return uint64(member.ID), true
	}
	return 0, false
}

// close ends everything that runs. The engine's own gentle stop would wait for
// seconds when all members stop at once, so it is always stopped hard: its log
// is flushed before anything is acknowledged.
func (m *Member) close(hard bool) {
	if !hard {
		m.handOver()
	}
	if m.endMetrics != nil {
		m.endMetrics()
	}
	m.cancel()
	<-m.settled // an engine that starts cannot be interrupted
	if m.door != nil {
		m.door.close()
	}
	m.tending.Wait()
	if m.etcd != nil {
		m.etcd.Server.HardStop()
	}
	if m.server != nil {
		m.server.Stop()
	}
	if m.lis != nil {
		m.lis.Close()
	}
	m.peers.close()
	if m.cli != nil {
		m.cli.Close()
	}
	if m.etcd != nil {
		m.etcd.Close()
	}
	if m.etcd != nil && !hard {
		if err := m.moment.Stopped(); err != nil {
			m.log.Warn("a backup of the member's directory will count as one of a running member", "error", err)
		}
	}
	m.moment.Close()
}

// serve answers calls until the member stops.
func (m *Member) serve() {
	if err := m.server.Serve(m.lis); err != nil && m.ctx.Err() == nil {
		m.fail(fmt.Errorf("rpc listener: %w", err))
	}
}

// guard ends the member if its engine ends by itself, says when it is ready,
// and notices when the leader is away.
func (m *Member) guard() {
	ready := m.etcd.Server.ReadyNotify()
	held := m.maps.held()
	look := time.NewTicker(awayEvery)
	defer look.Stop()
	for {
		select {
		case now := <-look.C:
			look.Reset(ashlar.PollPause(m.ctx, awayEvery))
			m.away.look(now, m.etcd.Server.Leader() != 0)
		case <-m.ctx.Done():
			return
		case <-ready:
			ready = nil
		case <-held:
			held = nil
		case err := <-m.etcd.Err():
			m.fail(err)
			return
		case <-m.etcd.Server.StopNotify():
			m.fail(m.whyEnded())
			return
		}
		if ready == nil && held == nil {
			select {
			case <-m.ready:
			default:
				close(m.ready)
			}
		}
	}
}

// fail ends the member with an error, unless it ends already. It may be called
// by the member's own goroutines.
func (m *Member) fail(err error) {
	if m.ctx.Err() != nil {
		return
	}
	if kinded := (*ashlar.Error)(nil); !errors.As(err, &kinded) {
		err = ashlar.E("placement: run", m.cfg.Name, ashlar.Internal, err)
	}
	go m.stop(true, err) // ends with done
}

// follow keeps the cache up to date with this member's copy of the state.
func (m *Member) follow() {
	for m.ctx.Err() == nil {
		err := follow(m.ctx, m.cli, m.maps.put)
		if m.ctx.Err() != nil {
			return
		}
		m.log.Debug("map watch restarted", "error", err)
		ashlar.Sleep(m.ctx, retryPause)
	}
}

// away knows whether the quorum is.
type away struct {
	mu    sync.Mutex
	since time.Time     // without a leader, zero if there is one
	lost  chan struct{} // closed while there is none for awayAfter
}

func (a *away) look(now time.Time, led bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	closed := false
	select {
	case <-a.lost:
		closed = true
	default:
	}
	switch {
	case led && closed:
		a.since, a.lost = time.Time{}, make(chan struct{})
	case led:
		a.since = time.Time{}
	case a.since.IsZero():
		a.since = now
	case now.Sub(a.since) >= awayAfter && !closed:
		close(a.lost)
	}
}

// notice returns a channel that is closed when the quorum is away.
func (a *away) notice() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lost
}
