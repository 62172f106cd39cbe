package sitesync

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/internal/seedtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/sse"
	"ashlar/s3gw/store"
)

// world is two sites of two gateways each, with the product's store, directory and Service over
// metadata and stripes in memory.
type world struct {
	t      *testing.T
	sites  [2]*site
	root   *iam.Account
	random *rand.Rand     // chooses gateways, and the delays and faults of the network
	late   sync.WaitGroup // requests that arrive after their caller has timed out

	// cut separates the sites. lossy is the percentage of calls that fail in some way.
	cut          atomic.Bool
	lossy        atomic.Int64
	calls, bytes atomic.Int64
	// tap sees each request, and may fail it.
	tap atomic.Pointer[func(operation string, body []byte) error]
	// recording, if set, gets each request that begins meanwhile, when it has ended.
	recording atomic.Pointer[recording]
}

type site struct {
	w        *world
	name     string
	keys     store.Keys
	keyring  string // the text of keys
	rows     *rows
	stripes  *heap
	m        atomic.Pointer[topology.Map]
	gateways atomic.Pointer[[]*gateway] // nil while the site is down
	stop     func()
	// unavailable is what the cluster's health status says.
	unavailable atomic.Bool
	// restored says that rows may refer to content that was freed.
	restored atomic.Bool
	setup    guardedSetup
	rootKey  string
	accounts []iam.AccountConfig
}

type gateway struct {
	*Service
	store *store.Store
	users *directory.Directory
	ctx   context.Context
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, random: seedtest.Rand(t)}
	for i, name := range []string{"east", "west"} {
		s := &site{w: w, name: name, rootKey: "root"}
		s.addKeys("sse-s3 "+name, "kms "+name+"-default", "kms shared")
		s.wipe()
		w.sites[i] = s
	}
	for _, s := range w.sites {
		s.start()
	}
	t.Cleanup(func() {
		w.sites[0].halt()
		w.sites[1].halt()
		w.late.Wait()
	})
	return w
}

// inWorld runs a test in virtual time.
func inWorld(t *testing.T, test func(t *testing.T, w *world, east, west *site)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		test(t, w, w.sites[0], w.sites[1])
	})
}

// addKeys adds random keys, each given by its kind and name, to the keyring of a site that is down.
func (s *site) addKeys(names ...string) {
	for _, name := range names {
		s.keyring += name + " " + base64.StdEncoding.EncodeToString(new(sse.NewKey())[:]) + "\n"
	}
	ring, err := keyring.Parse([]byte(s.keyring))
	s.w.must(err)
	s.keys = ring
}

func (s *site) other() *site {
	if s == s.w.sites[0] {
		return s.w.sites[1]
	}
	return s.w.sites[0]
}

// wipe makes a site that is down a new, empty cluster.
func (s *site) wipe() {
	s.unavailable.Store(false)
	s.rows, s.stripes = &rows{Store: metatest.NewModel()}, &heap{data: map[ashlar.WriteID][]byte{}, freed: map[ashlar.WriteID][]byte{}}
	s.m.Store(&topology.Map{Cluster: ashlar.ClusterID(ashlar.NewID()), Epoch: 1, Level: topology.Level6, Groups: make([]topology.Group, 1),
		Shards: make([]topology.Shard, 2), Settings: topology.Settings{BucketShards: 2}, PartitionsMove: true, PartitionsMoved: true})
}

func (s *site) changeMap(fn func(*topology.Map)) {
	for {
		was := s.m.Load()
		m := *was
		m.Epoch++
		fn(&m)
		if s.m.CompareAndSwap(was, &m) {
			return
		}
	}
}

func (s *site) start() {
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: s.rootKey, SecretKey: "secret of " + s.name}, s.accounts)
	if err != nil {
		s.w.t.Fatal(err)
	}
	s.w.root = accounts.Operator()
	record := func(_ context.Context, formats topology.StoredFormats) error {
		if formats&^s.m.Load().Stored != 0 {
			s.changeMap(func(m *topology.Map) { m.Stored |= formats })
		}
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var gateways []*gateway
	for i := range 2 {
		rows := &process{s.rows, ctx}
		g := &gateway{ctx: ctx, store: store.New(rows, s.stripes, s.m.Load, store.Options{Keys: s.keys, RecordFormats: record})}
		g.users = directory.New(rows, accounts, directory.Options{Keys: s.keys, Maps: s.m.Load, RecordFormats: record})
		g.Service = New(Config{Store: g.store, Directory: g.users, Peers: map[string]Peer{s.other().name: link{s.other()}}, RecordFormats: record, Health: s.health, Gateway: fmt.Sprint(s.name, i),
			Offers: s.setup.offered, CheckKeys: s.setup.checkKeys})
		running.Go(func() { g.Run(ctx) })
		gateways = append(gateways, g)
	}
	s.gateways.Store(&gateways)
	s.stop = func() {
		cancel()
		running.Wait()
		for _, g := range gateways {
			g.store.Close()
		}
	}
}

func (s *site) health(ctx context.Context) (health.Status, error) {
	if s.unavailable.Load() {
		return health.Status{Verdict: health.Unavailable}, nil
	}
	u := s.setup.get()
	u.status.Verdict = health.Healthy
	if u.reportsFull && s.stripes.isLimited() {
		u.status.Codes = []health.Code{{Code: health.Full}}
	}
	lost, err := s.unreadable(ctx)
	for _, v := range lost {
		u.status.Verdict = health.Unavailable
		u.status.UnreadableObjects = append(u.status.UnreadableObjects, v.bucket+"/"+v.key)
	}
	return u.status, errors.Join(u.statusErr, err)
}

// halt ends a site's gateways as a power cut does: nothing that they do afterwards is stored.
func (s *site) halt() {
	if s.gateways.Swap(nil) != nil {
		s.stop()
	}
}

func (s *site) up() bool { return s.gateways.Load() != nil }

// any returns one of the gateways, or nil.
func (s *site) any() *gateway {
	if all := s.gateways.Load(); all != nil {
		return (*all)[s.w.random.IntN(len(*all))]
	}
	return nil
}

// snapshot returns a function that takes the site, while it is down, back to its present state. Nothing in the site
// shows that it has gone back.
func (s *site) snapshot() (restore func()) {
	s.rows.mu.Lock()
	defer s.rows.mu.Unlock()
	log, m, stripes := slices.Clone(s.rows.log), s.m.Load(), s.stripes
	return func() {
		s.rows, s.stripes = &rows{Store: metatest.NewModel()}, stripes
		for _, c := range log {
			if err := s.rows.Commit(context.Background(), c.shard, &c.txn); err != nil {
				s.w.t.Fatal(err)
			}
		}
		s.m.Store(m)
		s.restored.Store(true)
	}
}

// rows is the metadata, with a log from which it can go back in time.
type rows struct {
	meta.Store
	mu        sync.Mutex
	log       []committed
	forgetful bool
	// full rejects all but removals, as a full journal does.
	full atomic.Bool
	// hold sees each transaction on its way to a shard, and may delay it.
	hold atomic.Pointer[func(ashlar.ShardID, *meta.Txn)]
	// unreadable sees each Get and Scan of a gateway, and says whether it fails.
	unreadable atomic.Pointer[func(call string, shard ashlar.ShardID, key []byte) bool]
}

type committed struct {
	shard ashlar.ShardID
	txn   meta.Txn
}

func (r *rows) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.Store.Commit(ctx, shard, txn)
	if err == nil && !r.forgetful {
		r.log = append(r.log, committed{shard, meta.Txn{ID: txn.ID, Puts: slices.Clone(txn.Puts), Deletes: slices.Clone(txn.Deletes), Adds: slices.Clone(txn.Adds)}})
	}
	return err
}

// process is the metadata as one gateway sees it.
type process struct {
	*rows
	alive context.Context
}

var errUnreadable = ashlar.E("test", "", ashlar.Unavailable, errors.New("the shard does not respond"))

func (p *process) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if fails := p.unreadable.Load(); fails != nil && (*fails)("Get", shard, key) {
		return meta.Row{}, errUnreadable
	}
	return p.rows.Get(ctx, shard, key)
}

func (p *process) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if fails := p.unreadable.Load(); fails != nil && (*fails)("Scan", shard, req.Start) {
		return meta.ScanPage{}, errUnreadable
	}
	return p.rows.Scan(ctx, shard, req)
}

// slowKey makes the commits of a request take a duration to reach their shard.
type slowKey struct{}

func (p *process) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if d, slow := ctx.Value(slowKey{}).(time.Duration); slow {
		time.Sleep(d)
	}
	if hold := p.hold.Load(); hold != nil {
		(*hold)(shard, txn)
	}
	if p.alive.Err() != nil {
		return ashlar.E("test", "", ashlar.Denied, errors.New("the gateway has ended"))
	}
	if p.full.Load() && len(txn.Puts) > 0 && !meta.OptionsOf(ctx).Removal {
		return ashlar.E("test", "", ashlar.Denied, errors.New("the journal is full"))
	}
	return p.rows.Commit(ctx, shard, txn)
}

// readSized is io.ReadAll with one allocation if the size is known.
func readSized(r io.Reader, size int64) ([]byte, error) {
	b := bytes.NewBuffer(make([]byte, 0, max(size, 0)+bytes.MinRead))
	_, err := b.ReadFrom(r)
	return b.Bytes(), err
}

// heap keeps stripes in memory.
type heap struct {
	mu          sync.Mutex
	data, freed map[ashlar.WriteID][]byte
	limited     bool
	capacity    int
}

func (h *heap) WriteStripes(_ context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	data, err := readSized(body, req.Bytes)
	x := ashlar.Extent{Write: ashlar.NewWriteID(), Part: req.Part, Bytes: uint64(len(data)),
		StripeBytes: ashlar.MiB, SmallMax: 4096, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err == nil && h.limited && h.usedLocked()+len(data) > h.capacity {
		err = errFull
	}
	if err == nil {
		h.data[x.Write] = data
	}
	return x, err
}

func (h *heap) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var parts []io.Reader
	skip := req.Off
	for _, x := range req.Extents {
		data, ok := h.data[x.Write]
		if !ok && ctx.Value(freedKey{}) != nil {
			data, ok = h.freed[x.Write]
		}
		if !ok && x.Bytes > 0 {
			return nil, ashlar.E("test", req.Key, ashlar.Corrupt, errors.New("the stripes are gone"))
		}
		from := min(skip, uint64(len(data)))
		skip -= from
		parts = append(parts, bytes.NewReader(data[from:]))
	}
	return io.NopCloser(io.LimitReader(io.MultiReader(parts...), int64(req.Length))), nil
}

func (h *heap) DeleteStripes(_ context.Context, _ ashlar.BucketID, _ string, extents []ashlar.Extent) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range extents {
		delete(h.data, x.Write)
	}
	return nil
}

func (w *world) upTo(d time.Duration) time.Duration { return time.Duration(w.random.Int64N(int64(d))) }

// link is the network to a site.
type link struct{ to *site }

var errLink = errors.New("the connection has failed")

func (l link) Call(ctx context.Context, operation string, head []byte, content io.Reader, size int64) (reply []byte, _ error) {
	w, body := l.to.w, head
	if content != nil {
		data, err := readSized(io.MultiReader(bytes.NewReader(head), content), int64(len(head))+size)
		if err != nil {
			return nil, err
		}
		body = data
	}
	if tap := w.tap.Load(); tap != nil {
		if err := (*tap)(operation, body); err != nil {
			return nil, err
		}
	}
	if r, began := w.recording.Load(), time.Now(); r != nil {
		defer func() { r.add(operation+" to "+l.to.name, exchange{began, len(body) + len(reply)}) }()
	}
	w.calls.Add(1)
	w.bytes.Add(int64(len(body)))
	deliver := func() ([]byte, error) {
		g := l.to.any()
		if g == nil || w.cut.Load() || l.to.setup.get().rejectsPeer {
			return nil, errLink
		}
		text, err := g.Handle(g.ctx, operation, bytes.NewReader(body))
		if g.ctx.Err() != nil {
			return nil, errLink
		}
		return text, err
	}
	fails, delay := w.random.Int64N(100) < w.lossy.Load(), time.Millisecond+w.upTo(20*time.Millisecond)
	if fails && w.random.IntN(2) == 0 {
		w.late.Go(func() {
			time.Sleep(w.upTo(8 * time.Second))
			_, _ = deliver()
		})
		return nil, errLink
	}
	if err := ashlar.Sleep(ctx, delay); err != nil {
		return nil, err
	}
	text, err := deliver()
	w.bytes.Add(int64(len(text)))
	if fails {
		return nil, errLink
	}
	return text, errors.Join(err, ashlar.Sleep(ctx, delay))
}

// body is the content of a write.
type body struct {
	*strings.Reader
	sum [16]byte
}

func bodyOf(text string) body                    { return body{strings.NewReader(text), md5.Sum([]byte(text))} }
func (b body) Bytes() int64                      { return b.Size() }
func (b body) Algorithm() string                 { return "" }
func (b body) Sums() ([16]byte, *store.Checksum) { return b.sum, nil }

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (s *site) status() *replication.SiteStatus {
	s.w.t.Helper()
	status, err := s.any().Status(s.w.t.Context())
	s.w.must(err)
	return status
}

// await waits for a condition, for up to five minutes.
func (w *world) await(what string, holds func() bool) {
	w.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(time.Second) {
		if time.Since(began) > 5*time.Minute {
			for _, s := range w.sites {
				if s.up() {
					st, _ := s.any().read(w.t.Context())
					w.t.Logf("%s: %+v", s.name, st)
				}
			}
			w.t.Fatal("in vain waited until", what)
		}
	}
}

// complete reports whether both sites say that the standby has all changes from before a time.
func (w *world) complete(at time.Time) bool {
	a, b := w.sites[0].status(), w.sites[1].status()
	return a.Role != b.Role && a.CompleteUpTo.After(at) && b.CompleteUpTo.After(at) && a.Activity+b.Activity == ""
}

func (w *world) sync() {
	w.t.Helper()
	now := time.Now()
	w.await("the standby is complete", func() bool { return w.complete(now) })
}

// pair makes west the standby of east.
func (w *world) pair(keepDeleted time.Duration) {
	w.t.Helper()
	w.must(w.sites[0].any().Add(w.t.Context(), "west", keepDeleted))
	w.sync()
}

func (s *site) promote(force bool) {
	s.w.t.Helper()
	s.promoteWith(force, replication.DeletionsApply)
}

func (s *site) promoteWith(force bool, deletions string) {
	s.w.t.Helper()
	s.w.must(s.any().DecideDeletions(s.w.t.Context(), deletions))
	if waiting, err := s.any().Promote(s.w.t.Context(), force); err != nil || waiting != "" {
		s.w.t.Fatalf("promote %s: %q, %v", s.name, waiting, err)
	}
}

func (s *site) createBucket(name string, versioning store.Versioning) error {
	g := s.any()
	err := g.store.CreateBucket(g.ctx, s.w.root.Canonical, name, "")
	if err == nil && versioning != "" {
		err = g.store.SetVersioning(g.ctx, name, versioning)
	}
	return err
}

var customerKey = bytes.Repeat([]byte{7}, 32)

func (g *gateway) put(ctx context.Context, req store.PutRequest, content string) (store.Object, error) {
	return g.store.PutObject(ctx, &req, bodyOf(content))
}

func (s *site) put(bucket, key, content string) store.Object {
	s.w.t.Helper()
	o, err := s.any().put(s.w.t.Context(), store.PutRequest{Bucket: bucket, Key: key}, content)
	s.w.must(err)
	return o
}

// get returns the content of a version, as a client with the customer's key reads it.
func (s *site) get(bucket, key, version string) (string, error) {
	return s.any().content(s.w.t.Context(), bucket, key, version)
}

func (g *gateway) content(ctx context.Context, bucket, key, version string) (string, error) {
	o, err := g.store.HeadObject(g.ctx, bucket, key, version)
	if err == nil && o.EncryptedBy(store.SSEC) {
		err = g.store.Unlock(g.ctx, &o, customerKey)
	}
	if err != nil {
		return "", err
	}
	r, err := g.store.OpenObject(ctx, &o, 0, o.Bytes)
	if err != nil {
		return "", err
	}
	defer r.Close()
	content, err := readSized(r, int64(o.Bytes))
	return string(content), err
}

func (s *site) has(bucket, key, want string) {
	s.w.t.Helper()
	if got, err := s.get(bucket, key, ""); err != nil || got != want {
		s.w.t.Errorf("%s has %s/%s = %.40q, %v; want %.40q", s.name, bucket, key, got, err, want)
	}
}

func (s *site) versions(bucket, prefix string) []store.Object {
	return s.versionsAt(s.any(), bucket, prefix)
}

func (s *site) versionsAt(g *gateway, bucket, prefix string) []store.Object {
	if _, err := g.store.HeadBucket(g.ctx, bucket); err != nil { // no cached record either
		return nil
	}
	page, err := g.store.ListVersions(g.ctx, store.VersionsRequest{Bucket: bucket, Prefix: prefix, Max: store.ListMax})
	s.w.must(err)
	return page.Objects
}

func (s *site) buckets() (names []string) {
	g := s.any()
	s.w.must(g.store.EachBucket(g.ctx, func(a *store.Access) error {
		names = append(names, a.Name)
		return nil
	}))
	return names
}

// accessKey is the access key of a user.
type accessKey struct{ user, id, secret string }

func (s *site) createUser(name string) (k accessKey, err error) {
	g := s.any()
	if _, err = g.users.Create(g.ctx, s.w.root, directory.User, &directory.Principal{Name: name, Path: "/"}); err == nil {
		k.user = name
		k.id, k.secret, _, err = g.users.CreateKey(g.ctx, s.w.root, name)
	}
	return k, err
}

// accepts reports whether a gateway would serve a request with the key.
func (g *gateway) accepts(k accessKey) bool {
	cred, err := g.users.Lookup(g.ctx, k.id, "")
	return err == nil && cred.Secret == k.secret && g.Admit(g.ctx, Access{User: true, Key: k.id}) == nil
}

func (s *site) conflicts() (all []*replication.Conflict) {
	g := s.any()
	s.w.must(g.Conflicts(g.ctx, func(line replication.SiteLine) error {
		if line.Conflict != nil {
			all = append(all, line.Conflict)
		}
		return nil
	}))
	return all
}

func (s *site) differences(deep bool) (all []string) {
	s.w.t.Helper()
	g := s.any()
	s.w.must(g.Verify(g.ctx, deep, func(line replication.SiteLine) error {
		if d := line.Difference; d != nil {
			all = append(all, strings.TrimSpace(d.Type+" "+d.Subject+" "+d.Detail))
		}
		return nil
	}))
	return all
}

func (w *world) agree() {
	w.t.Helper()
	if all := w.sites[0].differences(true); all != nil {
		w.t.Errorf("the sites differ: %q", all)
	}
}
