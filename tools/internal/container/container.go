package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/internal/secrets"
	"ashlar/internal/webproxy"
	"ashlar/placement"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/s3gw"
	"ashlar/s3gw/keyring"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/config/fileaccess"
	"ashlar/tools/internal/recovery"
	"ashlar/tools/internal/setup"
	"ashlar/tools/signed"
)

// Container is one server without systemd and root: the same steps set it up on a volume, from
// the environment, and its services run in this process.
type Container struct {
	// Environ has the variables as NAME=VALUE. Of two with one name, the later counts.
	Environ []string
	// MinIOArgs are set if the container was started with MinIO's command.
	MinIOArgs []string
	// Command runs an ashlar command in this process.
	Command func(ctx context.Context, args ...string) error
	Out     io.Writer

	recovering bool // see container.recovers
}

func (o *Container) getenv(name string) string {
	for _, line := range slices.Backward(o.Environ) {
		if value, ok := strings.CutPrefix(line, name+"="); ok {
			return value
		}
	}
	return ""
}

// noteFirstFile notes the disk file of the first start, if there is one.
func noteFirstFile(s *setup.ContainerState, bytes int64) {
	s.FileBytes = bytes
	if bytes > 0 {
		s.Files = 1
	}
}

// countFiles notes the disk files that have outlived the record.
func countFiles(s *setup.ContainerState, found []diskmgr.Found) {
	for _, f := range found {
		var number int
		if _, err := fmt.Sscanf(f.Device.Path, volumeDiskDir+"/%d.disk", &number); err == nil && isOurs(f) {
			s.Files, s.FileBytes = max(s.Files, number), s.FileBytes+f.Device.Bytes
		}
	}
}

// container is one run of a Container.
type container struct {
	setup.Installer
	command   func(ctx context.Context, args ...string) error
	env       environment
	gateway   s3gw.Config
	fileBytes int64 // of the disk file that the first start has created

	// recovers is set for `ashlar recover`, which treats a damaged record as a missing one.
	recovers bool

	// home has the folders of the volume. It differs from volumeDir, and there are drives, only
	// for the paths of MinIO's command. Each drive is a directory that is a disk.
	home   string
	drives []string
	// These are recovery.FindKeys and keyring.Sealed.Open, except in tests.
	openKeys func(keys *keyring.Sealed, secret string) (*keyring.Opened, error)
	findKeys func(ctx context.Context, patterns []string, cluster string) (*recovery.DiskKeys, error)
	// folders are those in MinIO's first path that have become buckets. The log has named filledFolders for their files.
	folders, filledFolders []string

	// background has the work that ends with the context of the run.
	background sync.WaitGroup

	servers []*http.Server
	unready atomic.Pointer[error] // why the start is not complete

	supervisor   *supervisor
	identity     *wire.Identity
	standing     atomic.Pointer[standing]
	instructions chan instruction

	// lastAsked is the time of the start, or of the last request of a command; see pause.go.
	lastAsked atomic.Pointer[time.Time]

	// Only in a cluster:
	ca          *pki.Authority
	established atomic.Bool // the volume belongs to a cluster
	// These are placement.ContinueAlone and askPeers, except in the model of the instructions.
	continueMember func(context.Context, placement.Config) (*topology.Map, error)
	askOthers      func(ctx context.Context, reach string) []peerState
}

// with holds the volume while f runs, and then stops the services that f has started.
func (o *Container) with(parent context.Context, f func(context.Context, *container) error) (err error) {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	services := &supervisor{fail: fail}
	c := &container{command: o.Command, recovers: o.recovering, home: volumeDir, Installer: setup.Installer{Out: o.Out, Machine: &setup.Machine{
		ConfigDir: volumeConfigDir, StateDir: volumeStateDir, Ports: setup.UsualPorts, Start: services.start,
		PreparedDirectories: true,
		Give:                func(string, string, string, fs.FileMode) error { return nil }, // one user owns everything
		Ready:               func(context.Context, string) error { return nil },             // a failure ends ctx
	}}}
	c.findKeys, c.openKeys = recovery.FindKeys, (*keyring.Sealed).Open
	c.Devices, c.continueMember, c.askOthers = c.examineDisks, placement.ContinueAlone, c.askPeers
	if c.env, err = o.readEnvironment(); err != nil {
		return err
	}
	c.supervisor = services
	services.run = func(ctx context.Context, service string) error {
		return o.Command(ctx, service, "--log-level", c.env.logLevel)
	}
	// openVolume may replace the links through which another container reaches its store.
	switch unlock, err := setup.LockDir(volumeDir); {
	case err == nil:
		defer unlock()
	case ashlar.Is(err, ashlar.Denied):
		return volumeInUse(volumeDir)
	} // openVolume explains any other error
	if err := c.openVolume(); err != nil {
		return explainFault(err)
	}
	unlock, err := setup.LockDir(volumeDiskDir) // `ashlar keyring` locks the configuration directory
	if ashlar.Is(err, ashlar.Denied) {
		return volumeInUse(c.home)
	} else if err != nil {
		return err
	}
	defer unlock()
	_ = os.Remove(partialDiskFile) // of a start that was interrupted; createDiskFile reports one that stays
	if err := c.openRecord(); err != nil {
		return err
	}
	for _, path := range c.keyringCopyPaths() { // the image's rm looks for these locks
		if unlock, err := setup.LockDir(filepath.Join(filepath.Dir(path), "disks")); err == nil { // a drive may have failed
			defer unlock()
		}
	}
	if err := c.unlockMemberStore(); err != nil {
		return err
	}
	if err := c.checkForm(); err != nil {
		return err
	}
	if err := c.restoreKeyring(ctx); err != nil {
		return err
	}
	if err := c.followKeyring(); err != nil {
		return err
	}
	defer func() {
		for _, server := range c.servers {
			server.Close()
		}
	}()
	defer c.background.Wait()
	defer fail(nil)
	c.Options = setup.Options{Name: "container", Address: "127.0.0.1", Disks: c.diskPatterns(), Code: c.env.code, RootAccessKey: c.env.accessKey, NoRootSecret: true}
	err = f(ctx, c)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if stopped := services.stop(); stopped != nil {
		return stopped
	}
	if parent.Err() != nil && c.env.cluster != nil && len(services.running) > 0 {
		_ = ashlar.Sleep(context.WithoutCancel(parent), lingerAfterStop)
	}
	return err
}

// openRecord needs the supplied keys, because the record of an interrupted first start is sealed.
func (c *container) openRecord() (err error) {
	if err := secrets.Use(c.env.supplied); err != nil {
		return err
	}
	switch c.Record, err = c.ReadRecord(); {
	case isCutOff(err) && c.recovers:
	case isCutOff(err) && c.env.cluster == nil:
		return denied("%w. Restore it, or %s", err, seeRecover)
	case err != nil:
		return missingKey(err, c.ConfigPath(setup.RecordFile), c.env.supplied)
	}
	if c.Record != nil && c.Record.Container == nil {
		return denied("%s was written by `ashlar setup` on a server, and cannot be used in a container", c.ConfigPath(setup.RecordFile))
	}
	if c.isSecretUnproven() {
		return c.awaitProof()
	}
	return c.holdSecrets()
}

func volumeInUse(path string) error {
	return denied("another container uses the volume at %s: stop it first, or give each a volume of its own", path)
}

// Serve sets the store up if the volume is new, and runs it until ctx ends. It belongs in the process of RunChild.
func (o *Container) Serve(ctx context.Context) error {
	err := o.with(ctx, func(ctx context.Context, c *container) error {
		if c.env.cluster != nil {
			return setup.InTurn(ctx, c.serveProbes, c.checkMoments, c.preparePeer, c.issueCertificates, c.configure, c.followAlerts, c.servePeers,
				c.untilInstruction(c.awaitRelease, c.awaitMove, c.startPeer, c.checkParity, c.awaitGateway, c.createBuckets, c.serve))
		}
		return setup.InTurn(ctx, c.serveProbes, c.checkMoments, c.checkFirstProvision, c.prepare, c.configure, c.followAlerts, c.serveCommands,
			c.untilInstruction(c.awaitRelease, c.start, c.checkParity, c.awaitGateway, c.createBuckets, c.serve))
	})
	if errors.Is(err, errRestart) && ctx.Err() == nil {
		return exit.Silently(restartCode)
	}
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		_, err = fmt.Fprintln(o.Out, "Stopped.")
	}
	return err
}

const seeRecover = "run `ashlar recover` in place of the container's command: see docs/tasks/recovery.md"

var errInCluster = denied("in a cluster, start all containers as usual, and run this command inside one of them, with `kubectl exec` or `docker exec`")

var errRestoring = denied("a restore has not finished: run `ashlar container restore` again")

func (c *container) prepare(ctx context.Context) error {
	if c.Record != nil {
		if restoring := c.Record.Container.Restoring; restoring != nil && restoring.Declined {
			return denied("a restore has stopped for lack of consent: run `ashlar container restore` again to finish it, or `ashlar recover` to return to the state before it")
		} else if restoring != nil {
			return errRestoring
		}
		if c.Record.Container.Recovering {
			return denied("a recovery has not finished: run `ashlar recover` again")
		}
		if err := c.CheckState(seeRecover); err != nil {
			return err
		}
		return c.checkStorage(ctx)
	}
	if err := c.chooseStorage(ctx); err != nil {
		return err
	}
	c.Options.Confirm = func() error {
		c.Record.Container = &setup.ContainerState{}
		noteFirstFile(c.Record.Container, c.fileBytes)
		return c.env.raiseParity(&c.Record.Plan, len(c.Record.Unclaimed))
	}
	out := c.Out
	c.Out = io.Discard // the proposal names flags, and nobody is asked
	err := c.Agree(ctx)
	c.Out = out
	if err == nil {
		code, disks := c.Record.Plan.Large, len(c.Record.Unclaimed)
		survives := strings.Replace(setup.Shape{Servers: 1, Disks: disks}.Survives(code), "system disk needs `ashlar setup --", "volume needs `ashlar ", 1)
		if key := c.env.supplied.Current; key != nil {
			survives = strings.Replace(survives, "the root secret", key.From, 1)
		}
		c.Say("Creating a store on %s with the erasure code %v. It survives %s.", ui.Count(disks, "disk"), code, survives)
	}
	return err
}

func (c *container) configure(ctx context.Context) error {
	if err := c.WriteFiles(ctx); err != nil {
		return err
	}
	if err := c.followRootKey(); err != nil {
		return err
	}
	lacksKMSKey, err := c.checkKMSKey()
	if err == nil {
		err = c.sealVolume(ctx)
	}
	if err == nil && lacksKMSKey {
		err = c.addKMSKey()
	}
	if err != nil {
		return err
	}
	c.followMinIO()
	if err := c.copyKeyringToDrives(ctx); err != nil {
		return err
	}
	if c.env.cluster == nil {
		if err := c.followMemberMetrics(); err != nil {
			return err
		}
	}
	return errors.Join(c.writeDaemon(), c.writeGateway())
}

// start sets no time limit for a store that exists: rebuilding an index can take half an hour.
func (c *container) start(ctx context.Context) error {
	if err := setup.InTurn(ctx, c.StartMember, c.ClaimDisks); err != nil {
		return err
	}
	if !c.Record.Done {
		err := setup.InTurn(ctx, c.RememberCluster, c.StartServices)
		c.updateStanding(func(s *standing) { s.Cluster, s.Member = c.Record.Plan.ID, true })
		return err
	}
	return errors.Join(c.Start(ctx, setup.DaemonService.Name), c.Start(ctx, setup.GatewayService.Name))
}

func (c *container) endpoint() string { return setup.Endpoint("http", c.gateway.Listen, "127.0.0.1") }

func (c *container) listeners() string {
	if c.gateway.TLSListen != "" {
		return c.gateway.Listen + ", and with HTTPS at " + c.gateway.TLSListen
	}
	return c.gateway.Listen
}

var errKeyringRejected = errors.New("the gateway lacks an encryption key that the cluster uses: supply the cluster's newest keyring, " +
	"in a container as ASHLAR_KEYRING_FILE; `ashlar status` names the key")

// GatewayReady asks the gateway at a URL whether it can serve.
func GatewayReady(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, url+s3gw.ReadyPath, nil)
	if err != nil {
		return err
	}
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // without a proxy
	resp, err := direct.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.Header.Get(s3gw.NotReadyHeader) == s3gw.NotReadyKeyring {
		return errKeyringRejected
	}
	if resp.StatusCode != http.StatusOK {
		return errors.New("the gateway is not ready")
	}
	return nil
}

func (c *container) awaitGateway(ctx context.Context) error {
	starting := c.unready.Load()
	defer c.unready.Store(starting)
	for began := time.Now(); ; { // the services log what they wait for
		switch err := GatewayReady(ctx, c.endpoint()); {
		case err == nil:
			return c.noteKeyring(false)
		case errors.Is(err, errKeyringRejected):
			c.unready.Store(&err)
			if err := c.noteKeyring(true); err != nil {
				return err
			}
		default:
			c.unready.Store(starting)
		}
		if err := ashlar.Sleep(ctx, setup.PollPause(began)); err != nil {
			return err
		}
	}
}

func (c *container) rootClient() signed.Client {
	webproxy.Exempt(c.endpoint())
	return signed.Client{Endpoint: c.endpoint(), Keys: signed.Keys{AccessKey: c.env.accessKey, SecretKey: c.env.secret, Region: cmp.Or(c.gateway.Region, "us-east-1")}}
}

// serve provisions the store, and then locks the state directory for Started.
func (c *container) serve(ctx context.Context) error {
	announceBuckets()
	first, cancel := context.WithTimeout(ctx, provisionWait)
	provisioned := c.provision(first)
	cancel()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	started, err := os.Open(c.StateDir)
	if err != nil {
		return err
	}
	defer fileaccess.Unlock(started)
	if err := unix.Flock(int(started.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	c.Say("S3 is served at %s.", c.listeners())
	if key := c.env.supplied.Current; key != nil {
		c.Say("Keep a copy of %s elsewhere: objects cannot be read without it.", key.From)
	}
	if webproxy.IsSet() {
		c.Say("Webhooks, Vault, identity providers and other stores are reached through HTTP_PROXY or HTTPS_PROXY, unless NO_PROXY names them.")
	}
	c.announceAsMinIO()
	all, ctx := errgroup.WithContext(ctx)
	if !provisioned {
		all.Go(func() error { c.provision(ctx); return nil })
	}
	if c.env.cluster == nil {
		c.unready.Store(nil)
		if c.env.minio != nil {
			all.Go(func() error { return c.followFolders(ctx) })
		}
		all.Go(func() error { return c.backUp(ctx) })
		return all.Wait()
	}
	for _, task := range []func(context.Context, *client.Client) error{c.becomeReady, c.rebalance, c.noteContacts} {
		all.Go(func() error { return c.WithQuorum(func(q *client.Client) error { return task(ctx, q) }) })
	}
	all.Go(func() error {
		_ = ashlar.Sleep(ctx, time.Duration(c.env.cluster.index)*time.Minute) // not all at once
		return c.backUp(ctx)
	})
	return all.Wait()
}

// backUp replaces ashlar-backup.timer. A backup also renews the operator's certificate.
func (c *container) backUp(ctx context.Context) error {
	for dir := c.StatePath("backup"); ctx.Err() == nil; _ = ashlar.Sleep(ctx, time.Hour) {
		if !c.Record.Member { // three copies are enough
			if _, err := c.ca.Revive(c.ConfigPath(setup.OperatorDir), time.Now()); err != nil {
				c.Say("The certificate for commands was not renewed: %v", err)
			}
		} else if backupDue(dir, time.Now()) {
			if err := c.command(ctx, "backup", "create", "--keep", "7", dir); err != nil && ctx.Err() == nil {
				c.Say("The metadata backup failed, and is tried again in an hour: %v", err)
			}
		}
	}
	return ctx.Err()
}

func backupDue(dir string, now time.Time) bool {
	backups, _ := filepath.Glob(dir + "/*.bak")
	return !slices.ContainsFunc(backups, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && now.Sub(info.ModTime()).Abs() < 24*time.Hour
	})
}

// Started reports whether Serve has started the services and created the buckets.
func Started() bool { return isLocked(volumeStateDir) }

func isLocked(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	return errors.Is(unix.Flock(int(dir.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

func invalid(format string, args ...any) error {
	return ashlar.E("setup", "", ashlar.Invalid, fmt.Errorf(format, args...))
}

func denied(format string, args ...any) error {
	return ashlar.E("setup", "", ashlar.Denied, fmt.Errorf(format, args...))
}
