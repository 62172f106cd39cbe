package simulation

// A lease only saves work: a gateway can stall just before a commit, for longer than its lease. So a
// job is paused there until a rival has done the same step and clients have changed what it is about.
// The late step is then sent, and all properties must still hold.

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// The jobs that have rivals.
const (
	splitJob     = "split job"
	meterJob     = "quota measurement"
	auditJob     = "audit job"
	lifecycleJob = "lifecycle job"
	rewriteJob   = "rewrite job"
)

const (
	// holdsMax steps of each job are held in a run, and the rival has overtakeMax for each.
	holdsMax    = 3
	overtakeMax = 10 * time.Second
	// meddledMax is how many of a step's keys the clients change.
	meddledMax = 3
)

// lateStep names the hard path on which a shard rejects a step that a rival has done.
func lateStep(job string) string { return "rejected late step of the " + job }

// A stepper decides when a commit is sent. A context carries it to the gateway's connection.
type stepper func(ctx context.Context, txn *meta.Txn, send func(context.Context) error) error

type stepperKey struct{}

func stepperOf(ctx context.Context) stepper {
	if s, ok := ctx.Value(stepperKey{}).(stepper); ok {
		return s
	}
	return func(ctx context.Context, _ *meta.Txn, send func(context.Context) error) error { return send(ctx) }
}

// observed returns a context whose successful commits are shown to a function.
func observed(ctx context.Context, committed func(*meta.Txn)) context.Context {
	next := stepperOf(ctx)
	return context.WithValue(ctx, stepperKey{}, stepper(func(ctx context.Context, txn *meta.Txn, send func(context.Context) error) error {
		err := next(ctx, txn, send)
		if err == nil {
			committed(txn)
		}
		return err
	}))
}

// rivalry is one process of a job, and its rival.
type rivalry struct {
	w   *world
	job string
	// rival does what it can of the job in another process. meddle, if set, gives the job more to do.
	rival  func(context.Context)
	meddle func()
	// yields: the rival stops after the step, and leaves the rest of the work to this process.
	yields bool
	paused bool // world.mu guards it
}

// contested returns the context for a job whose steps a rival may overtake.
func (w *world) contested(ctx context.Context, job string, rival func(context.Context), meddle func()) context.Context {
	if !w.shape.Rivals {
		return ctx
	}
	c := &rivalry{w: w, job: job, rival: rival, meddle: meddle, yields: w.fork().IntN(2) == 0}
	return context.WithValue(ctx, stepperKey{}, stepper(c.step))
}

// step sends a commit, or holds it. All others of the process wait meanwhile, so its lease runs out.
func (c *rivalry) step(ctx context.Context, txn *meta.Txn, send func(context.Context) error) error {
	w := c.w
	w.mu.Lock()
	w.await(w.ctx, time.Hour, func() bool { return !c.paused })
	hold := !c.paused && w.holds[c.job] < holdsMax && worthHolding(w.rand, txn)
	if hold {
		c.paused = true
		w.holds[c.job]++
	}
	w.mu.Unlock()
	if !hold {
		return send(ctx)
	}
	defer w.change(func() { c.paused = false })
	overtaken := c.overtake(txn)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), eventPace) // it had checked its deadline before it stalled
	defer cancel()
	err := send(ctx)
	if overtaken && errors.As(err, new(*meta.ConditionError)) {
		w.reached(lateStep(c.job))
	}
	return err
}

// worthHolding prefers the steps that change several rows. It does not look at conditions: those may be wrong.
func worthHolding(r *rand.Rand, txn *meta.Txn) bool {
	switch keys := writtenKeys(txn); {
	case !slices.ContainsFunc(keys, func(key []byte) bool { return key[0] != row.KindLease }):
		return false
	case len(txn.Adds) > 0 || len(userKeys(txn)) > 0:
		return r.IntN(2) == 0
	case len(keys) > 1:
		return r.IntN(4) == 0
	}
	return r.IntN(16) == 0
}

// overtake runs the rival until it has written one of the step's rows, and reports whether it has.
// Unless it yields, it runs once more after the clients.
func (c *rivalry) overtake(held *meta.Txn) bool {
	w, keys := c.w, writtenKeys(held)
	isHeld := func(key []byte) bool {
		return key[0] != row.KindLease && slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
	}
	var overtaken atomic.Bool
	paced := ashlar.WithPacer(w.ctx, w.gatewayPacer)
	ctx, cancel := context.WithTimeout(paced, overtakeMax)
	defer cancel()
	ctx = observed(ctx, func(txn *meta.Txn) {
		if slices.ContainsFunc(writtenKeys(txn), isHeld) {
			overtaken.Store(true)
			if c.yields {
				cancel()
			}
		}
	})
	c.rival(ctx)
	for !overtaken.Load() && ashlar.Sleep(ctx, step) == nil {
		c.rival(ctx)
	}
	if !overtaken.Load() {
		return false
	}
	w.note("a rival has overtaken a step of the %s", c.job)
	w.inBackground(func() {
		w.alterKeysOf(held)
		if c.meddle != nil {
			c.meddle()
		}
		if !c.yields {
			ctx, cancel := context.WithTimeout(paced, eventPace)
			defer cancel()
			c.rival(ctx)
		}
	})
	return true
}

// alterKeysOf has clients change a few of the objects that a transaction writes.
func (w *world) alterKeysOf(txn *meta.Txn) {
	r, keys := w.fork(), userKeys(txn)
	for _, key := range keys[:min(len(keys), meddledMax)] {
		w.alterKey(r, key)
	}
}

// writtenKeys returns those of the rows that a transaction puts or deletes.
func writtenKeys(txn *meta.Txn) [][]byte {
	keys := slices.Clone(txn.Deletes)
	for _, put := range txn.Puts {
		keys = append(keys, put.Key)
	}
	return keys
}

// userKeys returns those of the objects whose versions a transaction puts or deletes.
func userKeys(txn *meta.Txn) (keys []string) {
	for _, written := range writtenKeys(txn) {
		if key, _, ok := row.UserKey(written); ok && written[0] == row.KindObject && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// alterKey has a client change a version of a key, if one has no request in flight.
func (w *world) alterKey(r *rand.Rand, key string) {
	w.mu.Lock()
	all := slices.DeleteFunc(slices.Clone(w.model.objects), func(o *object) bool { return o.key != key || o.busy || !o.live() })
	if len(all) == 0 {
		w.mu.Unlock()
		return
	}
	o := oneOf(r, all...)
	o.busy = true
	w.mu.Unlock()
	defer w.release(o)
	w.alter(oneOf(r, w.gateways...), r, o)
}

// asRival runs work in a new process that shares the connections of the last gateway. It can only change rows.
func (w *world) asRival(work func(*store.Store, *gateway)) {
	w.mu.Lock()
	g := w.gateways[len(w.gateways)-1]
	w.mu.Unlock()
	s := w.newStore(aimed{g.rows}, nil, g.place, nil)
	defer s.Close()
	work(s, g)
}
