package simulation

import (
	"context"
	"errors"
	"fmt"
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

// Rewrites and transitions. A second gateway does them, from the first such event on. The model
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
}

// rewriteCode changes a code, and soon applies the plan that rewrites what is stored.
func (w *world) rewriteCode(c choice) string {
	targets := w.changeCode(c)
	if targets != "" {
		w.runRewrites(c)
		w.after(c.For%(5*time.Second), func() { w.note("a rewrite starts: %t", w.applyRewrite() == nil) })
	}
	return targets
}

// transition gives the bucket a rule that moves versions to otherClass, and back when they are covered.
func (w *world) transition(c choice) string {
	if _, defined := w.operator.Map().Class(otherClass); !defined && w.addClass(c) == "" {
		return ""
	}
	w.runRewrites(c)
	w.rewrites.transitions = true
	days := c.IntN(2)
	return fmt.Sprintf("after %d days: %t", days, w.setTransitions(days) == nil)
}

func (w *world) setTransitions(days int) error {
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	return w.s3.SetLifecycle(ctx, bucket, &lifecycle.Config{Rules: []lifecycle.Rule{{
		Enabled: true, Greater: new(uint64),
		Transitions: []lifecycle.Transition{{Class: otherClass, Days: days}, {Class: topology.Standard, Noncurrent: true}},
	}}})
}

func (w *world) operatorsJob() *rewrite.Cluster {
	return &rewrite.Cluster{Store: w.s3, Meta: w.rows, Maps: w.operator.Map}
}

func (w *world) applyRewrite() error {
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	return w.operatorsJob().Apply(ctx, rewrite.PlanID(w.operator.Map()))
}

// runRewrites starts the gateway if it does not run, and often lets it crash in the middle of its work.
func (w *world) runRewrites(c choice) {
	if w.rewrites == nil {
		w.rewrites = &rewrites{place: w.follow(&process{at: &w.gateway}, health.Service{})}
		w.startRewriter()
	}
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
	place := w.rewrites.place
	g := &rewriter{Store: w.rows, Stripes: client.NewStripes(place.Map, w.registry.Stripes, ""), w: w}
	s := store.New(g, g, place.Map, store.Options{Log: w.log, Day: lifecycleDay})
	w.rewrites.crash = func() { g.crashed.Store(true); cancel() }
	w.wg.Go(func() {
		defer s.Close()
		(&rewrite.Cluster{Store: s, Meta: g, Maps: place.Map, Status: place.Status, Log: w.log}).Run(ctx, lifecycleEvery)
	})
	w.wg.Go(func() {
		for ; ctx.Err() == nil; sleep(ctx, ashlar.PollPause(ctx, lifecycleEvery)) {
			_ = s.Expire(ctx, 3*lifecycleEvery) // what fails is due again
		}
	})
}

// rewriter is how that gateway reaches the cluster. After a crash it cleans nothing up.
type rewriter struct {
	meta.Store
	wire.Stripes
	w       *world
	crashed atomic.Bool
}

func (g *rewriter) DeleteStripes(ctx context.Context, id ashlar.BucketID, key string, extents []ashlar.Extent) error {
	if g.crashed.Load() {
		return errCrashed
	}
	return g.Stripes.DeleteStripes(ctx, id, key, extents)
}

// Commit tells the model of a switch. It waits for the responses to requests for that key, so that
// the model knows the version; the transaction may well be stale by then.
func (g *rewriter) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	w := g.w
	old, copies := switched(txn)
	if g.crashed.Load() {
		return errCrashed
	}
	if len(old.Extents) == 0 || len(copies) == 0 {
		return g.Store.Commit(ctx, shard, txn)
	}
	held := w.acquireKey(ctx, old.Key)
	if ctx.Err() != nil && held == nil {
		return ashlar.E("simulation", old.Key, ashlar.Busy, ctx.Err())
	}
	err := g.Store.Commit(ctx, shard, txn)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range held {
		o.busy = false
	}
	w.count("switch of a rewrite", err)
	first := w.model.stripes[old.Extents[0].Stripe(old.Bucket, old.Key, 0).ID]
	switch {
	case first == nil, errors.As(err, new(*meta.ConditionError)):
	case err != nil: // either may be its stripes now
		w.model.doubt(first.of, first.of.contents[0])
	default:
		o, contents := first.of, first.of.contents
		w.model.doubt(o, nil)
		o.contents = contents
		w.model.protect(o, store.Object{Bucket: old.Bucket, Extents: copies})
		w.checkComplete(o)
	}
	return err
}

// switched returns what a transaction puts into the trash, and the extents of the version that it writes.
func switched(txn *meta.Txn) (old trash.Entry, copies []ashlar.Extent) {
	for _, put := range txn.Puts {
		var m row.Object
		switch put.Key[0] {
		case trash.Kind:
			old, _ = trash.Decode(meta.Row{Key: put.Key, Value: put.Value})
		case row.KindObject:
			if row.Decode(put.Key, put.Value, &m) == nil {
				copies, _ = m.Extents.List()
			}
		}
	}
	return old, copies
}

// acquireKey waits until no request for a key is in flight, and returns its objects as busy.
func (w *world) acquireKey(ctx context.Context, key string) (held []*object) {
	for ; ctx.Err() == nil; sleep(ctx, 100*time.Millisecond) {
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

// checkComplete requires that every piece of a copy was stored before the row was switched.
func (w *world) checkComplete(o *object) {
	for _, s := range o.stripes {
		for i := range s.Code.Pieces() {
			key := segment.Key{Stripe: s.ID, Piece: uint8(i)}
			if !slices.ContainsFunc(w.disks, func(d *disk) bool { return d.heldLately(key, copyMax) }) {
				w.failLocked(SafeDelete, "%v is switched to a copy that lacks piece %v", o, key)
			}
		}
	}
}

// finishRewrites requires that the job ends, and that every version is then where it belongs.
func (w *world) finishRewrites() {
	if w.rewrites == nil {
		return
	}
	if w.rewrites.transitions {
		w.insist(Recovery, "setting the lifecycle", func() error { return w.setTransitions(0) })
	}
	for began, wait := time.Now(), step; !w.failed(); wait = min(2*wait, time.Minute) {
		err := w.rewritten()
		if err == nil {
			break
		}
		if time.Since(began) > recoveryMax {
			w.fail(Recovery, "%v after the last fault, %v", recoveryMax, err)
		}
		if wait == time.Minute {
			w.enlarge()
		}
		w.operate()
		w.pass(wait)
	}
	w.rewrites.crash()
	w.pass(requestTimeout)
	w.resolveDoubts()
}

// rewritten applies the plan if there is one, and says what is left to do.
func (w *world) rewritten() error {
	ctx, cancel := context.WithTimeout(w.ctx, requestTimeout)
	defer cancel()
	switch p, err := w.operatorsJob().Plan(ctx); {
	case err != nil:
		return err
	case p.ID != "":
		return errors.Join(fmt.Errorf("there is a plan: %+v", p.Classes), w.applyRewrite())
	case p.Running != nil:
		return fmt.Errorf("the rewrite is %+v", *p.Running)
	}
	page, err := w.s3.ListVersions(ctx, store.VersionsRequest{Bucket: bucket, Max: store.ListMax})
	for _, v := range page.Objects {
		o, err := w.s3.HeadObject(w.ctx, bucket, v.Key, v.Version)
		if err != nil {
			return err
		}
		class, _ := w.operator.Map().Class(o.StorageClass)
		if w.rewrites.transitions && v.Latest != (class.Name == otherClass) || !class.Holds(o.Extents[0]) {
			return fmt.Errorf("%s (current: %t) has class %s and extent %+v", v.Key, v.Latest, class.Name, o.Extents[0])
		}
	}
	return err
}
