// Package s3gw is the S3 gateway: it takes HTTP from clients and calls the
// store. It is stateless; any number of gateways may stand behind any load
// balancer.
//
// A request goes one way and only this way:
//
//	limits    header block too large → 400. A request waits for its user's rate when
//	          it is known who asks, and for its bucket's rate and its memory when it is
//	          authorized (rates.go, budget.go)
//	verify    sigv4 yields who sent it, or an error; a request that brings no
//	          credentials at all is nobody's. The
//	          signature of a POST form is in its fields (form.go): they are read,
//	          verified and judged here, and take the place of headers
//	target    bucket and key are parsed once into types, from the host and the
//	          escaped path; a key is opaque bytes and is never cleaned (but see miniokeys.go)
//	route     (target, method, subresource) is looked up in the table of
//	          routes.go; what is not in the table is refused, never guessed
//	authorize every action that the request is, on every resource, is judged by
//	          the sender's policies, the bucket's policy and the ACLs (authorize.go)
//	body      one reader decodes, measures, hashes and verifies the bytes in one
//	          pass; it ends with an error instead of io.EOF if anything is wrong
//	handler   calls the backend and writes the answer, or returns an error,
//	          which becomes XML in one place
//
// Requests to IAM and STS, which are forms, leave it when it is known who sent them
// (query.go): package iam/api answers them. Those of mc admin do likewise (minioadmin.go).
//
// One question comes unsigned, a browser's CORS preflight; it is answered before
// all this and from the bucket's CORS rules alone. And what comes for a host under a
// website domain leaves after the limits: website.go answers it, as nobody's.
//
// Handlers receive a call, and a call is made behind the verifier only.
//
// The files of this folder, by job:
//
//	start-up       gateway.go (configuration, Main, Run), configcheck.go, serve.go, door.go (listeners),
//	               connections.go (their fair share),
//	               console.go, signon.go, backend.go (what the store must do),
//	               workers.go (connects the background work)
//	request path   server.go, call.go, routes.go, body.go, unreadbody.go (of a rejected request), form.go,
//	               presigned.go, budget.go, costs.go, rates.go, pacing.go, answers.go (other stores' responses),
//	               jsonlines.go (streamed responses), views.go (the store as one request changes it)
//	authorization  authorize.go, access.go, conditions.go, grants.go, disclosure.go (what a denial covers),
//	               streamguard.go (running streams), auditbucket.go, minioaccess.go (MinIO's rules),
//	               inquiry.go (the console's questions)
//	other APIs     query.go (IAM and STS), minioadmin.go (mc admin), s3control.go
//	MinIO's API    miniokeys.go (leading slashes), minioextensions.go (its headers and parameters),
//	               miniobatch.go (tar archives), miniopurge.go (forced deletion), miniowatch.go (mc watch)
//	accounts       accounts.go (the administrator's requests), tenants.go (limits and usage),
//	               storedlimits.go (those of `ashlar limit`)
//	objects        read.go (GET and HEAD), write.go (PUT, copy and DELETE), attributes.go, multipart.go,
//	               completeupload.go, tagging.go, objectlock.go, encryption.go, classes.go, sosapi.go,
//	               bulkwrite.go
//	listings       list.go, versions.go
//	buckets        buckets.go, location.go, settings.go, lifecycle.go, cors.go, website.go,
//	               followerreads.go (reads from any metadata replica), unconfigured.go,
//	               dryrun.go (whether a change would be accepted), imports.go (records of imports)
//	events, logs   notification.go, logging.go (the setting), accesslog.go (a request's line),
//	               audit.go (a request's record), auditroutes.go, tracing.go
//	change feed    changefeed.go, search.go, inventory.go
//	replication    replication.go, replicationstatus.go, replica.go (the receiving side),
//	               assemble.go (replicas sent in chunks), sites.go, siteoffers.go and sitesecret.go (a standby site)
//
// What is neither the server nor a route is below internal: certfile (certificates), tlsgather, ratelimit,
// collectors (metrics), accesslog, delivery (of logs and inventories), auditexport and notifytarget.
package s3gw

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"golang.org/x/time/rate"

	"ashlar"
	hosts "ashlar/daemon/client"
	"ashlar/internal/fairshare"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/console"
	"ashlar/s3gw/iam/api"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/internal/audit/auditlog"
	"ashlar/s3gw/internal/auth/signon"
	"ashlar/s3gw/internal/https/tlsgather"
	"ashlar/s3gw/internal/limits/governor"
	"ashlar/s3gw/internal/limits/ratelimit"
	"ashlar/s3gw/internal/reports/accesslog"
	"ashlar/s3gw/internal/reports/delivery"
	"ashlar/s3gw/internal/reports/gatewaymetrics"
	"ashlar/s3gw/internal/standby/sitesync"
	ring "ashlar/s3gw/keyring"
	"ashlar/s3gw/notify/courier"
	"ashlar/s3gw/peer"
	"ashlar/s3gw/ready"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
	"ashlar/s3gw/store"
	"ashlar/s3gw/trace"
)

// Limits bound what one gateway spends on its clients. A zero field takes the
// default.
type Limits struct {
	// MemoryBytes is what all running requests may hold together; more wait. 1 GiB.
	MemoryBytes int
	// Connections is how many connections are open at once; each further one closes one of the
	// client that has most. 16384, or fewer with little MemoryBytes.
	Connections int
	// HeaderBytes bounds the header block of a request. 8 KiB.
	HeaderBytes int
	// HeaderTimeout bounds the arrival of the header block. 2 min: on a congested line, TCP
	// can need that long to repeat a packet.
	HeaderTimeout time.Duration
	// IdleTimeout closes connections that nobody uses. 2 min.
	IdleTimeout time.Duration
	// BodyStall is how long a body may stand still, and the window over which
	// its rate is measured. 2 min, the longest that TCP waits to repeat a packet.
	BodyStall time.Duration
	// BodyBytesPerSecondMin is the slowest body that is waited for, measured
	// only while the gateway waits. 1 KiB.
	BodyBytesPerSecondMin int
	// WriteStall is how long a client may take no bytes of an answer. 2 min, as for BodyStall. In
	// the middle of an answer, half of it may have passed already. net/http gives a TLS handshake the
	// shorter of this and HeaderTimeout.
	WriteStall time.Duration
	// ShutdownDelay is how long Serve goes on at its end while it says that it is not
	// ready, so that balancers hear of it. None.
	ShutdownDelay time.Duration
	// ShutdownGrace is how long Serve then waits for running requests. 10 s.
	ShutdownGrace time.Duration
}

func (l *Limits) setDefaults() {
	setDefault(&l.MemoryBytes, ashlar.GiB)
	setDefault(&l.Connections, connectionsFor(l.MemoryBytes))
	setDefault(&l.HeaderBytes, 8*ashlar.KiB)
	setDefault(&l.HeaderTimeout, 2*time.Minute)
	setDefault(&l.IdleTimeout, 2*time.Minute)
	setDefault(&l.BodyStall, 2*time.Minute)
	setDefault(&l.BodyBytesPerSecondMin, ashlar.KiB)
	setDefault(&l.WriteStall, 2*time.Minute)
	setDefault(&l.ShutdownGrace, 10*time.Second)
}

func setDefault[T int | time.Duration](v *T, to T) {
	if *v <= 0 {
		*v = to
	}
}

// Options are what a gateway is made of.
type Options struct {
	Backend     Backend           // required
	Credentials sigv4.Credentials // required; a *directory.Directory serves IAM and STS too
	// Region is the one that clients must sign for. Empty accepts any, and answers us-east-1.
	Region string
	// AnyRegion takes what is signed for any region, and buckets that are to be in one:
	// for clients with another store's region in their code, as MinIO takes them.
	// All buckets are in Region none the less, and that is what is answered.
	AnyRegion bool
	// SignatureV2 takes Signature Version 2 in headers too: for clients that know no
	// better. It signs neither host nor body nor most of the query. Presigned with it, a
	// request is always taken: SDKs do so where nothing is configured.
	SignatureV2 bool
	// Domains are the host names under which bucket.domain names a bucket.
	// Every other host is path-style.
	Domains []string
	// WebsiteDomains are those under which bucket.domain is a website.
	WebsiteDomains []string
	// ObjectOwnership is the mode of new buckets that ask for none:
	// BucketOwnerEnforced if empty, as on AWS. ObjectWriter makes buckets as AWS did
	// before 2023, with ACLs and without ownership controls.
	ObjectOwnership string
	// Answers is AnswersAWS, AnswersRGW or AnswersMinIO; empty is AWS's.
	Answers string
	// HostID is sent as x-amz-id-2: it says which gateway answered.
	HostID string
	// Log gets one line per request at debug, and failures of the server at
	// error. Nil discards.
	Log *slog.Logger
	// Clock judges signatures. Nil is time.Now.
	Clock  func() time.Time
	Limits Limits
	// Issuers are the identity providers whose tokens AssumeRoleWithWebIdentity may be
	// given, by URL. An account must accept a provider too.
	Issuers   []string
	providers *signon.Providers // of single sign-on, set by Main
	signOn    *signon.Service   // set by Run
	// Rates bounds what users and buckets may ask for. Nil has no bounds.
	Rates *Rates
	// Metrics receives the gateway's collectors. Nil keeps them private.
	Metrics prometheus.Registerer
	// Keys seals the data keys of SSE-S3 and SSE-KMS. Nil has none. Run gives them to the
	// store.
	Keys store.Keys
	// Keyring, if set, is the keyring among Keys. Run has it follow its file and the other gateways.
	Keyring *ring.Live
	// SetDiskKeys is that of keyring.Cluster.
	SetDiskKeys func(context.Context, topology.DiskKeys) error
	// DefaultEncryption is that of new buckets: AES256 (SSE-S3) or EncryptNothing. Empty is
	// AES256 while Keys has a key for it.
	DefaultEncryption string
	// CORSOrigins may send any request to a bucket that has no CORS rules.
	CORSOrigins []string
	// PlainKeys takes customers' keys over plain HTTP too: for tests.
	PlainKeys bool
	// TrustedProxies are believed who the client is; see package peer.
	TrustedProxies peer.Proxies
	// Capacity returns how many bytes of user data the cluster holds and can hold,
	// for clients that ask by SOSAPI. Nil has none answered.
	Capacity func(context.Context) (used, total uint64, err error)
	// Ready reports whether requests can be served; see ReadyPath. Run sets it; nil is always.
	Ready func() bool
	// AwaitBuckets, if set, waits a bounded time until a container has created the buckets of its start.
	AwaitBuckets func(context.Context)
	// Quorum asks the placement quorum, at the addresses in Placement, for a gateway that
	// waits for its first map; Started, if set, is called when Run can serve.
	Quorum    func(context.Context) error
	Placement []string
	Started   func()
	// Health returns how the cluster is, for the metrics of Run. Nil has none collected.
	Health func(context.Context) (health.Status, error)
	// Console are the doors of the operators' console, which Run serves and owns, and Cluster
	// is what that asks. No doors: there is no console. It needs the accounts of an *iam.Static.
	Console []Door
	Cluster console.Cluster
	// ConsoleMode and ConsoleS3URL are those of Config.
	ConsoleMode, ConsoleS3URL string
	consoleGateway            *console.Gateway // set by Run
	consoleBehindProxy        bool
	// Operator is the canonical id of the account that may ask the gateway what all
	// accounts do. Run takes that of the root key if it is empty; else nobody may.
	Operator string
	// Maps returns the newest map, for names in traces. Run sets it; nil has ids instead.
	Maps func() *topology.Map
	// Reader, if set, lets Run read objects without a coordinator.
	Reader hosts.Reader
	// Writer, if set, lets Run write large objects without a coordinator.
	Writer hosts.Writer
	// Targets are those whom clients may want told of events. Run sends to them.
	Targets []courier.Config
	// Replication are the targets that buckets may be replicated to. Run sends to them, and
	// closes them.
	Replication replicator.Targets
	// QueueMax, unless it is zero, makes a target's queue in a shard full at so many events.
	QueueMax int
	// PartitionBytes is the size of the metadata of a bucket partition above which Run splits it;
	// 2 GiB if zero. Without Splits, it cannot begin the cluster's first split.
	PartitionBytes int64
	Splits         SplitQuorum
	// ReportJobs, if set, is given a function that names a background job of Run that keeps failing.
	ReportJobs func(func() string)
	// ReportQueues does the same for the targets of events and of bucket replication.
	ReportQueues func(func() health.QueueReport)
	// ReportSite does the same for a pair of sites.
	ReportSite func(func() health.SiteReport)
	sites      *sitesync.Service // set by Run

	recordFormats func(context.Context, topology.StoredFormats) error // set by Run
	// Disturbances is that of store.Options, for the Backend of Run.
	Disturbances func() (count uint64, complete bool)
	// LifecycleDay is how long the lifecycle worker of Run takes a day to be; 24
	// hours if zero.
	LifecycleDay time.Duration
	// CompressNewBuckets is that of store.Options, for the Backend of Run.
	CompressNewBuckets bool

	// Audit is set by Run. Without it nothing is recorded.
	Audit *auditlog.Log
}

// Server is one gateway.
type Server struct {
	// backend only reads. Changes go through call.backend, which knows in whose name they are recorded.
	backend backendReader
	// store is the backend, for replication and for views. It is nil if a test has passed a double.
	store    *store.Store
	verifier *sigv4.Verifier
	now      func() time.Time
	sleep    func(context.Context, time.Duration) error
	region   string
	// anyRegion takes buckets that are to be in another region.
	anyRegion bool
	domains   []string
	websites  []string
	hostID    string
	// defaultCORS applies where no bucket has rules.
	defaultCORS []s3.CORSRule
	// plainKeys allows customers' keys without TLS.
	plainKeys bool
	proxies   peer.Proxies
	log       *slog.Logger
	// outages limits the log lines that give the cause of a ServiceUnavailable.
	outages rate.Sometimes
	limits  Limits
	refused bodyBounds
	// keys may be nil. defaultEncryption is that of Options.
	keys              store.Keys
	defaultEncryption string
	keyring           *ring.Live // nil: nothing compares the keys with the cluster's
	// userRates and bucketRates are nil without bounds.
	userRates, bucketRates *ratelimit.Limiter
	routes                 routeTable
	metrics                *gatewaymetrics.Requests

	accounts   Accounts    // nil: every key is the root of its account
	identities *api.Server // answers IAM and STS; nil: there are no users
	admin      *adminAPI   // nil unless it answers as MinIO
	tenants    *tenancy
	ownership  string
	rgw        bool // answers as RGW's
	minio      bool // as MinIO's
	accesses   accessCache
	capacity   *capacity // nil: it is not known
	targets    []courier.Config
	remotes    replicator.Targets
	replicator *replicator.Replicator // nil unless the backend is a store
	sites      *sitesync.Service      // nil unless Run made the gateway
	exports    *auditexport.Guard
	deliveries *delivery.Service
	accessLog  *accesslog.Log
	audit      *auditlog.Log // nil unless Run made the gateway
	operator   string
	maps       func() *topology.Map // nil: there is none
	trace      trace.Hub
	traffic    *console.Traffic // nil unless a console shows it

	ready    func() bool
	disks    ready.Disks
	stopping atomic.Bool
	inflight atomic.Int64
	gathers  tlsgather.Budget
	streams  ratelimit.Streams
	memory   *fairshare.Budget
	governor costSharer
	bulks    *fairshare.Budget // of their objects in flight
	settings *fairshare.Budget // large ones in progress
	idSeed   uint64
	idNext   atomic.Uint64

	// siteVerifier checks site secrets. It is nil without a directory.
	siteVerifier *sigv4.Verifier

	awaitBuckets func(context.Context)
}

// New returns a gateway. It panics if Backend or Credentials is missing.
func New(o Options) *Server {
	if o.Backend == nil || o.Credentials == nil {
		panic("s3gw: New without Backend or Credentials")
	}
	if o.Region == "" {
		o.Region, o.AnyRegion = usEast1, true
	}
	if o.Clock == nil {
		o.Clock = time.Now
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.HostID == "" {
		o.HostID = "ashlar"
	}
	if o.ObjectOwnership == "" {
		o.ObjectOwnership = s3.OwnerEnforced
	}
	if o.Ready == nil {
		o.Ready = func() bool { return true }
	}
	if o.TrustedProxies.Everybody() {
		o.Log.Warn("every client can say that it has another address, and that it uses TLS", "code", "s3gw-trusts-everybody",
			"remedy", "name only proxies in trusted-proxies of gateway.toml")
	}
	accounts, _ := o.Credentials.(Accounts)
	o.Limits.setDefaults()
	s := &Server{
		outages: rate.Sometimes{Interval: 10 * time.Second}, memory: newMemoryBudget(&o.Limits), bulks: newBulkBudget(),
		governor: governor.New(patience), settings: newSettingBudget(), sleep: ashlar.Sleep,
		backend: o.Backend, now: o.Clock, region: o.Region, anyRegion: o.AnyRegion,
		defaultCORS: allowOrigins(o.CORSOrigins), hostID: o.HostID, plainKeys: o.PlainKeys, proxies: o.TrustedProxies, log: o.Log, limits: o.Limits, refused: refusedBounds, routes: newRouteTable(routes), idSeed: rand.Uint64(),
		accounts: accounts, ownership: o.ObjectOwnership, rgw: o.Answers == AnswersRGW, minio: o.Answers == AnswersMinIO,
		targets: o.Targets, operator: o.Operator, maps: o.Maps, ready: o.Ready, awaitBuckets: o.AwaitBuckets, keys: o.Keys, keyring: o.Keyring, defaultEncryption: o.DefaultEncryption,
	}
	users, ok := o.Credentials.(*directory.Directory)
	if ok {
		s.identities = api.New(users, o.Issuers, o.Clock)
		s.identities.UseSignOn(o.signOn)
		s.identities.Roleless = s.minio
		s.siteVerifier = sigv4.New(sigv4.Options{Credentials: &siteSecrets{accounts: users.Static}, Region: o.Region, AnyRegion: o.AnyRegion, Now: o.Clock})
		if s.minio {
			s.admin = s.newAdminAPI(&o, users)
		}
	}
	if s.store, _ = o.Backend.(*store.Store); s.store != nil {
		s.remotes, s.replicator = o.Replication, replicator.New(s.store, o.Replication, o.Log)
		s.replicator.AccountID = s.accountID
	}
	s.tenants = newTenancy(users, s.store, &o)
	if o.Rates != nil {
		s.userRates, s.bucketRates = newLimiter(o.Rates.User, o.Rates.Users), newLimiter(o.Rates.Bucket, o.Rates.Buckets)
	}
	if o.Capacity != nil {
		s.capacity = &capacity{ask: o.Capacity, now: o.Clock}
	}
	for _, d := range o.Domains {
		s.domains = append(s.domains, domain(d))
	}
	for _, d := range o.WebsiteDomains {
		s.websites = append(s.websites, domain(d))
	}
	s.verifier = sigv4.New(sigv4.Options{
		Credentials: o.Credentials, Region: o.Region, AnyRegion: o.AnyRegion, Now: o.Clock,
		Version2: &sigv4.Version2{Bucket: s.bucketOfHost, Steers: steers, LinksOnly: !o.SignatureV2},
	})
	s.metrics = gatewaymetrics.NewRequests(o.Metrics)
	s.audit, s.sites = o.Audit, o.sites
	s.openDeliveries()
	return s
}

// Handler returns the gateway as an HTTP handler, for tests and for servers
// that somebody else runs; Serve sets the limits of connections besides.
func (s *Server) Handler() http.Handler { return http.HandlerFunc(s.serveHTTP) }

// supports reports whether all services have a level.
func (s *Server) supports(level topology.Level) bool {
	return s.maps == nil || s.maps().Supports(level)
}

// newRequestID returns 16 digits that no other request of this process has.
func (s *Server) newRequestID() string {
	var raw [8]byte
	n := s.idNext.Add(1)*0x9E3779B97F4A7C15 + s.idSeed // odd factor: a permutation
	binary.BigEndian.PutUint64(raw[:], n)
	var text [16]byte
	hex.Encode(text[:], raw[:])
	for i, c := range text {
		if c >= 'a' {
			text[i] = c - 'a' + 'A'
		}
	}
	return string(text[:])
}

// serveHTTP runs one request through the stations of the package comment.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	s.delayUntilStarted(r)
	if s.asksIfReady(r) {
		s.sayIfReady(w, r)
		return
	}
	c := &call{s: s, w: w, r: r, ctx: r.Context(), id: s.newRequestID(), started: time.Now(), client: s.proxies.Of(r)}
	c.watch()
	c.identify()
	defer connectionShare(c.ctx).Idle()
	defer c.drainConnection()
	defer c.finish()
	c.costs.alone = s.inflight.Add(1) == 1
	if err := c.run(); err != nil {
		c.fail(err)
	}
}

// run verifies, parses, routes and serves. No step may be left out or moved.
func (c *call) run() (err error) {
	s, r := c.s, c.r
	c.continueEmpty()
	if n := headerBytes(r); n > s.limits.HeaderBytes {
		return s3.E(s3.RequestHeaderSectionTooLarge, "").With("MaxSizeAllowed", strconv.Itoa(s.limits.HeaderBytes))
	}
	if bucket, ok := c.websiteOfHost(); ok {
		return c.serveWebsite(bucket)
	}
	if r.Method != http.MethodOptions {
		c.allowOrigin() // also of what is refused: else its page could not read why
	}
	if c.query, err = s3.ParseQuery(r.URL.RawQuery); err != nil {
		return err
	}
	if err = c.checkKeyring(); err != nil {
		return err
	}
	switch {
	case r.Method == http.MethodOptions:
		return c.preflight()
	case c.isQuery():
		return c.runQuery()
	case c.isAdmin():
		return c.runAdmin()
	case c.isForm():
		err = c.openForm()
	default:
		err = c.openSigned()
	}
	if err != nil {
		return err
	}
	if err = c.identifySender(); err != nil {
		return err
	}
	return c.dispatch()
}

// dispatch routes, authorizes and serves a call whose sender and target are known.
func (c *call) dispatch() (err error) {
	if err = c.admitUser(); err != nil {
		return err
	}
	if err = c.checkExtensions(); err != nil {
		return err
	}
	if c.route, err = c.s.routes.find(c); err != nil {
		return err
	}
	if c.bulk != nil && !c.fitsBulk() {
		return s3.E(s3.InvalidRequest, "A bulk write only stores objects: send this operation as a request of its own.")
	}
	if err = c.reserve(0); err != nil {
		return err
	}
	if err = c.checkSteering(); err != nil {
		return err
	}
	if err = c.checkVersion2URL(); err != nil {
		return err
	}
	if err = c.openSession(); err != nil {
		return err
	}
	if err = c.resolveKeys(); err != nil {
		return err
	}
	c.originate()
	if err = c.beginAudit(); err != nil {
		return err
	}
	if err = c.authorize(); err != nil {
		return err
	}
	if err = c.admitWrite(); err != nil {
		return err
	}
	if err = c.admitBucket(); err != nil {
		return err
	}
	c.admit()
	if c.body == nil { // a condition of a policy may have asked for a document
		if err = c.reserveForRoute(); err != nil {
			return err
		}
		if err = c.openBody(); err != nil {
			return err
		}
	}
	if err = c.checkExpectedOwner(); err != nil {
		return err
	}
	return c.veil(c.route.serve(c))
}

// openSigned verifies a request that is signed in its headers or its query,
// and finds what it names.
func (c *call) openSigned() (err error) {
	if sigv4.Anonymous(c.r, c.query) {
		c.auth, err = sigv4.AnonymousAuth(c.r)
	} else {
		c.auth, err = c.verify(c.verifySignature)
	}
	if err != nil {
		return err
	}
	if err = hoist(c.r, c.query, c.auth); err != nil {
		return err
	}
	return c.parseTarget()
}

// verify tries the host that arrived and then those that a trusted proxy had from its
// client. The one that is signed is the request's from there on.
func (c *call) verify(try func() (*sigv4.Auth, error)) (*sigv4.Auth, error) {
	auth, err := try()
	if err == nil || s3.Classify(err).Code != s3.SignatureDoesNotMatch {
		return auth, err
	}
	arrived := c.r.Host
	for _, host := range c.s.proxies.Hosts(c.r) {
		c.r.Host = host
		if auth, again := try(); again == nil {
			return auth, nil
		}
	}
	c.r.Host = arrived
	return nil, err
}

// continueEmpty answers an expectation that net/http ignores: that of an empty
// body. botocore sends it, and one that gets a final answer instead of 100
// Continue takes that answer's status line for the next request on the
// connection as well, whose own answer it then misreads and waits for ever.
func (c *call) continueEmpty() {
	if c.r.ContentLength == 0 && strings.EqualFold(c.r.Header.Get("Expect"), "100-continue") {
		c.w.WriteHeader(http.StatusContinue)
	}
}

// headerBytes measures the header block as it stood on the wire.
func headerBytes(r *http.Request) int {
	n := len(r.Method) + len(r.Proto) + len(r.Host) + len("Host: \r\n") + len("  \r\n")
	for name, values := range r.Header {
		for _, v := range values {
			n += len(name) + len(v) + len(": \r\n")
		}
	}
	return n
}
