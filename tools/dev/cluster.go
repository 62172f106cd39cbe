package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/backup"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement"
	placeclient "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
	"ashlar/systemd/metrics"
	"ashlar/tools/internal/config/devparams"
	"ashlar/tools/operate"
)

const (
	startTimeout = 2 * time.Minute
	// noticeTimeout is how long a fault verb waits until the map shows it.
	noticeTimeout = 20 * time.Second
)

// Options of a cluster besides its Config.
type Options struct {
	Log *slog.Logger
	// Version of the build, for the cluster's status.
	Version string
	// Progress gets lines for people while the cluster starts.
	Progress io.Writer
	// Set says which flags the caller gave, by their names; nil means none.
	Set func(flag string) bool
	// Program is the ashlar binary that StartProcesses runs; empty means the one
	// that is running.
	Program string
	// Isolate makes StartProcesses give every process a network namespace of its
	// own, so that links can be cut (see Processes.Cut). It needs root and a new
	// directory.
	Isolate bool
	// Restore, if not empty, is a backup that Start brings back before the cluster
	// serves; its metadata must be lost.
	Restore string
	// NoJournal and NoHedges are those of daemon.Options.
	NoJournal, NoHedges bool
	// Fatal is that of daemon.Options and placement.Config, for the services in this process.
	Fatal func(error)
}

func (o *Options) fill() {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Progress == nil {
		o.Progress = io.Discard
	}
	if o.Set == nil {
		o.Set = func(string) bool { return false }
	}
}

// base is what both forms of a cluster have.
type base struct {
	cfg   Config
	st    *state
	place *placeclient.Client
	adm   net.Listener
	stop  context.CancelFunc
	wg    sync.WaitGroup

	mu    sync.Mutex // held by a fault verb from start to end
	specs []hostSpec
}

// Cluster is a cluster in this process.
type Cluster struct {
	base
	noJournal bool
	noHedges  bool
	restore   string
	accounts  *iam.Static
	log       *slog.Logger
	version   string
	fatal     func(error)
	members   []*placement.Member
	registry  *client.Hosts
	doors     []s3gw.Door // S3 in the clear, then by TLS
	console   []s3gw.Door
	remotes   replicator.Targets
	keys      *keyring.Live
	served    bool // doors and adm belong to their servers

	// stopGateway ends the gateway while the hosts still answer it; nil if there is none.
	stopGateway func()

	hosts map[string]*daemon.Host // without those that are killed

	collector *placeclient.Client // see auditCollector
}

// Start brings a cluster up and returns when it serves S3.
func Start(ctx context.Context, cfg Config, opt Options) (*Cluster, error) {
	opt.fill()
	cfg, st, err := open(cfg, formOne, opt.Set)
	if err != nil {
		return nil, err
	}
	c := &Cluster{base: base{cfg: cfg, st: st, specs: cfg.layout()}, restore: opt.Restore, log: opt.Log, version: opt.Version, fatal: opt.Fatal, noJournal: opt.NoJournal, noHedges: opt.NoHedges, hosts: map[string]*daemon.Host{}}
	run, stop := context.WithCancel(context.Background())
	c.stop = stop
	begin, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := c.start(begin, run, st, newProgress(opt.Progress)); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Cluster) start(ctx, run context.Context, st *state, p *progress) error {
	var err error
	if c.accounts, err = c.cfg.directory(); err != nil {
		return err
	}
	if err := c.openDoors(); err != nil {
		return err
	}
	if err := c.openConsole(); err != nil {
		return err
	}
	if c.adm, err = listen("--admin-listen", c.cfg.Admin); err != nil {
		return err
	}
	p.head(&c.cfg)
	if err := c.startPlacement(ctx, run, st); err != nil {
		return err
	}
	if err := p.placement(ctx, c.place); err != nil {
		return err
	}
	if err := c.cfg.readmit(ctx, c.place, c.specs); err != nil {
		return err
	}
	if err := c.bringUp(ctx); err != nil {
		return err
	}
	if _, err := c.place.Wait(ctx, writable); err != nil {
		return fmt.Errorf("the cluster did not form: %w", err)
	}
	p.hosts(c.specs)
	st.S3, st.Admin, st.PID = c.doors[0].Addr().String(), c.adm.Addr().String(), os.Getpid()
	if err := st.save(c.cfg.Dir); err != nil {
		return err
	}
	c.serve(run)
	// With another keyring the gateway never becomes ready, and the commands that repair that need the cluster.
	if err := awaitS3Unless(ctx, st.S3, c.keys.Mismatched); err != nil {
		return err
	}
	p.gateway(c.S3())
	return nil
}

// writable reports whether the cluster is formed and every metadata shard accepts writes.
func writable(m *topology.Map) bool {
	return m.Formed() && !slices.ContainsFunc(m.Shards, func(s topology.Shard) bool { return s.Starting })
}

// openDoors opens the listeners of the gateway.
func (c *Cluster) openDoors() error {
	ln, err := listen("--s3", c.cfg.S3)
	if err != nil {
		return err
	}
	c.doors = []s3gw.Door{{Listener: ln}}
	if err := c.readKeys(); err != nil {
		return err
	}
	if _, c.remotes, err = c.cfg.remotes(); err != nil {
		return err
	}
	if c.cfg.TLS == "" {
		return nil
	}
	if ln, err = listen("--tls", c.cfg.TLS); err != nil {
		return err
	}
	c.doors = append(c.doors, s3gw.Door{Listener: ln})
	cert, key, err := c.cfg.certificate()
	if err != nil {
		return err
	}
	c.doors[1], err = s3gw.Secure(ln, cert, key, c.log)
	return err
}

// openConsole opens the listener of the operators' console, if there is to be one.
func (c *Cluster) openConsole() error {
	if c.cfg.Console == "" {
		return nil
	}
	addr, err := c.st.fixed(c.cfg.Dir, "g1.console", c.cfg.Console)
	if err != nil {
		return err
	}
	ln, err := listen("--console-listen", addr)
	if err == nil {
		c.console = []s3gw.Door{{Listener: ln}}
	}
	return err
}

func listen(flag, addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: choose another address", flag, addr, err)
	}
	return l, nil
}

// startPlacement starts all members at once and follows them.
func (c *Cluster) startPlacement(ctx, run context.Context, st *state) error {
	cfgs, err := memberConfigs(&c.cfg, st)
	if err != nil {
		return err
	}
	c.members = make([]*placement.Member, len(cfgs))
	errs := make([]error, len(cfgs))
	var wg sync.WaitGroup
	for i, cfg := range cfgs {
		cfg.Log, cfg.Version, cfg.Fatal = c.log, c.version, c.fatal
		cfg.Keyring = func() ([]byte, error) { return textfile.Read(KeyringOf(c.cfg.Dir)) }
		wg.Go(func() { c.members[i], errs[i] = placement.Start(ctx, cfg) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	identity, err := c.cfg.operator()
	if err != nil {
		return err
	}
	c.place, err = placeclient.New(placeclient.Config{Members: rpcAddrs(cfgs), Log: c.log, Identity: identity})
	if err != nil {
		return err
	}
	if c.collector, err = c.cfg.auditCollector(rpcAddrs(cfgs), c.version); err != nil {
		return err
	}
	c.wg.Go(func() { c.place.Run(run) })
	c.registry = client.NewHosts(c.place.Map)
	return nil
}

// bringUp starts the hosts, after the quorum has the map of a backup if there is
// one to restore.
func (c *Cluster) bringUp(ctx context.Context) error {
	if c.restore == "" {
		return c.startHosts(ctx)
	}
	unlock := func(lock backup.Lock) ([]byte, error) {
		ring, err := keyring.Read(KeyringOf(c.cfg.Dir))
		if err != nil {
			return nil, err
		}
		sealed, err := keyring.ParseSealed(string(lock.Sealed))
		if err != nil {
			return nil, err
		}
		return sealed.NamesKey(ctx, ring, "", nil)
	}
	_, err := backup.RestoreAmended(ctx, c.place, c.registry.Shards, func() (io.ReadCloser, error) { return os.Open(c.restore) },
		func() error { return c.startHosts(ctx) }, nil, unlock)
	return err
}

func (c *Cluster) startHosts(ctx context.Context) error {
	for _, spec := range c.specs {
		if err := prepareDisks(&c.cfg, spec); err != nil {
			return err
		}
	}
	return c.startEach(ctx, c.startHost)
}

// startEach starts all hosts at once.
func (c *Cluster) startEach(ctx context.Context, start func(context.Context, hostSpec) (*daemon.Host, error)) error {
	errs := make([]error, len(c.specs))
	var wg sync.WaitGroup
	var mu sync.Mutex
	for i, spec := range c.specs {
		wg.Go(func() {
			h, err := start(ctx, spec)
			mu.Lock()
			defer mu.Unlock()
			if c.hosts[spec.Name] = h; err != nil {
				errs[i] = fmt.Errorf("host %s: %w", spec.Name, err)
				delete(c.hosts, spec.Name)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (c *Cluster) daemonConfig(spec hostSpec) (cfg daemon.Config, err error) {
	var members []string
	for _, m := range c.members {
		members = append(members, m.Addr())
	}
	cfg = hostConfig(&c.cfg, spec, members, inProcess, inProcess)
	cfg.TLSDir, err = c.cfg.identityDir(wire.RoleStorage, spec.Name)
	return cfg, err
}

func (c *Cluster) startHost(ctx context.Context, spec hostSpec) (*daemon.Host, error) {
	cfg, err := c.daemonConfig(spec)
	if err != nil {
		return nil, err
	}
	return c.runHost(ctx, cfg)
}

func (c *Cluster) runHost(ctx context.Context, cfg daemon.Config) (*daemon.Host, error) {
	return daemon.Start(ctx, cfg,
		daemon.Options{Log: c.log, Version: c.version, Fatal: c.fatal, NoJournal: c.noJournal, NoHedges: c.noHedges, Registry: c.registry, References: func(m meta.Store) daemon.References { return store.NewReferences(m) }})
}

// inProcess is the address of a host that opens no listener: a call to it
// fails at once.
const inProcess = "127.0.0.1:0"

// readKeys reads the encryption keys of the gateway.
func (c *Cluster) readKeys() error {
	path, err := c.cfg.keyring()
	if err == nil {
		c.keys, err = keyring.Follow(path)
	}
	if err == nil {
		c.keys.Self.Name = "dev"
		c.keys.SetSecret(context.Background(), keyring.Secret{Value: c.cfg.SecretKey, RootAccessKey: c.cfg.AccessKey})
	}
	return err
}

// serve runs the gateway and the admin listener until the cluster closes.
func (c *Cluster) serve(run context.Context) {
	c.served = true
	accounts, all := c.accounts, metrics.Registry("dev", "", services{c})
	serving, stop := context.WithCancel(run)
	ended := make(chan struct{})
	c.stopGateway = func() { stop(); <-ended }
	c.collector.ReportGateway(c.keys.Report)
	c.wg.Go(func() { c.collector.Run(serving) })
	c.wg.Go(func() {
		defer close(ended)
		if err := s3gw.Run(serving, c.doors, c.place.Map, c.registry, s3gw.Options{
			Credentials: accounts, ObjectOwnership: c.cfg.ObjectOwnership, Answers: c.cfg.Answers, Region: c.cfg.Region, AnyRegion: c.cfg.AnyRegion, SignatureV2: c.cfg.SignatureV2,
			DefaultEncryption: c.cfg.DefaultEncryption, CompressNewBuckets: c.cfg.Compress, Console: c.console, ConsoleMode: c.cfg.ConsoleMode, Cluster: gatewayQuorum{c.place, c.collector}, Splits: c.place, Replication: c.remotes,
			HostID: "dev", Metrics: all, Log: c.log, Keys: c.keys, Keyring: c.keys, SetDiskKeys: c.collector.SetDiskKeys, LifecycleDay: c.cfg.LifecycleDay, PartitionBytes: c.cfg.PartitionBytes, Capacity: c.place.Capacity, Disturbances: c.place.Disturbances,
			WebsiteDomains: []string{websiteDomain}, Targets: c.cfg.targets(), Issuers: c.cfg.OIDCIssuers, TrustedProxies: c.cfg.proxies(), ReportJobs: c.collector.ReportFailingJob, ReportSite: c.collector.ReportSite,
			ReportQueues: c.collector.ReportQueues,
			Limits:       s3gw.Limits{ShutdownDelay: c.cfg.ShutdownDelay, ShutdownGrace: max(c.cfg.ShutdownGrace, 1)}, // zero is the default of Limits
		}); err != nil {
			c.log.Error("gateway", "error", err)
		}
	})
	c.wg.Go(func() {
		if err := serveAdmin(run, c.adm, c.cfg.SecretKey, c, all); err != nil {
			c.log.Error("admin", "error", err)
		}
	})
}

// S3 is the URL that clients use.
func (c *Cluster) S3() string { return "http://" + c.doors[0].Addr().String() }

// SecureS3 is the URL with TLS, empty if there is none.
func (c *Cluster) SecureS3() string {
	if len(c.doors) < 2 {
		return ""
	}
	return "https://" + c.doors[1].Addr().String()
}

// Console is the URL of the operators' console, empty if there is none.
func (c *Cluster) Console() string {
	if len(c.console) == 0 {
		return ""
	}
	return "http://" + c.console[0].Addr().String()
}

// Admin is the URL of the admin listener.
func (c *base) Admin() string { return "http://" + c.adm.Addr().String() }

// Config returns the configuration in force.
func (c *base) Config() Config { return c.cfg }

// Status asks the quorum for the health of the cluster.
func (c *base) Status(ctx context.Context) (health.Status, error) { return c.place.Status(ctx) }

// Ask answers a question of package operate.
func (c *Cluster) Ask(ctx context.Context, question string, args []string) ([]byte, error) {
	return operate.Do(ctx, &operate.Cluster{
		Maps: c.place.Map, Meta: client.NewMeta(c.place.Map, c.registry.Shards), Pieces: c.registry.Pieces, Release: c.place.Release,
		Status: c.place.Status, BeginPartitionMoves: c.place.BeginPartitionMoves, RecordFormats: c.place.RecordFormats,
	}, question, args)
}

// Fault applies a verb to a disk or host and returns when the map shows it.
func (c *Cluster) Fault(ctx context.Context, verb, name string) error {
	return c.applyFault(ctx, c.faultHost, verb, name)
}

// applyFault is Fault of both forms of a cluster, which differ in how a host is killed and revived.
func (c *base) applyFault(ctx context.Context, faultHost func(context.Context, string, hostSpec) error, verb, name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	bound := noticeTimeout
	if verb == ReviveHost { // after a kill, its disks are searched for their last writes
		bound = startTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	switch verb {
	case KillHost, ReviveHost:
		spec, err := findHost(c.specs, name)
		if err == nil {
			err = faultHost(ctx, verb, spec)
		}
		if err != nil {
			return err
		}
		want := topology.HostUp
		if verb == KillHost {
			want = topology.HostDown
		}
		return c.awaitState(ctx, name, want, func(m *topology.Map) bool { return hostIs(m, name, want) })
	case KillDisk, ReviveDisk:
		return c.faultDisk(ctx, verb, name)
	case ReplaceDisk:
		return replaceDisk(ctx, &c.cfg, c.place, c.specs, name)
	}
	return fmt.Errorf("unknown fault %q: want one of %s", verb, strings.Join(Verbs, ", "))
}

func (c *Cluster) faultHost(ctx context.Context, verb string, spec hostSpec) (err error) {
	switch h, running := c.hosts[spec.Name]; {
	case verb == KillHost && running:
		delete(c.hosts, spec.Name)
		h.Kill()
	case verb == ReviveHost && !running:
		if h, err = c.startHost(ctx, spec); err == nil {
			c.hosts[spec.Name] = h
		}
	}
	return err
}

// faultDisk throws the switch of a disk and waits until the map shows it. The
// map shows nothing new of a disk whose host is down.
func (c *base) faultDisk(ctx context.Context, verb, name string) error {
	if _, _, err := findDisk(c.specs, name); err != nil {
		return err
	}
	file, want := daemon.FaultSwitch(c.cfg.faultDir(), name), topology.DiskUp
	if verb == KillDisk {
		want = topology.DiskFailed
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			return err
		}
	} else if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if m := c.place.Map(); m != nil && !hostIs(m, strings.Split(name, "/")[0], topology.HostUp) {
		return nil
	}
	return c.awaitState(ctx, name, want, func(m *topology.Map) bool {
		return slices.ContainsFunc(m.Disks, func(d topology.Disk) bool {
			alreadyOut := verb == KillDisk && d.State == topology.DiskOut
			return d.Name == name && (d.State == want || alreadyOut)
		})
	})
}

// Close stops everything, the clients first.
func (c *Cluster) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopGateway != nil {
		c.stopGateway()
	}
	c.stop()
	if !c.served { // else their servers own them
		for _, d := range slices.Concat(c.doors, c.console) {
			d.Close()
		}
		if c.adm != nil {
			c.adm.Close()
		}
	}
	var wg sync.WaitGroup
	for _, h := range c.hosts {
		wg.Go(h.Stop)
	}
	wg.Wait()
	c.wg.Wait()
	if c.registry != nil {
		c.registry.Close()
	}
	if c.collector != nil {
		c.collector.Close()
	}
	if c.place != nil {
		c.place.Close()
	}
	for _, m := range c.members {
		if m != nil {
			wg.Go(m.Stop)
		}
	}
	wg.Wait()
}

// awaitState waits until the map shows the host or disk in the state.
func (c *base) awaitState(ctx context.Context, name string, want any, shows func(*topology.Map) bool) error {
	_, err := c.place.Wait(ctx, func(m *topology.Map) bool { return m != nil && shows(m) })
	if err != nil {
		return fmt.Errorf("done, but the map does not show %s as %v yet: %w", name, want, err)
	}
	return nil
}

func hostIs(m *topology.Map, name string, want topology.HostState) bool {
	return slices.ContainsFunc(m.Hosts, func(h topology.Host) bool { return h.Name == name && h.State == want })
}

func findHost(specs []hostSpec, name string) (hostSpec, error) {
	var names []string
	for _, s := range specs {
		if s.Name == name {
			return s, nil
		}
		names = append(names, s.Name)
	}
	return hostSpec{}, fmt.Errorf("no host %q: there are %s", name, strings.Join(names, ", "))
}

func findDisk(specs []hostSpec, name string) (hostSpec, diskSpec, error) {
	host, _, ok := strings.Cut(name, "/")
	if !ok {
		return hostSpec{}, diskSpec{}, fmt.Errorf("%q is no disk: want host/dNN, for example %s", name, specs[0].Disks[0].Name)
	}
	spec, err := findHost(specs, host)
	if err != nil {
		return spec, diskSpec{}, err
	}
	var names []string
	for _, d := range spec.Disks {
		if d.Name == name {
			return spec, d, nil
		}
		names = append(names, d.Name)
	}
	return spec, diskSpec{}, fmt.Errorf("no disk %q: host %s has %s", name, host, strings.Join(names, ", "))
}

// prepareDisks makes the files that stand for the disks of a host.
func prepareDisks(cfg *Config, spec hostSpec) error {
	for _, dir := range []string{cfg.hostDir(spec.Name), cfg.faultDir()} {
		if err := ashlar.MakeDir(dir, 0o700); err != nil {
			return err
		}
	}
	if len(cfg.Devices) > 0 {
		return nil
	}
	for _, d := range spec.Disks {
		if _, err := os.Stat(d.Path); err == nil {
			continue
		}
		if err := blockdev.Create(d.Path, cmp.Or(d.Bytes, cfg.DiskBytes), true); err != nil {
			return err
		}
	}
	return nil
}

func hostConfig(cfg *Config, spec hostSpec, members []string, bytes, rpc string) daemon.Config {
	h := daemon.Config{
		Name: spec.Name, Zone: spec.Zone, Rack: spec.Name, Dir: filepath.Join(cfg.hostDir(spec.Name), "state"),
		Listen: bytes, ListenRPC: rpc, Placement: members, BufferBytes: devparams.HostBufferBytes, MetadataCache: cfg.MetadataCache,
		AssumeSeparateHardware: true, ClaimBlank: true, FaultDir: cfg.faultDir(), NoReadCache: !cfg.ReadCache, ModelHardDisks: cfg.HardDisks,
		WaitForJournal: cfg.WaitForJournal,
	}
	switch {
	case cfg.StripeBytes == 0 && !cfg.SetupDefaults:
	case cfg.SetupDefaults || cfg.HardDisks || len(cfg.Devices) > 0 || cfg.Zones*cfg.Hosts == 1:
		h.BufferBytes = 0 // as on a real host
	default: // reads of entire pieces need 27 stripes' worth
		h.BufferBytes = max(h.BufferBytes, min(32*int64(cfg.stripeBytes()), 4*ashlar.GiB))
	}
	setDuration(&h.TrashGrace, cfg.TrashGrace)
	setDuration(&h.MissingAfter, cfg.MissingAfter)
	setDuration(&h.MissingPeriod, cfg.MissingPeriod)
	setDuration(&h.OrphanGrace, cfg.OrphanGrace)
	setDuration(&h.OrphanConfirm, cfg.OrphanGrace/2)
	setDuration(&h.ScrubPeriod, cfg.ScrubPeriod)
	for _, d := range spec.Disks {
		h.Disks = append(h.Disks, d.Path)
	}
	return h
}

// setDuration is generic because the daemon does not export its type. Zero means the default.
func setDuration[D ~int64](to *D, d time.Duration) { *to = D(max(d, 0)) }
