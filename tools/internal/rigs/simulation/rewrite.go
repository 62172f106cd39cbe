package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/rewrite"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/segment"
)

// Rewrites, transitions and expiry. Another gateway does them, from the first such event on. The model
// follows each switch of a row, so that every property holds for the new stripes.

const (
	// lifecycleDay is the length of a day in lifecycle rules.
	lifecycleDay = 20 * time.Second
	// lifecycleEvery is how often the gateway looks for what is due.
	lifecycleEvery = 2 * time.Second
	// copyMax is the longest time from the first piece of a copy to the switch.
	copyMax = 3 * time.Minute
)

var errCrashed = ashlar.E("simulation", "", ashlar.Denied, errors.New("the gateway has crashed"))

// rewrites is the state of that gateway.
type rewrites struct {
	place *placement.Client
	crash func()
	// transitions: the bucket may have the rule, which moves current versions to otherClass.
	transitions bool
	// expiry, unless it is nil, is a rule that the bucket may have.
	expiry *expiryRule

	// world.mu guards the rest: how often clients may still get in its way, and their choices.
	interferences int
	rand          *rand.Rand
}

// rewriteCode changes a code, and soon applies the plan that rewrites what is stored.
func (w *world) rewriteCode(c choice) string {
	targets := w.changeCode(c)
	if targets != "" {
		w.rewriteSoon(c)
	}
	return targets
}

func (w *world) rewriteSoon(c choice) {
	w.runRewrites(c)
	w.after(c.For%(5*time.Second), func() { w.note("a rewrite starts: %t", w.applyRewrite() == nil) })
}

// transition gives the bucket a rule that moves versions to otherClass, and back when they are covered.
func (w *world) transition(c choice) string {
	if _, defined := w.operator.Map().Class(otherClass); !defined && w.addClass(c) == "" {
		return ""
	}
	w.runRewrites(c)
	w.rewrites.transitions = true
	days := c.IntN(2)
	return fmt.Sprintf("after %d days: %t", days, w.setLifecycle(days) == nil)
}

// setLifecycle sets the rules that events have asked for. Transitions are due after so many days.
func (w *world) setLifecycle(days int) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	var rules []lifecycle.Rule
	if w.rewrites.transitions {
		rules = append(rules, lifecycle.Rule{
			ID: "transition", Enabled: true, Greater: new(uint64),
			Transitions: []lifecycle.Transition{{Class: otherClass, Days: days}, {Class: topology.Standard, Noncurrent: true}},
		})
	}
	if r := w.rewrites.expiry; r != nil {
		rules = append(rules, lifecycle.Rule{
			ID: "expiry", Enabled: true, Prefix: expiringPrefix,
			Days: r.days, LoneMarkers: r.loneMarkers, NoncurrentDays: r.noncurrentDays, NoncurrentKeep: r.keep,
		})
	}
	return w.s3.SetLifecycle(ctx, bucket, &lifecycle.Config{Rules: rules})
}

func (w *world) operatorsJob() *rewrite.Cluster {
	return &rewrite.Cluster{Store: w.s3, Meta: w.rows, Maps: w.operator.Map}
}

func (w *world) applyRewrite() error {
	ctx, cancel := w.requestContext()
	defer cancel()
	id, err := w.operatorsJob().CurrentID(ctx)
	if err != nil {
		return err
	}
	return w.operatorsJob().Apply(ctx, id)
}

// runRewrites starts the gateway if it does not run, and often lets it crash in the middle of its work.
func (w *world) runRewrites(c choice) {
	if w.rewrites == nil {
		w.rewrites = &rewrites{place: w.follow(&process{at: &w.gateway}, health.Service{}), rand: rand.New(rand.NewPCG(c.Uint64(), 0))}
		w.startRewriter()
	}
	w.change(func() { w.rewrites.interferences = 4 })
	if c.IntN(2) == 0 {
		w.after(c.For%(5*time.Second)+time.Duration(c.Int64N(int64(4*time.Second))), func() {
			w.note("the gateway that rewrites crashes and starts again")
			w.rewrites.crash()
			w.startRewriter()
		})
	}
}

func (w *world) startRewriter() {
	ctx, cancel := context.WithCancel(ashlar.WithPacer(w.ctx, w.gatewayPacer))
	place, crashed := w.rewrites.place, new(atomic.Bool)
	w.rewrites.crash = func() { crashed.Store(true); cancel() }
	var keys store.Keys // only a conversion needs them
	if ring := w.gateways[0].ring; ring != nil && w.shape.Compression.Switched {
		keys = ring
	}
	open := func(expires bool) (*rewriter, *store.Store) {
		stripes := client.NewStripes(place.Map, w.registry.Stripes, "").WriteWith(w.gateways[0].writer)
		g := &rewriter{Store: w.rows, Stripes: stripes, w: w, crashed: crashed, expires: expires, results: map[ashlar.RequestID]expiryResult{}}
		return g, w.newStore(g, g, place, keys)
	}
	rewriteAll := func(ctx context.Context) {
		g, s := open(false)
		defer s.Close()
		(&rewrite.Cluster{Store: s, Meta: g, Maps: place.Map, Status: place.Status, Log: w.log}).Run(ctx, lifecycleEvery)
	}
	w.wg.Go(func() {
		rewriteAll(w.contested(ctx, rewriteJob, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, eventPace)
			defer cancel()
			rewriteAll(ctx)
		}, nil))
	})
	w.wg.Go(func() {
		_, s := open(true)
		defer s.Close()
		_, rival := open(true)
		defer rival.Close()
		expire := func(ctx context.Context, s *store.Store) { _ = w.watch(s.Expire(ctx, 3*lifecycleEvery)) } // what fails is due again
		ctx := w.contested(ctx, lifecycleJob, func(ctx context.Context) { expire(ctx, rival) }, nil)
		for ; ctx.Err() == nil; _ = ashlar.Sleep(ctx, ashlar.PollPause(ctx, lifecycleEvery)) {
			expire(ctx, s)
		}
	})
}

// rewriter is how that gateway reaches the cluster. After a crash it cleans nothing up.
type rewriter struct {
	meta.Store
	wire.Stripes
	w       *world
	crashed *atomic.Bool
	expires bool // it deletes versions and makes no copies
	// results are from the first attempt of each expiry: a later one may find it applied. world.mu guards them.
	results map[ashlar.RequestID]expiryResult
}

func (g *rewriter) DeleteStripes(ctx context.Context, id ashlar.BucketID, key string, extents []ashlar.Extent) error {
	if g.crashed.Load() {
		return errCrashed
	}
	return g.Stripes.DeleteStripes(ctx, id, key, extents)
}

// WriteStripes stores a copy. A client may change the original before the gateway looks at it again.
func (g *rewriter) WriteStripes(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, error) {
	x, err := g.Stripes.WriteStripes(ctx, req, body)
	if err == nil {
		g.w.interfere(req.Key)
	}
	return x, err
}

// interfere sometimes lets a client change a key that the gateway is working on.
func (w *world) interfere(key string) {
	w.mu.Lock()
	r := rand.New(rand.NewPCG(w.rewrites.rand.Uint64(), 0))
	wanted := w.rewrites.interferences > 0 && r.IntN(3) == 0
	if wanted {
		w.rewrites.interferences--
	}
	w.mu.Unlock()
	if wanted {
		w.inBackground(func() { w.alterKey(r, key) })
	}
}

func (g *rewriter) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return stepperOf(ctx)(ctx, txn, func(ctx context.Context) error { return g.commit(ctx, shard, txn) })
}

// commit tells the model of a switch or an expiry. It waits for the responses to requests for that
// key, so that the model knows the version; the transaction may well be stale by then.
func (g *rewriter) commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	w, key := g.w, ""
	dropped, copies := g.decode(txn)
	switch {
	case g.crashed.Load():
		return errCrashed
	case len(dropped) > 0:
		key = dropped[0].Key
	case g.expires:
		key = expiringKey(txn)
	}
	if key == "" {
		return g.Store.Commit(ctx, shard, txn)
	}
	w.interfere(key)
	held := w.acquireKey(ctx, key)
	if ctx.Err() != nil && held == nil {
		return ashlar.E("simulation", key, ashlar.Busy, ctx.Err())
	}
	defer w.change(func() {
		for _, o := range held {
			o.busy = false
		}
	})
	result, err := g.resultOf(txn, key)
	if err != nil {
		return ashlar.E("simulation", key, ashlar.Busy, err)
	}
	w.mu.Lock()
	sent, recoveries := time.Now(), w.model.recoveries
	w.mu.Unlock()
	err = g.Store.Commit(ctx, shard, txn)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(copies) == 0 {
		w.count("expiry", err)
	} else {
		w.count("switch of a rewrite", err)
	}
	switch {
	case errors.As(err, new(*meta.ConditionError)) && w.model.undisturbed(recoveries):
	case len(copies) == 0:
		w.expired(held, dropped, result, sent, recoveries, err)
	default:
		w.switched(dropped[0], copies, recoveries, err)
		if err == nil {
			w.countConversion(dropped[0].Extents[0], copies[0])
		}
	}
	return err
}

// resultOf evaluates an expiry. None is sent that the checker could not evaluate.
func (g *rewriter) resultOf(txn *meta.Txn, key string) (expiryResult, error) {
	g.w.mu.Lock()
	result, known := g.results[txn.ID]
	g.w.mu.Unlock()
	if known || !g.expires {
		return result, nil
	}
	result, err := g.w.evaluateExpiry(txn, key)
	if err == nil {
		g.w.change(func() { g.results[txn.ID] = result })
	}
	return result, err
}

// owner returns the live object that a trash entry is about, or nil.
func (m *model) owner(e trash.Entry) *object {
	if s := m.stripes[e.Extents[0].Stripe(e.Bucket, e.Key, 0).ID]; s != nil {
		return s.of
	}
	return nil
}

// switched gives a version the stripes of its copy. After an error it may have either.
func (w *world) switched(old trash.Entry, copies []ashlar.Extent, recoveries int, err error) {
	o := w.model.owner(old)
	if o == nil {
		return
	}
	w.model.allow(o, o.contents[0])
	if err == nil && w.model.settle(o, recoveries, o.contents[0]) {
		w.model.protect(o, store.Object{Bucket: old.Bucket, Extents: copies, Modified: o.modified})
		for _, s := range o.stripes { // every piece must have been stored before the switch
			n := w.countPieces(s.Stripe, func(d *disk, key segment.Key) bool { return d.heldLately(key, copyMax) })
			if n < s.Code.Pieces() {
				w.failLocked(SafeDelete, "%v is switched to a copy that lacks pieces of stripe %v: it has %d", o, s.ID, n)
			}
		}
	}
}

// decode returns what a transaction puts into the trash, and the extents of a version that it
// switches to a copy. Putting an unused copy into the trash is neither.
func (g *rewriter) decode(txn *meta.Txn) (dropped []trash.Entry, copies []ashlar.Extent) {
	for _, put := range txn.Puts {
		var m row.Object
		switch {
		case put.Key[0] == trash.Kind && len(txn.Conds) > 0:
			if e, err := trash.Decode(meta.Row{Key: put.Key, Value: put.Value}); err == nil {
				dropped = append(dropped, e)
			}
		case put.Key[0] == row.KindObject && row.Decode(put.Key, put.Value, &m) == nil:
			if extents, _ := m.Extents.List(); len(extents) > 0 && !g.expires {
				copies = extents
			}
		}
	}
	return dropped, copies
}

// acquireKey waits until no request for a key is in flight, and returns its objects as busy.
func (w *world) acquireKey(ctx context.Context, key string) (held []*object) {
	for ; ctx.Err() == nil; _ = ashlar.Sleep(ctx, 100*time.Millisecond) {
		w.mu.Lock()
		all := slices.DeleteFunc(slices.Clone(w.model.objects), func(o *object) bool { return o.key != key })
		free := !slices.ContainsFunc(all, func(o *object) bool { return o.busy })
		for _, o := range all {
			o.busy = o.busy || free
		}
		w.mu.Unlock()
		if free {
			return all
		}
	}
	return nil
}

// finishRewrites requires that the job ends, and that every version is then where it belongs.
func (w *world) finishRewrites() {
	if w.rewrites == nil {
		w.checkSavedBytes()
		return
	}
	if _, defined := w.operator.Map().Class(otherClass); !defined { // a restore has undone its creation
		w.rewrites.transitions = false
	}
	if w.rewrites.transitions || w.rewrites.expiry != nil {
		w.insist(Recovery, "setting the lifecycle", func() error { return w.setLifecycle(0) })
	}
	w.finishCompression()
	if w.rewrites.expiry != nil && w.shape.Versioned { // the operator has deleted the earlier markers
		w.writeExpiring(w.fork())
	}
	for began, n := time.Now(), 0; !w.failed(); n++ {
		wait := ashlar.Backoff{Min: step, Max: time.Minute}.Pause(n)
		err := w.rewritten()
		if err == nil {
			break
		}
		if time.Since(began) > recoveryMax {
			w.fail(Recovery, "%v after the last fault, %v", recoveryMax, err)
		}
		if wait == time.Minute {
			w.enlarge()
			w.restartRewriterIfAhead()
		}
		w.operate()
		w.pass(wait)
	}
	w.rewrites.crash()
	w.pass(requestTimeout)
	w.resolveDoubts()
}

// restartRewriterIfAhead follows docs/tasks/snapshots.md if that gateway has the map of a history that all servers
// have forgotten.
func (w *world) restartRewriterIfAhead() {
	own, quorum := w.rewrites.place.Map(), w.operator.Map()
	if own.Epoch <= quorum.Epoch && len(own.Shards) <= len(quorum.Shards) {
		return
	}
	w.note("the gateway that rewrites has a forgotten map, and is restarted")
	w.rewrites.crash()
	w.rewrites.place = w.follow(&process{at: &w.gateway}, health.Service{})
	w.startRewriter()
}

// rewritten applies the plan if there is one, and says what is left to do.
func (w *world) rewritten() error {
	ctx, cancel := w.requestContext()
	defer cancel()
	switch p, err := w.operatorsJob().Plan(ctx); {
	case err != nil:
		return err
	case p.ID != "":
		return errors.Join(fmt.Errorf("there is a plan: %+v", p), w.applyRewrite())
	case p.Running != nil:
		return fmt.Errorf("the rewrite is %+v", *p.Running)
	}
	versions, err := w.checkVersions(func(o store.Object, current bool) error {
		class, _ := w.operator.Map().Class(o.StorageClass)
		if w.rewrites.transitions && current != (class.Name == otherClass) || !storedAs(class, o) {
			return fmt.Errorf("%s (current: %t) has class %s and extent %+v", o.Key, current, class.Name, o.Extents[0])
		}
		return w.unconverted(o)
	})
	if err != nil {
		return err
	}
	return w.unexpired(versions)
}

// checkVersions calls check for each version with content, and compares what they save with the bucket's counter.
// It returns the listing. The requests share no deadline: many versions on slow disks would outlast it.
func (w *world) checkVersions(check func(o store.Object, current bool) error) ([]store.Object, error) {
	ctx, cancel := w.requestContext()
	defer cancel()
	page, err := w.s3.ListVersions(ctx, store.VersionsRequest{Bucket: bucket, Max: store.ListMax})
	if err != nil {
		return nil, err
	}
	var saved int64
	for _, v := range page.Objects {
		if v.DeleteMarker {
			continue
		}
		o, err := w.s3.HeadObject(w.ctx, bucket, v.Key, v.Version)
		if err == nil {
			err = check(o, v.Latest)
		}
		if err != nil {
			return nil, err
		}
		saved += savedBytes(o)
	}
	return page.Objects, w.miscounted(saved)
}
