package s3gw

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	hosts "ashlar/daemon/client"
	"ashlar/internal/lateaddr"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	secure "ashlar/placement/wire"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/auth/rootsecret"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/mapcheck"
	"ashlar/s3gw/internal/minio/minioadmin"
	"ashlar/s3gw/internal/reports/gatewaymetrics"
	ring "ashlar/s3gw/keyring"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/rewrite"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
	"ashlar/s3gw/textfile"
	"ashlar/s3gw/transit"
	"ashlar/systemd/metrics"
)

// Config is gateway.toml: where the gateway listens and who may bootstrap.
type Config struct {
	// Name is sent as x-amz-id-2 and names the gateway in logs.
	Name string `toml:"name"`
	// Listen is the address in the clear, TLSListen that of TLS. One may be empty.
	Listen    string `toml:"listen"`
	TLSListen string `toml:"tls-listen"`
	// TLSCertFile and TLSKeyFile are PEM files: the certificate, followed by those
	// that lead to its root, and its key. Renewed files are taken within seconds.
	TLSCertFile string `toml:"tls-cert-file"`
	TLSKeyFile  string `toml:"tls-key-file"`
	// TLSOwnCA serves TLSListen without those files, with certificates of the cluster's own CA; see package
	// httpsca. TLSNames are the gateway's names and addresses besides those of its server.
	TLSOwnCA bool     `toml:"tls-own-ca,omitempty"`
	TLSNames []string `toml:"tls-names,omitempty"`
	// MetricsListen is the address of /metrics, in the form of Prometheus, for whoever can
	// reach it: name one that clients of S3 cannot. Empty: none.
	MetricsListen string `toml:"metrics-listen,omitempty"`
	// Console is the address of the operators' pages for browsers; see package console. Other
	// machines reach it by TLS only, with the certificate above or through a trusted proxy. Empty: there is none.
	Console string `toml:"console,omitempty"`
	// ConsoleMode is status, which is taken if it is empty, read-only or read-write; see package
	// console. ConsoleS3URL is the S3 endpoint in the presigned URLs that the console creates.
	ConsoleMode  string `toml:"console-mode,omitempty"`
	ConsoleS3URL string `toml:"console-s3-url,omitempty"`
	// ConsoleUnencrypted lets other machines reach a console without a certificate, as in a
	// container whose port is published on loopback. Secrets then cross that network unencrypted.
	ConsoleUnencrypted bool `toml:"console-unencrypted,omitempty"`
	// CORSOrigins may send any request to a bucket that has no CORS rules. Each may have one *.
	CORSOrigins []string `toml:"cors-origins,omitempty"`
	// Placement lists the gRPC addresses of the placement members.
	Placement []string `toml:"placement"`
	// TLSDir has the gateway's certificate for the cluster's other services, its key and
	// those of the authority; see placement/wire. Empty: it speaks with them in the clear.
	// TLSMode is require, which is taken if it is empty, or prefer. Clients of S3 see nothing
	// of it.
	TLSDir  string `toml:"tls-dir,omitempty"`
	TLSMode string `toml:"tls-mode,omitempty"`
	// LocalHost is the name of the only host whose Unix socket is used. Empty: that of any daemon
	// on this server.
	LocalHost string `toml:"local-host,omitempty"`
	// Zone is the zone whose hosts are asked first. Empty: that of the daemon on this server, if there is one.
	Zone string `toml:"zone,omitempty"`
	// Region is the one that clients must sign for. Empty accepts any, and answers us-east-1.
	Region string `toml:"region"`
	// AnyRegion takes what is signed for any region, and buckets that are to be in one: for
	// clients with another store's region in their code. GetBucketLocation says Region.
	AnyRegion bool `toml:"any-region,omitempty"`
	// SignatureV2 takes Signature Version 2 in headers too, for clients that know no better.
	// It signs neither host nor body nor most of the query: take TLS with it. Presigned URLs
	// of it are always taken.
	SignatureV2 bool `toml:"signature-v2,omitempty"`
	// TrustedProxies are the addresses and networks of the proxies and balancers that are
	// believed who their clients are; package peer says by which headers and protocols.
	TrustedProxies peer.Proxies `toml:"trusted-proxies,omitempty"`
	// ShutdownDelay is how long a gateway that is told to stop goes on while it tells
	// balancers that it is not ready: 10 s. ShutdownGrace is how long requests that run then
	// may take to end: 5 min.
	ShutdownDelay *Duration `toml:"shutdown-delay,omitempty"`
	ShutdownGrace *Duration `toml:"shutdown-grace,omitempty"`
	// Domains are the names under which bucket.name means a bucket.
	Domains []string `toml:"domains"`
	// WebsiteDomains are the names under which bucket.name is the bucket's website.
	WebsiteDomains []string `toml:"website-domains,omitempty"`
	// RootAccessKey and the secret in RootSecretFile are the bootstrap
	// credentials. Without them ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY are taken. A file
	// of secrets, here and below, that is named credential:NAME is the one that the
	// service manager opened for us under that name.
	RootAccessKey  string `toml:"root-access-key"`
	RootSecretFile string `toml:"root-secret-file"`
	// KeyringFile holds the keys of SSE-S3 and SSE-KMS; see ashlar/s3gw/keyring.
	KeyringFile string `toml:"keyring-file"`
	// KeyringOnDisks keeps the keyring on the data disks, sealed with the secret in RecoverySecretFile, or without
	// that with the root secret. Nil means true, unless the keyring is a credential. Vault ends it.
	KeyringOnDisks     *bool  `toml:"keyring-on-disks,omitempty"`
	RecoverySecretFile string `toml:"recovery-secret-file,omitempty"`
	// Vault seals the keys of SSE-S3 and SSE-KMS with a server of its own. The keys of
	// KeyringFile then only open what was sealed with them before.
	Vault *transit.Config `toml:"vault,omitempty"`
	// DefaultEncryption is that of new buckets: AES256, which is taken if it is empty and
	// there is a key for it, or none.
	DefaultEncryption string `toml:"default-encryption,omitempty"`
	// PlainCustomerKeys takes the keys of SSE-C over plain HTTP too: for tests.
	PlainCustomerKeys bool `toml:"plain-customer-keys"`
	// ObjectOwnership is the mode of new buckets that ask for none.
	ObjectOwnership string `toml:"object-ownership,omitempty"`
	// Answers is aws, rgw or minio: whose answers are given where they differ. Empty is aws.
	Answers string `toml:"answers,omitempty"`
	// Accounts besides that of the root key, for the bootstrap and for test clusters.
	// An account that lists the root key among its own is the root key's.
	Accounts []iam.AccountConfig `toml:"accounts,omitempty"`
	// Notify declares whom clients may want told of events, and NotifyQueueMax at how
	// many events a target's queue in a shard is full; zero leaves that to the free space.
	// They must be the same on all gateways.
	Notify         []courier.Config `toml:"notify,omitempty"`
	NotifyQueueMax int              `toml:"notify-queue-max,omitempty"`
	// Replication declares the targets that buckets may be replicated to. It must be the same
	// on all gateways.
	Replication []replicator.Config `toml:"replication,omitempty"`
	// OIDCIssuers are the URLs of identity providers whose tokens AssumeRoleWithWebIdentity
	// takes. The gateways fetch the keys from there, and from nowhere else; an account
	// accepts a provider by CreateOpenIDConnectProvider.
	OIDCIssuers []string `toml:"oidc-issuers,omitempty"`
	// OIDC and LDAP are the providers of single sign-on.
	OIDC   *signon.OIDCConfig `toml:"oidc,omitempty"`
	LDAP   *signon.LDAPConfig `toml:"ldap,omitempty"`
	SignOn *SignOnConfig      `toml:"sign-on,omitempty"`
	// Rates bound what each user and each bucket may ask of this gateway.
	Rates *Rates `toml:"rates,omitempty"`
	// PartitionBytes is the size of the metadata of a bucket partition above which it is split.
	PartitionBytes int64 `toml:"partition-bytes,omitempty"`
	// LifecycleDay is how long the lifecycle worker takes a day to be: for test
	// clusters. 24 hours, due at midnight, if zero.
	LifecycleDay Duration `toml:"lifecycle-day"`
	// CompressNewBuckets switches compression on in each bucket that this gateway creates: for test clusters.
	CompressNewBuckets bool `toml:"compress-new-buckets,omitempty"`

	// Version of the build, for the cluster's status.
	Version string `toml:"-"`
	// ProvisionProblem, if set, says why the container has not applied its provision file, for the same status.
	ProvisionProblem func() string `toml:"-"`
	// CopyKeyring, if set, must succeed before the gateway uses a changed KeyringFile.
	CopyKeyring func() error `toml:"-"`
	// KeyringCopyProblem, if set, names a copy of KeyringFile that is out of date, for the cluster's status.
	KeyringCopyProblem func() string `toml:"-"`
	// AwaitBuckets is Options.AwaitBuckets.
	AwaitBuckets func(context.Context) `toml:"-"`
	// RequestMemoryBytes is Limits.MemoryBytes.
	RequestMemoryBytes int `toml:"-"`
	// NewReader, if set, makes Options.Reader.
	NewReader func(func() *topology.Map, *hosts.Hosts) hosts.Reader `toml:"-"`
	// NewWriter, if set, makes Options.Writer.
	NewWriter func(func() *topology.Map, *hosts.Hosts) hosts.Writer `toml:"-"`
}

// Duration is a span of time that a configuration writes as text, such as "10s".
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	if err != nil || v < 0 {
		return fmt.Errorf("%q is not a duration: want one such as 30s or 5m", text)
	}
	*d = Duration(v)
	return nil
}

// What a gateway does at its end if gateway.toml does not say.
const (
	shutdownDelay = 10 * time.Second // HAProxy gives a server up after 6 s
	shutdownGrace = 5 * time.Minute  // fits TimeoutStopSec= of the unit
)

// limits are those that a configuration can set.
func (c *Config) limits() Limits {
	l := Limits{MemoryBytes: c.RequestMemoryBytes, ShutdownDelay: shutdownDelay, ShutdownGrace: shutdownGrace}
	if c.ShutdownDelay != nil {
		l.ShutdownDelay = time.Duration(*c.ShutdownDelay)
	}
	if c.ShutdownGrace != nil {
		l.ShutdownGrace = max(time.Duration(*c.ShutdownGrace), 1) // zero is the default of Limits
	}
	return l
}

// rootKey reads the root key, for which there is no default secret.
func (c *Config) rootKey() (iam.KeyConfig, error) {
	if c.RootSecretFile == "" {
		return iam.KeyConfig{AccessKey: os.Getenv("ASHLAR_ACCESS_KEY"), SecretKey: os.Getenv("ASHLAR_SECRET_KEY")}, nil
	}
	secret, err := textfile.Secret(c.RootSecretFile)
	return iam.KeyConfig{AccessKey: c.RootAccessKey, SecretKey: secret}, invalid("root-secret-file", err)
}

// accounts returns those of the configuration and that of the root key.
func (c *Config) accounts(root iam.KeyConfig) (*iam.Static, error) {
	if root.AccessKey == "" || root.SecretKey == "" {
		return nil, invalid("", errors.New("no root key: set root-access-key and root-secret-file, or ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY"))
	}
	accounts, err := iam.NewStatic(root, c.Accounts)
	return accounts, invalid("accounts", err)
}

// openKeys returns what seals data keys, nil if nothing is configured.
func (c *Config) openKeys() (keys store.Keys, err error) {
	live, err := ring.Follow(c.KeyringFile)
	if errors.Is(err, os.ErrNotExist) {
		err = fmt.Errorf("%w: copy it from another gateway, or run `ashlar keyring recover`; for a new cluster, run `ashlar keyring add --keyring %s`", err, c.KeyringFile)
	}
	if err != nil {
		return nil, invalid("keyring-file", err)
	}
	live.BeforeLoad = c.CopyKeyring
	if c.KeyringFile != "" {
		keys = live
	}
	if c.Vault != nil {
		v, err := transit.New(*c.Vault)
		if err != nil {
			return nil, invalid("vault", err)
		}
		live.Vault, keys = v, vaultKeys{v, live}
	}
	if c.DefaultEncryption == string(store.SSES3) && !store.Seals(keys, store.SSES3) {
		return nil, invalid("default-encryption", errors.New("there is no key for AES256: name one in keyring-file or vault.sse-s3-key"))
	}
	return keys, nil
}

// keys opens the keys, and says in the log if a key server does not do its work.
func (c *Config) keys(ctx context.Context, log *slog.Logger) (store.Keys, error) {
	keys, err := c.openKeys()
	if v, ok := keys.(vaultKeys); ok {
		go func() { // not waited for: what needs no keys is served without
			if err := v.Check(ctx); err != nil {
				log.Error("the key server does not seal and open: encrypted objects cannot be written or read",
					"code", "s3gw-key-server", "address", c.Vault.Address, "error", err)
			}
		}()
	}
	return keys, err
}

// vaultKeys seals with a Vault and opens also what another seal closed before.
type vaultKeys struct {
	*transit.Vault
	before *ring.Live // has no keys if there was none
}

// Seal implements store.Keys.
func (k vaultKeys) Seal(ctx context.Context, mode store.EncryptionMode, name string, data sse.Key, aad []byte) (string, []byte, error) {
	return k.before.SealWithVault(ctx, mode, name, data, aad)
}

// SealSecret seals for the directory.
func (k vaultKeys) SealSecret(ctx context.Context, secret sse.Key, aad []byte) (string, []byte, error) {
	return k.before.SealSecret(ctx, secret, aad)
}

// Open implements store.Keys.
func (k vaultKeys) Open(ctx context.Context, mode store.EncryptionMode, name string, sealed, aad []byte) (sse.Key, error) {
	if !transit.Sealed(sealed) {
		return k.before.Open(ctx, mode, name, sealed, aad)
	}
	return k.Vault.Open(ctx, mode, name, sealed, aad)
}

// keyringOf returns the keyring among the keys. A gateway without one has an empty one, because
// the other gateways must know that it lacks their keys.
func (c *Config) keyringOf(keys store.Keys) *ring.Live {
	if v, ok := keys.(vaultKeys); ok {
		keys = v.before
	}
	live, ok := keys.(*ring.Live)
	if !ok {
		live, _ = ring.Follow("") // reads no file
	}
	live.Self = ring.Gateway{Name: c.service().Name, Listen: cmp.Or(c.Listen, c.TLSListen), Vault: c.Vault != nil}
	live.OffDisks = c.keepsKeyringOffDisks()
	return live
}

// KeepsKeyringOnDisks reports whether the data disks get all keys that the gateway seals with.
func (c *Config) KeepsKeyringOnDisks() bool {
	return c.KeyringFile != "" && c.Vault == nil && !c.keepsKeyringOffDisks()
}

// keepsKeyringOffDisks is true for a credential, which is supplied from outside, unless the operator says otherwise.
func (c *Config) keepsKeyringOffDisks() bool {
	if c.KeyringOnDisks != nil {
		return !*c.KeyringOnDisks
	}
	return strings.HasPrefix(c.KeyringFile, "credential:")
}

// RecoverySecret reads the secret that seals the keys on the data disks.
func (c *Config) RecoverySecret() (string, error) {
	if c.RecoverySecretFile == "" {
		root, err := c.rootKey()
		return root.SecretKey, err
	}
	secret, err := textfile.Secret(c.RecoverySecretFile)
	if err == nil && len(secret) < 8 {
		err = errors.New("the secret must have at least 8 characters")
	}
	return secret, invalid("recovery-secret-file", err)
}

func (c *Config) watchSecrets(ctx context.Context, keyring *ring.Live, root iam.KeyConfig, accounts *iam.Static, https *tls.Config, log *slog.Logger) (*rootsecret.Watcher, error) {
	watched := rootsecret.Config{Keyring: keyring, Accounts: accounts, Root: root, HTTPS: https, Log: log,
		ReadRoot: func() (iam.KeyConfig, error) {
			root, err := c.rootKey()
			if err == nil {
				_, err = c.accounts(root) // as the next start will
			}
			return root, err
		}}
	if c.RecoverySecretFile != "" {
		watched.ReadRecovery = c.RecoverySecret
	}
	w, err := rootsecret.New(ctx, watched)
	if err == nil && https != nil {
		prometheus.MustRegister(w.Expiry())
	}
	return w, err
}

// Main runs a gateway until ctx ends. It listens once it has its addresses; until it reaches a cluster
// that is formed it answers 503, and systemd is not told that it is ready.
func Main(ctx context.Context, cfg Config, log *slog.Logger) error {
	if err := cfg.check(); err != nil {
		return err
	}
	key, err := cfg.rootKey()
	if err != nil {
		return err
	}
	root, err := cfg.accounts(key)
	if err != nil {
		return err
	}
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx)) // longer than ctx: requests end later
	defer cancel()
	keys, err := cfg.keys(serving, log)
	if err != nil {
		return err
	}
	providers, err := cfg.openSignOn()
	if err != nil {
		return err
	}
	reload := make(chan os.Signal, 1)
	signal.Notify(reload, syscall.SIGHUP)
	defer signal.Stop(reload)
	remotes, err := replicator.Open(cfg.Replication)
	if err != nil {
		return invalid("replication", err)
	}
	identity, err := secure.OpenRenewable(cfg.TLSDir, cfg.TLSMode, secure.RoleGateway, log)
	if err != nil {
		return err
	}
	place, err := placement.New(placement.Config{Members: cfg.Placement, Log: log, Identity: identity, Service: cfg.service()})
	if err != nil {
		return err
	}
	prometheus.MustRegister(metrics.Certificate(identity.Ends))
	defer place.Close()
	go identity.Keep(serving, place.Renew) // ends with serving

	if cfg.MetricsListen != "" {
		ln, err := lateaddr.Listen(log, lateaddr.TCP, cfg.MetricsListen)
		if err != nil {
			return invalid("metrics-listen", err)
		}
		defer metrics.Serve(ln, prometheus.DefaultGatherer, nil, log)()
	}
	if err := cfg.awaitAddresses(ctx, log); err != nil {
		return err
	}
	doors, err := cfg.open(log)
	if err != nil {
		return err
	}
	opt := cfg.options()
	opt.providers = providers
	if opt.Console, err = cfg.openConsole(log); err != nil {
		closeDoors(doors)
		return err
	}
	opt.Keyring = cfg.keyringOf(keys)
	files, err := cfg.watchSecrets(ctx, opt.Keyring, key, root, doors[len(doors)-1].TLS, log)
	if err != nil {
		closeDoors(doors)
		closeDoors(opt.Console)
		return err
	}
	place.ReportGateway(func() health.GatewayReport {
		report := files.Report()
		if cfg.ProvisionProblem != nil {
			report.Provisioning = cfg.ProvisionProblem()
		}
		if cfg.KeyringCopyProblem != nil && report.Problem == "" {
			report.Problem = cfg.KeyringCopyProblem()
		}
		return report
	})
	go place.Run(serving)         // ends with serving
	go files.Run(serving, reload) // the same
	registry := hosts.NewHosts(place.Map).Secure(identity).ForClients().Local(cfg.LocalHost, log).InZone(cfg.Zone)
	defer registry.Close()
	prometheus.MustRegister(gatewaymetrics.LocalHosts(registry.LocalHosts))
	place.ReportUnreachable(registry.Unreachable)
	if cfg.NewReader != nil {
		opt.Reader = cfg.NewReader(place.Map, registry)
		defer opt.Reader.Close()
	}
	if cfg.NewWriter != nil {
		opt.Writer = cfg.NewWriter(place.Map, registry)
		defer opt.Writer.Close()
	}
	var names []string
	for _, d := range doors {
		names = append(names, d.Addr().String())
	}
	log.Info("gateway listens", "addr", strings.Join(names, " "))
	defer tellSystemd(ctx, &opt, log, "serving S3 on "+strings.Join(names, " and "), func() bool { return accepts(doors) })()
	opt.Credentials, opt.Keys, opt.Log, opt.Replication = root, keys, log, remotes
	opt.Metrics, opt.Capacity, opt.Health = prometheus.DefaultRegisterer, place.Capacity, place.Status
	opt.Quorum, opt.Placement, opt.Cluster, opt.Splits = place.Refresh, cfg.Placement, place, place
	opt.ReportJobs, opt.ReportSite, opt.Disturbances = place.ReportFailingJob, place.ReportSite, place.Disturbances
	opt.ReportQueues = place.ReportQueues
	opt.SetDiskKeys = place.SetDiskKeys
	return Run(ctx, doors, place.Map, registry, opt)
}

// service is what the gateway is in the cluster's status. One without a name has that of its
// server.
func (c *Config) service() health.Service {
	name := c.Name
	if name == "" {
		name, _ = os.Hostname()
	}
	return health.Service{Role: string(secure.RoleGateway), Name: name, Version: metrics.Release(c.Version)}
}

// options are those that are taken from the configuration as they stand there.
func (c *Config) options() Options {
	return Options{
		ObjectOwnership: c.ObjectOwnership, Region: c.Region, AnyRegion: c.AnyRegion, SignatureV2: c.SignatureV2, Domains: c.Domains, WebsiteDomains: c.WebsiteDomains, HostID: c.Name,
		LifecycleDay: time.Duration(c.LifecycleDay), CompressNewBuckets: c.CompressNewBuckets, PlainKeys: c.PlainCustomerKeys, TrustedProxies: c.TrustedProxies, Answers: c.Answers,
		CORSOrigins: c.CORSOrigins, DefaultEncryption: c.DefaultEncryption, ConsoleMode: c.ConsoleMode, ConsoleS3URL: c.ConsoleS3URL, consoleBehindProxy: c.consoleBehindProxy(),
		Targets: c.Notify, QueueMax: c.NotifyQueueMax, PartitionBytes: c.PartitionBytes, Issuers: c.OIDCIssuers, Rates: c.Rates, Limits: c.limits(),
		AwaitBuckets: c.AwaitBuckets,
	}
}

// Run serves S3 on the doors, which it owns, over the hosts of a cluster until
// ctx ends, and takes its share of the lifecycle's work and of sending events. It
// sets opt.Backend, and gives the accounts of opt.Credentials the users that the
// metadata have.
func Run(ctx context.Context, doors []Door, maps func() *topology.Map, registry *hosts.Hosts, opt Options) error {
	rows := hosts.NewMeta(maps, registry.Shards).Over(registry)
	storeOpt := store.Options{Log: opt.Log, Region: opt.Region, Day: opt.LifecycleDay, Keys: opt.Keys, QueueMax: opt.QueueMax, Disturbances: opt.Disturbances,
		CompressNewBuckets: opt.CompressNewBuckets, FreeBytes: freeForMetadata(opt.status())}
	var gateway *Server
	storeOpt.LifecyclePaused = func(ctx context.Context, owner string) (bool, error) { return gateway.tenants.isSuspended(ctx, owner) }
	if opt.Splits != nil {
		storeOpt.BeginPartitionMoves = opt.Splits.BeginPartitionMoves
	}
	surveyed, _ := opt.Splits.(mapcheck.Quorum)
	if surveyed != nil {
		storeOpt.RecordFormats = surveyed.RecordFormats
	}
	stripes := hosts.NewStripes(maps, registry.Stripes, "").Avoid(registry.Lags).ReadWith(opt.Reader, registry).WriteWith(opt.Writer)
	backend := store.New(rows, stripes, maps, storeOpt)
	defer backend.Close()
	if opt.Splits != nil {
		opt.Splits.ReportStalledPartition(backend.StalledRelocation)
	}
	nameSubjects(backend)
	targets, closeTargets, err := openTargets(opt.Targets, cmp.Or(opt.Region, usEast1))
	if err != nil {
		closeDoors(doors)
		closeDoors(opt.Console)
		return err
	}
	defer closeTargets()
	defer opt.Replication.Close()
	withKeys := func(ctx context.Context, task func(context.Context)) { task(ctx) }
	if opt.Keyring != nil {
		withKeys = opt.Keyring.WhileMatching
	}
	watcher := newReadyWatcher(&opt, maps, rows)
	opt.Backend, opt.Maps, opt.Ready = backend, maps, watcher.Ready
	if accounts, ok := opt.Credentials.(*iam.Static); ok {
		if root := accounts.Operator(); root != nil && opt.Operator == "" {
			opt.Operator = root.Canonical
		}
		opt.Credentials = directory.New(rows, accounts, directory.Options{Keys: opt.Keys, Maps: maps, Clock: opt.Clock, MinIO: opt.Answers == AnswersMinIO,
			RecordFormats: storeOpt.RecordFormats})
	}
	opt.openAudit(backend, rows, targets)
	if opt.Metrics != nil {
		opt.Metrics.MustRegister(gatewaymetrics.Store(backend)...)
		if opt.Health != nil {
			opt.Metrics.MustRegister(gatewaymetrics.Cluster{Status: opt.Health})
		}
		for name := range targets {
			opt.Metrics.MustRegister(gatewaymetrics.Queue(backend, name)...)
		}
	}
	if users, ok := opt.Credentials.(*directory.Directory); ok && opt.providers != nil {
		opt.signOn = signon.New(opt.providers, users, opt.Log)
		opt.signOn.UseMinIOPolicies(minioadmin.PolicyForSignOn, minioadmin.StoredPolicyName)
	}
	opt.sites = opt.openSites(backend, storeOpt.RecordFormats)
	opt.recordFormats = storeOpt.RecordFormats
	gateway = New(opt) // before the jobs, which use its meter and its accounts
	if opt.ReportJobs != nil {
		opt.ReportJobs(func() string { return gateway.failingJob(backend) })
	}
	if opt.ReportQueues != nil {
		opt.ReportQueues(func() health.QueueReport { return gateway.queueReport(backend) })
	}
	var work sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	if opt.Keyring != nil {
		follow := opt.Keyring.Join(ring.Cluster{Meta: rows, Maps: maps, Status: opt.Health, Secrets: directory.SampleSealedKeys, SetDiskKeys: opt.SetDiskKeys, Log: opt.Log})
		work.Go(func() { follow(ctx) })
	}
	if opt.sites != nil {
		work.Go(func() { opt.sites.Run(ctx) })
		work.Go(func() {
			opt.sites.WhileNotStandby(ctx, func(ctx context.Context) { opt.sites.BindRootAccounts(ctx, gateway.log) })
		})
	}
	work.Go(func() {
		gateway.whileNotStandby(ctx, func(ctx context.Context) { backend.RunLifecycle(ctx, lifecycleEvery(opt.LifecycleDay)) })
	})
	if status := opt.status(); status != nil {
		rewrites := &rewrite.Cluster{Store: backend, Meta: rows, Maps: maps, Status: status, Log: opt.Log}
		work.Go(func() { rewrites.Run(ctx, lifecycleEvery(opt.LifecycleDay)) })
	}
	if surveyed != nil {
		surveyor := &mapcheck.Surveyor{Quorum: surveyed, Maps: maps, Buckets: backend.Survey, Log: opt.Log}
		if users, ok := opt.Credentials.(*directory.Directory); ok {
			surveyor.Identities = users.Survey
		}
		if gateway.tenants != nil {
			surveyor.Usage = gateway.tenants.meter.Survey
		}
		work.Go(func() { surveyor.Run(ctx) })
	}
	work.Go(func() { backend.IndexBuilder().Run(ctx) })
	work.Go(func() { store.AccessSweeper(backend.Jobs()).Run(ctx) })
	work.Go(func() { backend.RunPartitions(ctx, opt.PartitionBytes) })
	work.Go(func() { backend.RunQueues(ctx, gateway.exports.WithoutPausedEvents(targets)) })
	work.Go(func() { backend.Jobs().Worker(gateway.exports.Job()).Run(ctx) })
	work.Go(func() { watcher.Run(ctx) })
	if gateway.admin != nil {
		work.Go(func() { gateway.admin.WarnOfEarlierAccounts(ctx, gateway.log) })
	}
	defer work.Wait()
	defer cancel()
	if opt.signOn != nil {
		work.Go(func() {
			workers := append(opt.signOn.Workers(backend.Jobs()), backend.Jobs().Worker(opt.signOn.GroupsJob(backend.Jobs())))
			withKeys(ctx, func(ctx context.Context) {
				gateway.whileNotStandby(ctx, func(ctx context.Context) { job.RunAll(ctx, workers...) })
			})
		})
	}
	opt.consoleGateway = gateway.forConsole(&opt, doors)
	if users, ok := opt.Credentials.(*directory.Directory); ok {
		work.Go(func() { users.IndexBuilder(backend.Jobs()).Run(ctx) })
		work.Go(func() { users.KeepFallback(ctx, opt.Log) })
		for _, d := range opt.Console {
			work.Go(func() { opt.serveConsole(ctx, d, users) })
		}
	}
	workers := gateway.feedWorkers(backend, &opt)
	work.Go(func() { withKeys(ctx, func(ctx context.Context) { backend.RunFeeds(ctx, workers) }) })
	served, end := context.WithCancel(context.WithoutCancel(ctx))
	work.Go(func() { gateway.tenants.run(served) })
	work.Go(func() { gateway.RunAccessLog(served) })
	work.Go(func() { opt.Audit.Run(served) })
	defer end() // when the last request is in the log
	return gateway.Serve(ctx, doors...)
}
