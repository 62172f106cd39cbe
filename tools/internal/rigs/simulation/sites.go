package simulation

// A pair of sites: the cluster, and a site in memory that loses nothing. Both run the product's
// service. The bucket of the other clients is marked as one of an audit log, which belongs to its
// site alone. So they write to it in either role, and the mirrored buckets have clients of their own.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/pairtest"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

const (
	// sitesStream is the random stream that nothing else draws from.
	sitesStream = 0x736974
	// sitesAwake is how long the services run after an event. Their polls have no slower pace.
	sitesAwake = 20 * time.Second
	// catchUpMax is the time that the sites have to agree once the cluster is healthy.
	catchUpMax = 5 * time.Minute
	// stagedNaps of napMax exceed the week for which a site keeps content that awaits its version.
	stagedNaps = 14
)

// WithSites returns the scenario with a second site. A standby accepts no changes of accounts,
// and the model of quotas has only one bucket.
func (s Scenario) WithSites() Scenario {
	s.Sites, s.Shape.Tenants, s.Shape.AuditDays, s.Shape.Metered = true, false, 0, false
	return s
}

// site is a gateway of the cluster, or of the site in memory.
type site struct {
	*store.Store
	name    string
	service *pairtest.Service
}

// sitePair is the state of both sites.
type sitePair struct {
	cluster, memory *site
	memoryRows      *memoryRows
	rand            *rand.Rand // the director's
	// arrivals counts the calls with versions or content.
	arrivals atomic.Int64

	// runMu guards the present run of the services. The timer ends it.
	runMu sync.Mutex
	timer *time.Timer
	ended chan struct{}

	mirrorModel
}

func (p *sitePair) both() []*site { return []*site{p.memory, p.cluster} }

func (p *sitePair) other(s *site) *site {
	if s == p.cluster {
		return p.memory
	}
	return p.cluster
}

// startSites makes the pair. In two thirds of the seeds the cluster begins as the standby.
func (w *world) startSites(seed uint64) {
	p := &sitePair{cluster: &site{name: "cluster"}, memory: &site{name: "memory"}, rand: rand.New(rand.NewPCG(seed, sitesStream))}
	g := w.gateways[0]
	config := pairtest.Config{Store: g.Store, RecordFormats: g.place.RecordFormats, Health: g.place.Status}
	if g.ring == nil {
		w.join(p, p.cluster, config, g.rows, newRing())
	} else {
		config.WithKeys = g.ring.WhileMatching
		w.join(p, p.cluster, config, g.rows, g.ring)
	}
	w.startMemorySite(p, seed)
	primary, keepDeleted := oneOf(p.rand, p.memory, p.memory, p.cluster), oneOf(p.rand, 0, 0, 10*time.Second)
	w.change(func() { w.sites = p })
	w.insist(Mirrored, "ashlar site add", func() error {
		w.disturb()
		if err := g.PutSetting(w.ctx, bucket, store.SettingAuditLog, []byte("on")); err != nil {
			return err
		}
		return primary.service.Add(w.ctx, p.other(primary).name, keepDeleted)
	})
	w.note("ashlar site add: the primary is the %s, and deletions wait for %v", primary.name, keepDeleted)
	w.insist(Mirrored, "creating the mirrored buckets", func() error { return w.createMirrored(primary) })
	w.configured = time.Now()
	w.changeMirrored(p.rand, 6)
	w.passUntil(sitesAwake, func() bool { return w.caughtUp(w.configured) == nil })
	w.checkStandby()
	if primary == p.memory {
		w.failEachSiteLog()
	}
}

// join gives a site its service.
func (w *world) join(p *sitePair, s *site, config pairtest.Config, rows meta.Store, keys store.Keys) {
	accounts, err := iam.NewStatic(iam.KeyConfig{}, nil)
	must(err)
	config.Directory = directory.New(rows, accounts, directory.Options{Keys: keys, Maps: config.Store.Jobs().Map})
	config.Peers, config.Gateway = map[string]pairtest.Peer{p.other(s).name: siteLink{w, p.other(s)}}, s.name
	s.Store, s.service = config.Store, pairtest.New(config)
}

func newRing() store.Keys {
	text, err := keyring.Append(nil, keyring.KindS3, "s0")
	must(err)
	text, err = keyring.Append(text, keyring.KindKMS, "kms0")
	must(err)
	ring, err := keyring.Parse(text)
	must(err)
	return ring
}

func (w *world) startMemorySite(p *sitePair, seed uint64) {
	m := &topology.Map{
		Cluster: ashlar.ClusterID(ashlar.NewID()), Epoch: 1, Level: topology.Level6, Stored: topology.StoresSitePair,
		Groups: make([]topology.Group, 1), Shards: make([]topology.Shard, memoryShards), Settings: topology.Settings{BucketShards: memoryShards},
	}
	p.memoryRows = &memoryRows{Store: metatest.NewModel(), w: w, rand: rand.New(rand.NewPCG(seed, siteLogStream))}
	rows, keys := p.memoryRows, newRing()
	objects := store.New(rows, &memoryStripes{data: map[ashlar.WriteID][]byte{}}, func() *topology.Map { return m }, store.Options{Log: w.log, Keys: keys})
	w.wg.Go(func() {
		<-w.ctx.Done()
		objects.Close()
	})
	recorded := func(context.Context, topology.StoredFormats) error { return nil } // the map has the format
	w.join(p, p.memory, pairtest.Config{Store: objects, RecordFormats: recorded}, rows, keys)
}

// wakeSites runs the services for sitesAwake from now. They then end in the middle of their work.
func (w *world) wakeSites() {
	p := w.sites
	if p == nil {
		return
	}
	p.runMu.Lock()
	defer p.runMu.Unlock()
	if p.timer != nil && p.timer.Stop() {
		p.timer.Reset(sitesAwake)
		return
	}
	ctx, cancel := context.WithCancel(w.ctx)
	earlier, ended := p.ended, make(chan struct{})
	p.timer, p.ended = time.AfterFunc(sitesAwake, cancel), ended
	w.wg.Go(func() {
		defer close(ended)
		if earlier != nil {
			<-earlier
		}
		var services sync.WaitGroup
		for _, s := range p.both() {
			services.Go(func() { s.service.Run(ctx) })
		}
		services.Wait()
	})
}

// siteLink is the network to a site.
type siteLink struct {
	w  *world
	to *site
}

// Call loses some responses. Only versions of several MiB are staged, which the disks are too small
// for. So it stages some small content instead of delivering it, and the sender's next attempt finds that.
func (l siteLink) Call(ctx context.Context, operation string, head []byte, content io.Reader, _ int64) ([]byte, error) {
	w, request := l.w, bytes.NewBuffer(bytes.Clone(head))
	if content != nil {
		if _, err := request.ReadFrom(content); err != nil {
			return nil, err
		}
	}
	if !w.delay(ctx, w.shape.DiskDelay) {
		return nil, errTimeout
	}
	w.mu.Lock()
	lose := (operation == "put" || content != nil) && w.rand.IntN(8) == 0
	if operation == "content" && w.rand.IntN(4) == 0 {
		operation, lose = "stage", true
	}
	if operation == "put" || content != nil {
		w.count(fmt.Sprintf("call %q to the %s", operation, l.to.name), nil)
		w.sites.arrivals.Add(1)
	}
	w.mu.Unlock()
	reply, err := l.to.service.Handle(ctx, operation, request)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watchLocked(string(reply))
	if lose {
		return nil, errTimeout
	}
	return reply, err
}

// memoryStripes has the content of the site in memory.
type memoryStripes struct {
	mu   sync.Mutex
	data map[ashlar.WriteID][]byte
}

func (m *memoryStripes) WriteStripes(_ context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	data, err := io.ReadAll(body)
	if err != nil {
		return ashlar.Extent{}, err
	}
	x := ashlar.Extent{
		Write: ashlar.NewWriteID(), Part: req.Part, Bytes: uint64(len(data)),
		StripeBytes: ashlar.MiB, SmallMax: smallMax, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2},
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.data[x.Write] = data
	return x, nil
}

func (m *memoryStripes) ReadStripes(_ context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []byte
	for _, x := range req.Extents {
		if uint64(len(m.data[x.Write])) != x.Bytes {
			return nil, ashlar.E("simulation", req.Key, ashlar.Corrupt, errors.New("the stripes were deleted"))
		}
		all = append(all, m.data[x.Write]...)
	}
	return io.NopCloser(bytes.NewReader(all[req.Off : req.Off+req.Length])), nil
}

func (m *memoryStripes) DeleteStripes(_ context.Context, _ ashlar.BucketID, _ string, extents []ashlar.Extent) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range extents {
		delete(m.data, x.Write)
	}
	return nil
}

// sitesBefore starts the clients of the primary, and sometimes a split or a switch-over. It returns
// as a change arrives at the standby, so that the next event hits that.
func (w *world) sitesBefore(e Event) {
	p := w.sites
	if p == nil || moments[e.At].cause != "" {
		return
	}
	w.wakeSites()
	w.hurry(eventPace)
	r, arrivals := rand.New(rand.NewPCG(p.rand.Uint64(), 0)), p.arrivals.Load()
	if e.Kind == "split-partition" || p.rand.IntN(6) == 0 {
		w.splitMirrored(choice{e, rand.New(rand.NewPCG(p.rand.Uint64(), 0))})
	}
	p.memoryRows.sometimesFailLog()
	switches, repairs := p.rand.IntN(5) == 0, p.rand.IntN(4) == 0
	w.clients.Go(func() {
		w.restorePrimary()
		w.changeMirrored(r, 4)
		if switches {
			_ = w.switchOver() // it may be rejected
		}
		for range 2 {
			_ = ashlar.Sleep(w.ctx, time.Duration(r.Int64N(int64(2*eventPace))))
			w.checkStandby()
			w.changeMirrored(r, 2)
		}
		if repairs {
			_ = w.repairFrom(oneOf(r, p.memory, p.memory, p.cluster)) // it may fail
		}
	})
	most, calls := oneOf(p.rand, 0, eventPace, eventPace), oneOf[int64](p.rand, 1, 2, 2, 3)
	for end := time.Now().Add(most); p.arrivals.Load() < arrivals+calls && time.Now().Before(end); {
		time.Sleep(w.shape.DiskDelay)
	}
}

// splitMirrored splits or moves a partition of a mirrored bucket in the cluster.
func (w *world) splitMirrored(c choice) {
	w.clients.Go(func() {
		ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
		defer cancel()
		name := oneOf(c.Rand, plainBucket, versionedBucket)
		b, err := w.s3.HeadBucket(ctx, name)
		if err != nil {
			return
		}
		_, _ = w.beginRelocation(ctx, c, name, c.IntN(int(b.Shards))) // an earlier one may be unfinished
		err = w.s3.Relocate(ctx, b.ID)
		w.change(func() { w.count("split of a mirrored bucket", err) })
	})
}

// role returns a site's status if it has that role, and otherwise nil.
func (w *world) role(s *site, role string) *replication.SiteStatus {
	ctx, cancel := w.requestContext()
	defer cancel()
	if status, err := s.service.Status(ctx); w.watch(err) == nil && status.Role == role {
		return status
	}
	return nil
}

// inRole returns the first site that has a role, or nil.
func (w *world) inRole(role string) (*site, *replication.SiteStatus) {
	for _, s := range w.sites.both() {
		if status := w.role(s, role); status != nil {
			return s, status
		}
	}
	return nil, nil
}

// promote runs `ashlar site promote`.
func (w *world) promote(s *site) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	err := s.service.DecideDeletions(ctx, replication.DeletionsApply)
	if err == nil {
		var waiting string
		if waiting, err = s.service.Promote(ctx, false); err == nil && waiting != "" {
			err = errors.New(waiting)
		}
	}
	w.note("ashlar site promote at the %s: %v", s.name, cmp.Or[any](err, "done"))
	w.change(func() { w.count("promotion of the "+s.name, err) })
	return err
}

func (w *world) switchOver() error {
	s, _ := w.inRole(replication.RoleStandby)
	if s == nil {
		return errors.New("there is no standby")
	}
	return w.promote(s)
}

// repairFrom runs `ashlar site verify --repair`. That replaces whatever the other site cannot read just then.
func (w *world) repairFrom(s *site) error {
	p := w.sites
	w.change(func() { p.changes, p.writing = p.changes+1, p.writing+1; w.unprotect("") })
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	err := s.service.Repair(ctx, func(line replication.SiteLine) error {
		if d := line.Difference; d != nil && d.Type == replication.Repaired {
			w.note("the %s has sent %s again", s.name, d.Subject)
			w.change(func() { w.count("repair of a version at the "+p.other(s).name, nil) })
		}
		return nil
	})
	w.change(func() { p.changes, p.writing = p.changes+1, p.writing-1; w.count("verification of the sites", err) })
	return err
}

// restorePrimary does what the status asks for after a primary has gone back in time.
func (w *world) restorePrimary() {
	p := w.sites
	status := w.role(p.memory, replication.RoleStandby)
	if status == nil || !strings.Contains(status.Problem, "neither site") {
		return
	}
	if w.promote(p.memory) != nil {
		_ = w.promote(p.cluster) // it is repeated
	}
}

// caughtUp says why the standby lacks changes from before a time.
func (w *world) caughtUp(since time.Time) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	a, errA := w.sites.memory.service.Status(ctx)
	b, errB := w.sites.cluster.service.Status(ctx)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	if a.Role == b.Role || !a.CompleteUpTo.After(since) || !b.CompleteUpTo.After(since) || a.Activity+b.Activity != "" {
		return fmt.Errorf("the site in memory says %+v, and the cluster %+v", *a, *b)
	}
	return nil
}

// awaitSites runs the services and the operator until a condition holds.
func (w *world) awaitSites(holds func() error) {
	for began := time.Now(); !w.over(); {
		w.wakeSites()
		w.restorePrimary()
		if s, status := w.inRole(replication.RolePrimary); s != nil && strings.Contains(status.Problem, "--repair") {
			w.declareDestroyedLost()
			_ = w.repairFrom(s) // the next round tries again
		}
		err := w.watch(holds())
		if err == nil {
			return
		}
		if time.Since(began) > catchUpMax {
			w.fail(Mirrored, "%v after the cluster was healthy, %v", catchUpMax, err)
		}
		w.enlarge()
		w.hurry(eventPace)
		w.pass(2 * step)
	}
}

// finishSites requires that the sites come to agree, also after a switch-over. It protects what the
// cluster then has, so that all other pieces of the mirrored buckets count as garbage.
func (w *world) finishSites() {
	p := w.sites
	if p == nil || w.over() {
		return
	}
	w.awaitSites(w.finishSplits)
	for round := range 2 {
		began := time.Now()
		w.awaitSites(func() error { return w.caughtUp(began) })
		w.checkStandby()
		if round == 0 && !w.over() {
			standby, _ := w.inRole(replication.RoleStandby)
			w.awaitSites(func() error { return w.promote(cmp.Or(standby, p.memory)) })
			w.changeMirrored(p.rand, 2)
		}
	}
	w.awaitSites(w.compareSites)
	w.pass(sitesAwake)
	w.dropStaged()
}

func (w *world) finishSplits() error {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	buckets, err := w.mirroredBuckets(ctx, w.sites.cluster)
	for _, b := range buckets {
		err = errors.Join(err, w.s3.Relocate(ctx, b.ID))
	}
	return err
}

// dropStaged aborts the clients' uploads, and lets the week pass after which the cluster drops its own.
func (w *world) dropStaged() {
	staged := false
	w.insist(Mirrored, "aborting the uploads", func() error {
		return w.eachMirroredUpload(func(ctx context.Context, name string, up store.Upload) error {
			if up.Key != uploadKey {
				staged = true
				return nil
			}
			return w.s3.AbortUpload(ctx, name, up.Key, up.ID)
		})
	})
	if !staged || w.over() {
		return
	}
	w.note("content that was staged waits for a week")
	for range stagedNaps {
		w.nap(napMax)
		w.pass(afterNap)
	}
	w.awaitSites(func() error {
		return w.eachMirroredUpload(func(_ context.Context, name string, up store.Upload) error {
			return fmt.Errorf("%s/%s still has staged content", name, up.Key)
		})
	})
	w.change(func() { w.count("expiry of staged content", nil) })
}

func (w *world) eachMirroredUpload(do func(context.Context, string, store.Upload) error) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	buckets, err := w.mirroredBuckets(ctx, w.sites.cluster)
	for _, b := range buckets {
		uploads, _, _, failed := w.s3.ListUploads(ctx, b.Name, "", "", "", "", store.ListMax)
		err = errors.Join(err, failed)
		for _, up := range uploads {
			err = errors.Join(err, do(ctx, b.Name, up))
		}
	}
	return err
}

// declareDestroyedLost follows the advice of a standby, which rejects repairs while a host may return.
func (w *world) declareDestroyedLost() {
	for _, known := range w.operator.Map().Hosts {
		if w.hostNamed(known.Name).destroyed && !known.Lost && w.role(w.sites.cluster, replication.RoleStandby) != nil {
			_, err := w.operator.DeclareLost(w.ctx, []string{known.Name}, true) // the next round tries again
			w.note("ashlar host declare-lost %s: %v", known.Name, cmp.Or[any](err, "done"))
		}
	}
}
