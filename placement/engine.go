package placement

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"ashlar"
	"ashlar/internal/webproxy"
	"ashlar/placement/internal/marks"
	"ashlar/placement/wire"
)

// What the engine is allowed. Every entry of its log may be a whole map, and those
// since the last snapshot are in memory: the 100 that the engine takes one after,
// and catchUpEntries.
const (
	engineBytesMax  = 2 * ashlar.GiB  // the file of the store
	walSegmentBytes = 16 * ashlar.MiB // preallocated twice for each member
	revisionsKept   = "64"            // when no scheduler of this version compacts
	tickMillis      = 100             // between the leader's signs of life
	electionMillis  = 10 * tickMillis // silence before an election
	snapshotEvery   = 100             // entries, which a restart reads
	catchUpEntries  = 20
)

// starting is held while an engine of this process starts. A new member asks
// its peers whether the cluster is there already; a peer whose port is open but
// does not answer yet, because it starts too, would cost a second each.
var starting sync.Mutex

// walSize makes the setting of the engine's one global happen before any use of it.
var walSize = sync.OnceFunc(func() { wal.SegmentSizeBytes = walSegmentBytes })

// startEngine starts the embedded etcd, in a quorum that it joined or as cfg says.
// Alone removes all other members. It opens the peer listener and no client port: the member's own client lives in
// this process. Ctx ends when the member is about to stop the engine. Removed is
// set when the engine ends because the quorum does not have the member any more.
func startEngine(ctx context.Context, cfg *Config, joined []*wire.QuorumMember, alone bool, log *slog.Logger, removed *atomic.Bool) (engine *embed.Etcd, err error) {
	if err := CheckDir(cfg.Dir); err != nil {
		return nil, err
	}
	walSize()
	advertise, err := peerURL(cfg.Peers[cfg.Name])
	if err != nil {
		return nil, err
	}
	listen := *advertise
	if cfg.ListenPeer != "" {
		listen.Host = cfg.ListenPeer
	}
	e := embed.NewConfig()
	e.Name, e.Dir = cfg.Name, engineDir(cfg)
	e.ListenPeerUrls, e.AdvertisePeerUrls = []url.URL{listen}, []url.URL{*advertise}
	securePeers(e, cfg.identity)
	e.SocketOpts.ReusePort = cfg.SharePorts
	// Nobody listens for clients of the engine. The others learn from this where the
	// member takes calls, and that it took part.
	e.ListenClientUrls, e.AdvertiseClientUrls = nil, []url.URL{{Scheme: "http", Host: cfg.RPC[cfg.Name]}}
	e.InitialCluster, e.InitialClusterToken = initialCluster(cfg, joined), "ashlar-"+cfg.Cluster
	if joined != nil {
		e.ClusterState = embed.ClusterStateFlagExisting
	}
	e.ForceNewCluster = alone
	e.TickMs, e.ElectionMs = tickMillis, electionMillis
	e.SnapshotCount, e.SnapshotCatchUpEntries = snapshotEvery, catchUpEntries
	e.MaxRequestBytes, e.QuotaBackendBytes = wire.MessageBytesMax, cfg.storeBytesMax()
	e.AutoCompactionMode, e.AutoCompactionRetention = embed.CompactorModeRevision, revisionsKept
	e.MaxWalFiles, e.MaxSnapFiles = 2, 2
	end := &engineEnd{log: log, cfg: cfg}
	e.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.New(&zapToSlog{ctx: ctx, log: log, removed: removed}, zap.WithFatalHook(end), zap.WithPanicHook(end)))
	starting.Lock()
	defer starting.Unlock()
	if !cfg.SharePorts {
		// The engine would send the traffic between members through a web proxy of the
		// environment. There is no other setting.
		if err := webproxy.DisableForLibraries(); err != nil {
			return nil, err
		}
	}
	defer end.begun(&err)
	known := hasLog(cfg)
	_ = os.Remove(fullMarker(cfg)) // usually there is none
	engine, err = embed.StartEtcd(e)
	if err != nil {
		noteIfFull(cfg, err.Error())
	}
	if err != nil && known && isDamage(err) {
		return nil, damaged(cfg, err.Error())
	}
	return engine, err
}

// begin starts the engine, with the members of the quorum that this one joined if
// it did, and what needs it.
func (m *Member) begin(joined []*wire.QuorumMember) (err error) {
	var linked *marks.Mark
	if joined == nil && hasLog(&m.cfg) && !m.recovering.Load() {
		m.linkStore() // a snapshot can arrive as soon as the engine listens
		linked = m.stored.Load()
	}
	if joined != nil {
		m.blank.Store(false)
		m.etcd, err = m.startJoined(joined)
	} else {
		m.etcd, err = startEngine(m.ctx, &m.cfg, nil, m.recovering.Load(), m.log, &m.removed)
	}
	if err != nil {
		return err
	}
	if err := clearDefect(&m.cfg); err != nil {
		return err
	}
	if m.cfg.identity != nil {
		if m.door, err = openPeerDoor(&m.cfg, m.etcd); err != nil {
			return err
		}
	}
	m.cli = v3client.New(m.etcd.Server)
	close(m.entered)
	for _, run := range []func(){m.follow, m.schedule, m.guard, m.keepCertificate, m.countDays} {
		m.wg.Go(run)
	}
	m.tending.Go(m.tend)
	m.tending.Go(m.electAlone)
	m.tending.Go(m.compareMarks)
	m.tending.Go(func() { m.keepStore(linked) })
	return nil
}

// electAlone spares the only member of a quorum the election timeout. Raft ignores the request
// until it has applied the list of members.
func (m *Member) electAlone() {
	const every = 5 * time.Millisecond
	srv := m.etcd.Server
	self := uint64(srv.MemberID())
	for range electionMillis * time.Millisecond / every {
		if len(m.cfg.Peers) > 1 || len(srv.Cluster().Members()) > 1 || srv.Leader() != 0 {
			return
		}
		if srv.Process(m.ctx, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &self, To: &self}) != nil || ashlar.Sleep(m.ctx, every) != nil {
			return
		}
	}
}

// engine returns the running engine, nil before there is one.
func (m *Member) engine() *etcdserver.EtcdServer {
	select {
	case <-m.entered:
		return m.etcd.Server
	default:
		return nil
	}
}

// whyEnded is why the engine stopped by itself.
func (m *Member) whyEnded() error {
	if !m.removed.Load() {
		return errors.New("the engine stopped")
	}
	return m.errReplaced()
}

func (m *Member) errReplaced() error {
	return ashlar.E("placement: run", m.cfg.Name, ashlar.Denied, fmt.Errorf(
		"%s was replaced or removed: the quorum does not have the member whose state is in %s. If it was replaced, rename that directory, and it joins as a new member", m.cfg.Name, engineDir(&m.cfg)))
}

func initialCluster(cfg *Config, joined []*wire.QuorumMember) string {
	var all []string
	for _, member := range joined {
		all = append(all, member.GetName()+"="+member.GetPeer())
	}
	if joined == nil {
		for _, name := range cfg.names() {
			all = append(all, name+"="+cfg.peer(name))
		}
	}
	return strings.Join(all, ",")
}

func engineDir(cfg *Config) string { return filepath.Join(cfg.Dir, "etcd") }

func memberDir(cfg *Config) string { return filepath.Join(engineDir(cfg), "member") }

// keptName returns the name under which something that is no longer used is kept.
func keptName(path, why string) string {
	return path + "-" + why + "-" + time.Now().UTC().Format("20060102T150405.000")
}

// hasState reports whether the member has a log. What is there without one is put
// aside: it may be worth something to people, but the engine would take it for
// the result of the log to come.
func hasState(cfg *Config) (bool, error) {
	if cfg.HasState() {
		return true, nil
	}
	err := ashlar.RenameFile(memberDir(cfg), keptName(memberDir(cfg), "without-log"))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return false, err
}

func hasLog(cfg *Config) bool {
	return wal.Exist(filepath.Join(engineDir(cfg), "member", "wal"))
}

func peerURL(s string) (*url.URL, error) {
	u, err := url.Parse(s)
	if err != nil || u.Scheme != "http" || u.Host == "" || u.Port() == "" || u.Path != "" {
		return nil, fmt.Errorf("peer %q: want http://host:port, also with internal TLS", s)
	}
	return u, nil
}
