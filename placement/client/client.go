// Package client follows the placement quorum from a host or a gateway: it
// keeps the newest map, sends the host's heartbeats, and asks for the status.
//
// The map that was seen last stays in force for as long as the quorum is away,
// and it never goes backwards, whichever member is asked. All calls have a
// deadline; a member that does not answer is left for the next one, with a
// growing pause when none does.
//
//	c, err := client.New(client.Config{Members: addrs, Log: log})
//	go c.Run(ctx)                          // watches until ctx ends
//	go c.Heartbeat(ctx, self, time.Second, report)
//	m, err := c.Wait(ctx, (*topology.Map).Formed)
//
// A Client is safe for use by many goroutines. It has no goroutine of its own
// besides those that call Run and Heartbeat.
package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/internal/auditpb"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// Deadlines and pauses.
const (
	callTimeout    = 2 * time.Second        // one call to one member
	hedgeAfter     = 400 * time.Millisecond // then the next member is asked too
	mapTimeout     = 30 * time.Second       // one call with a whole map in it
	mapHedgeAfter  = 10 * time.Second
	replaceTimeout = 5 * time.Second
	silenceTimeout = 3 * wire.AliveEvery // a watch that is silent for so long is left
	keepalivePing  = 10 * time.Second
	pauseMin       = 50 * time.Millisecond
	pauseMax       = 2 * time.Second
)

var retrying = ashlar.Backoff{Min: pauseMin, Max: pauseMax}

// Config names the members of the quorum.
type Config struct {
	// Members are the host:port of the members' gRPC listeners, at least one.
	Members []string
	// Log is told when members are lost and found; nil discards.
	Log *slog.Logger
	// Identity is shown to the members; nil speaks in the clear.
	Identity *wire.Identity
	// Service has the role, the name and the version of the service that asks, for the
	// cluster's status. It is zero for commands.
	Service health.Service
	// Dial, if set, connects to a member in place of a socket.
	Dial func(addr string) grpc.ClientConnInterface
}

// Client follows the quorum.
type Client struct {
	log      *slog.Logger
	identity *wire.Identity // nil: in the clear
	service  health.Service // without its certificates
	check    atomic.Pointer[health.CheckRequest]
	heard    atomic.Int64              // when a heartbeat was last answered, Unix ns
	skewed   atomic.Pointer[time.Time] // when a clock that is off was last logged
	beatNow  chan struct{}

	connect   func(addr string) (member, error)
	known     atomic.Pointer[[]member]
	announced atomic.Pointer[[]string] // as a member sent them last
	meeting   sync.Mutex               // held while known grows; guards closed
	closed    bool

	unreachable   atomic.Pointer[func() []ashlar.HostID]
	site          atomic.Pointer[func() health.SiteReport]
	gateway       atomic.Pointer[func() health.GatewayReport]
	stalled       atomic.Pointer[func() string]
	failing       atomic.Pointer[func() string]
	queues        atomic.Pointer[func() health.QueueReport]
	waitsForSpace atomic.Pointer[func() bool]
	missing       atomic.Pointer[func() health.BucketShard]

	mu struct {
		sync.Mutex
		current *topology.Map
		encoded []byte        // current as a member sent it, or nil
		changed chan struct{} // closed when current changes
		host    ashlar.HostID

		contact      contact
		disturbances uint64
		unmigrated   bool         // the last map that a member sent awaits its migration
		ignored      ashlar.Epoch // the newest such map of this cluster
	}
}

type member struct {
	addr string
	conn *grpc.ClientConn
	wire.PlacementClient
	wire.MaintenanceClient
	wire.MembershipClient
	wire.FormatsClient
	wire.DisksClient
	wire.AlertsClient
	auditpb.AuditClient
}

// method is a call of a member, such as member.Status.
type method[Req, Reply any] = func(member, context.Context, Req, ...grpc.CallOption) (Reply, error)

// New makes a client. It does not connect yet. An error has kind Invalid.
func New(cfg Config) (*Client, error) {
	return withCredentials(cfg, cfg.Identity.Credentials(wire.RolePlacement))
}

func withCredentials(cfg Config, creds credentials.TransportCredentials) (*Client, error) {
	const op = "placement: client"
	if len(cfg.Members) == 0 {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("no members"))
	}
	c := &Client{log: cfg.Log, identity: cfg.Identity, service: cfg.Service, beatNow: make(chan struct{}, 1)}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	c.mu.changed = make(chan struct{})
	c.connect = func(addr string) (member, error) {
		if cfg.Dial != nil {
			return newMember(addr, cfg.Dial(addr)), nil
		}
		conn, err := grpc.NewClient("passthrough:///"+addr,
			grpc.WithTransportCredentials(creds),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: pauseMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: pauseMax},
				MinConnectTimeout: callTimeout,
			}),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepalivePing, Timeout: silenceTimeout}),
			grpc.WithNoProxy(), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MessageBytesMax)))
		if err != nil {
			return member{}, ashlar.E(op, addr, ashlar.Invalid, err)
		}
		m := newMember(addr, conn)
		m.conn = conn
		return m, nil
	}
	c.known.Store(new([]member))
	err := c.meet(cfg.Members)
	if err == nil && cfg.Identity != nil {
		err = c.meet(Announced(cfg.Identity.Dir()))
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func newMember(addr string, conn grpc.ClientConnInterface) member {
	return member{addr: addr, PlacementClient: wire.NewPlacementClient(conn), MaintenanceClient: wire.NewMaintenanceClient(conn), MembershipClient: wire.NewMembershipClient(conn),
		FormatsClient: wire.NewFormatsClient(conn), DisksClient: wire.NewDisksClient(conn), AlertsClient: wire.NewAlertsClient(conn), AuditClient: auditpb.NewAuditClient(conn)}
}

// Heard is when the quorum last answered a heartbeat of this host, zero if it
// never did. What happened later may not be in the map.
func (c *Client) Heard() time.Time {
	if ns := c.heard.Load(); ns != 0 {
		return time.Unix(0, ns)
	}
	return time.Time{}
}

// self is what the service says of itself now.
func (c *Client) self() health.Service {
	s := c.service
	s.Certificate, s.Authority = c.identity.Terms()
	s.TLSOptional, s.Level = c.identity.Optional(), topology.CurrentLevel()
	if waits := c.waitsForSpace.Load(); waits != nil {
		s.WaitsForSpace = (*waits)()
	}
	if report := c.gateway.Load(); report != nil {
		s.Gateway = (*report)()
	}
	if stalled := c.stalled.Load(); stalled != nil {
		s.Gateway.StalledPartition = (*stalled)()
	}
	if failing := c.failing.Load(); failing != nil {
		s.Gateway.FailingJob = (*failing)()
	}
	if queues := c.queues.Load(); queues != nil {
		s.Gateway.Queues = (*queues)()
	}
	if site := c.site.Load(); site != nil {
		s.Gateway.Site = (*site)()
	}
	if missing := c.missing.Load(); missing != nil {
		s.Gateway.MissingShard = (*missing)()
	}
	return s
}

// ReportUnreachable has the quorum told which hosts the service cannot reach. List returns
// them in order; it is called every second and must not block.
func (c *Client) ReportUnreachable(list func() []ashlar.HostID) { c.unreachable.Store(&list) }

// describe is self for the wire, with the hosts that cannot be reached.
func (c *Client) describe() *wire.Service {
	s := wire.FromService(c.self())
	if list := c.unreachable.Load(); list != nil {
		s.UnreachableHosts = wire.Numbers[uint32]((*list)())
	}
	return s
}

// Close closes the connections. Calls that run fail.
func (c *Client) Close() {
	c.meeting.Lock()
	defer c.meeting.Unlock()
	c.closed = true
	for _, m := range c.members() {
		if m.conn != nil {
			m.conn.Close()
		}
	}
}

// Map returns the newest map that was seen, or nil before the first. It must
// not be changed.
func (c *Client) Map() *topology.Map {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.current
}

// Changed returns a channel that is closed when the map changes next. Take it
// before Map to miss nothing.
func (c *Client) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.changed
}

// Wait returns the first map for which ok holds. ok is called with nil while
// there is no map. The error is that of ctx, of kind Unavailable.
func (c *Client) Wait(ctx context.Context, ok func(*topology.Map) bool) (*topology.Map, error) {
	for {
		changed := c.Changed()
		if m := c.Map(); ok(m) {
			return m, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ashlar.E("placement: wait for map", "", ashlar.Unavailable, c.explainWait(context.Cause(ctx)))
		}
	}
}

// explainWait adds to the cause that the quorum's map is ignored, if it is.
func (c *Client) explainWait(cause error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.unmigrated {
		return fmt.Errorf("%w: %w", cause, ErrUnmigrated)
	}
	return cause
}

// HostID returns the id that the quorum gave to this host, or 0.
func (c *Client) HostID() ashlar.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.host
}

// ErrUnmigrated says why the client has no map. It also holds until the first leader of this release is elected.
var ErrUnmigrated = fmt.Errorf("the cluster map is that of a release before version %d, and needs a majority of upgraded placement members: %s",
	topology.LevelMin, topology.UpgradeAdvice)

// isBehind reports whether the client has ignored a map that is newer than its own.
func (c *Client) isBehind() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isBehindLocked()
}

func (c *Client) isBehindLocked() bool {
	return c.mu.unmigrated && (c.mu.current == nil || c.mu.ignored > c.mu.current.Epoch)
}

// take makes a map the current one if it is newer. It ignores one that awaits its migration, so that
// nothing is written beside a release that would misread it.
func (c *Client) take(m *topology.Map, encoded []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.AwaitsMigration() {
		if !c.mu.unmigrated {
			c.log.Warn("waiting for the upgrade of the placement quorum", "reason", ErrUnmigrated)
		}
		c.mu.unmigrated = true
		if cur := c.mu.current; cur == nil || cur.Cluster == m.Cluster {
			c.mu.ignored = max(c.mu.ignored, m.Epoch)
		}
		return
	}
	c.mu.unmigrated = false
	// A map without hosts belongs to nobody yet: a backup may take its place.
	if cur := c.mu.current; cur != nil && (m.Epoch <= cur.Epoch || m.Cluster != cur.Cluster && len(cur.Hosts) > 0) {
		return
	}
	if c.mu.current != nil && disturbed(c.mu.current, m) {
		c.mu.disturbances++
	}
	c.identity.Enforce(m)
	c.mu.current, c.mu.encoded = m, encoded
	close(c.mu.changed)
	c.mu.changed = make(chan struct{})
}

// Status asks for the cluster's status. Any member gives the same answer.
func (c *Client) Status(ctx context.Context) (health.Status, error) {
	return c.status(ctx, &wire.StatusRequest{})
}

// RecentStatus is Status for display. In a large cluster it does not wait for a new result, and
// returns the last one with AgeSeconds.
func (c *Client) RecentStatus(ctx context.Context) (health.Status, error) {
	return c.status(ctx, &wire.StatusRequest{Recent: true})
}

// status prefers the leader's. A member that reaches no leader may merely be cut off from the others.
func (c *Client) status(ctx context.Context, req *wire.StatusRequest) (health.Status, error) {
	const op = "placement: status"
	var leaderless atomic.Pointer[health.Status]
	ask := func(m member, ctx context.Context, req *wire.StatusRequest, opts ...grpc.CallOption) (health.Status, error) {
		reply, err := m.Status(ctx, req, opts...)
		st, err := decode[health.Status](op, reply.GetStatus(), err)
		if err == nil && st.AsOf != "" {
			leaderless.CompareAndSwap(nil, &st)
			return st, status.Error(codes.Unavailable, "no leader responds")
		}
		return st, err
	}
	st, _, err := hedge(ctx, c, op, 0, ask, req)
	if last := leaderless.Load(); err != nil && last != nil {
		return *last, nil
	}
	return st, err
}

// Capacity returns how many bytes of user data the cluster holds and can hold, of
// such content. Unavailable while it is not formed.
func (c *Client) Capacity(ctx context.Context) (used, total uint64, err error) {
	st, err := c.RecentStatus(ctx)
	if err == nil && st.Capacity.UsableBytes == 0 {
		err = ashlar.E("placement: capacity", "", ashlar.Unavailable, errors.New("the cluster has no usable disks yet"))
	}
	return st.Capacity.StoredBytes, st.Capacity.UsableBytes, err
}

// Shards lists the metadata shards, their replicas and leaders.
func (c *Client) Shards(ctx context.Context) ([]health.Shard, error) {
	const op = "placement: shards"
	reply, _, err := hedge(ctx, c, op, 0, member.Shards, &wire.ShardsRequest{})
	return decode[[]health.Shard](op, reply.GetShards(), err)
}

// Hosts lists the hosts with their disks, as the quorum's leader sees them.
func (c *Client) Hosts(ctx context.Context) ([]health.Host, error) {
	const op = "placement: hosts"
	reply, _, err := hedge(ctx, c, op, 0, member.Hosts, &wire.HostsRequest{})
	return decode[[]health.Host](op, reply.GetHosts(), err)
}

// History returns what the quorum keeps of the past: the last events, and how full the cluster
// was.
func (c *Client) History(ctx context.Context) (health.History, error) {
	const op = "placement: history"
	reply, _, err := hedge(ctx, c, op, 0, member.History, &wire.HistoryRequest{})
	if err != nil || len(reply.GetHistory()) == 0 {
		return health.History{}, err
	}
	return decode[health.History](op, reply.GetHistory(), nil)
}

// MoveReplica orders a new replica of the shard on host to in the place of the
// one on host from; both are names. When it returns the order stands in the map
// of the epoch; done says that nothing is left to do. What is unsafe now is
// refused with kind Denied and the reason. Asking again is safe.
func (c *Client) MoveReplica(ctx context.Context, shard ashlar.ShardID, from, to string) (id ashlar.ReplicaID, epoch ashlar.Epoch, done bool, err error) {
	reply, _, err := hedge(ctx, c, "placement: move replica", 0, member.MoveReplica, &wire.MoveReplicaRequest{Shard: uint32(shard), From: from, To: to})
	return ashlar.ReplicaID(reply.GetReplica()), ashlar.Epoch(reply.GetEpoch()), reply.GetDone(), err
}

// DoubleGroups doubles the number of groups of the cluster to the one that is given, and
// returns the epoch in which it is so. Asking again is safe. Errors: Invalid (it is not twice
// what there is, or too many), Denied (the cluster is not formed), Unavailable.
func (c *Client) DoubleGroups(ctx context.Context, groups int) (ashlar.Epoch, error) {
	reply, _, err := hedgeWithin(ctx, c, "placement: double groups", 0, mapTimeout, mapHedgeAfter, member.DoubleGroups, &wire.DoubleGroupsRequest{Groups: uint32(groups)})
	return ashlar.Epoch(reply.GetEpoch()), err
}

// Restore gives the map of a backup, as of created, to a quorum that has none
// yet. A cluster that is not empty refuses with kind Denied. Asking again is safe.
func (c *Client) Restore(ctx context.Context, backup, run ashlar.ID, created time.Time, m *topology.Map) error {
	return c.restore(ctx, &wire.RestoreRequest{
		Backup: backup[:], Run: run[:], Map: wire.FromMap(m), CreatedUnixNanos: created.UnixNano(),
	})
}

// Restored says that the rows of the backup are back. Asking again is safe.
func (c *Client) Restored(ctx context.Context, backup ashlar.ID) error {
	return c.restore(ctx, &wire.RestoreRequest{Backup: backup[:]})
}

// Release says that what is newer than the backup that the cluster was restored
// from, and has no row, may be freed. Asking again is safe.
func (c *Client) Release(ctx context.Context, backup ashlar.ID) error {
	return c.restore(ctx, &wire.RestoreRequest{Backup: backup[:], Release: true})
}

// AcceptRollback lets a shard continue from replicas that were rolled back. Asking again is
// safe. It is Denied unless the shard waits for that.
func (c *Client) AcceptRollback(ctx context.Context, shard ashlar.ShardID) error {
	err := c.restore(ctx, &wire.RestoreRequest{AcceptRollback: new(uint32(shard))})
	if e := (*ashlar.Error)(nil); refused(err) && errors.As(err, &e) && e.Err != nil {
		return ashlar.E("placement", "", e.Kind, errors.New(status.Convert(e.Err).Message()))
	}
	return err
}

func (c *Client) restore(ctx context.Context, req *wire.RestoreRequest) error {
	_, _, err := hedgeWithin(ctx, c, "placement: restore", 0, mapTimeout, mapHedgeAfter, member.Restore, req)
	return err
}

// ReplaceMember takes a member of the quorum that does not run out of it, so that
// one without state may join under its name. Asking again is safe. Errors: Invalid
// (there is no such member), Denied (it runs), Unavailable.
func (c *Client) ReplaceMember(ctx context.Context, name string) error {
	_, _, err := hedgeWithin(ctx, c, "placement: replace", 0, replaceTimeout, replaceTimeout, member.Replace, &wire.ReplaceRequest{Name: name})
	if e := (*ashlar.Error)(nil); errors.As(err, &e) && e.Err != nil {
		return ashlar.E(e.Op, name, e.Kind, errors.New(status.Convert(e.Err).Message()))
	}
	return err
}

// refused reports whether a member judged the call, so that no other will differ.
func refused(err error) bool {
	return ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.Exists) || ashlar.Is(err, ashlar.Denied)
}

// hedge asks member number first, and the next one whenever one failed or did
// not answer for hedgeAfter; the first answer wins. It returns the number of
// the member that gave it. If none did the error is that of the last to fail. A
// refusal is an answer: it ends the search. The call must be safe to repeat.
func hedge[Req, T any](ctx context.Context, c *Client, op string, first int, call method[Req, T], req Req) (T, int, error) {
	return hedgeWithin(ctx, c, op, first, callTimeout, hedgeAfter, call, req)
}

// hedgeWithin is hedge with other times: of one call, and until the next member is asked.
func hedgeWithin[Req, T any](ctx context.Context, c *Client, op string, first int, timeout, after time.Duration, call method[Req, T], req Req) (T, int, error) {
	type result struct {
		value T
		at    int
		err   error
	}
	members := c.members()
	var none T
	if len(members) == 1 { // there is nobody else to ask meanwhile
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		v, err := call(members[0], ctx, req)
		if err != nil {
			return none, 0, ashlar.E(op, members[0].addr, wire.Kind(err), c.identity.Explain(err))
		}
		return v, 0, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the calls that lost
	results := make(chan result, len(members))
	next := time.NewTimer(0)
	defer next.Stop()
	var last error
	for asked, failed := 0, 0; failed < len(members); {
		select {
		case <-next.C:
			if asked == len(members) {
				continue
			}
			at := (first + asked) % len(members)
			asked++
			go func() { // ends with ctx
				cctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				v, err := call(members[at], cctx, req)
				results <- result{v, at, err}
			}()
			next.Reset(after)
		case r := <-results:
			if r.err == nil {
				return r.value, r.at, nil
			}
			failed++
			last = ashlar.E(op, members[r.at].addr, wire.Kind(r.err), c.identity.Explain(r.err))
			if refused(last) {
				return none, r.at, last
			}
			next.Reset(0)
		case <-ctx.Done():
			return none, 0, ashlar.E(op, "", ashlar.Unavailable, context.Cause(ctx))
		}
	}
	return none, 0, last
}
