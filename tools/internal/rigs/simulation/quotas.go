package simulation

// Quotas, as docs/tasks/quotas.md and the help of `ashlar bucket quota` and `ashlar account` describe them:
//   - All versions count, and delete markers count as objects. Deletes always work.
//   - A bucket's quota is exact, from the moment at which setting it has returned.
//   - An account can exceed its quota by what other gateways accept in seconds.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	accounts "ashlar/s3gw/account"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/s3gw/usagetest"
)

// WithinQuota is the property of quotas, and of the sizes that they rely on.
const WithinQuota Property = "(o) sizes and quotas are exact"

const (
	// meteredFor is how long the gateways' meters run after an event. Their polls have no slower pace.
	meteredFor = 12 * time.Second
	// A probe leaves space for probeFits objects of probeBytes, and sends twice as many.
	probeFits, probeBytes = 2, 100
)

// quotas is the state of those of the clients' bucket and its owner. world.mu guards it.
type quotas struct {
	accountBytes int64
	// inForce is nil unless the bucket certainly has a quota.
	inForce *bucketQuota
	// limited: an event has set quotas, and not yet lifted them. metering counts the meters that run.
	limited  bool
	metering int
}

type bucketQuota struct {
	store.Quota
	recoveries int
	admitted   holdings
}

// holdings are versions, each with the number of its changes when it was seen to exist.
type holdings map[*object]int

func (m *model) holdings() holdings {
	all := holdings{}
	for _, o := range m.objects {
		if o.live() {
			all[o] = o.changes
		}
	}
	return all
}

// size is that of those that no request may have removed since.
func (h holdings) size() (held store.Quota) {
	for o, changes := range h {
		if o.live() && o.changes == changes {
			held.Bytes += uint64(len(o.contents[0]))
			held.Objects++
		}
	}
	return held
}

func (w *world) newMeter(s *store.Store) *usagetest.Meter {
	return usagetest.New(usagetest.Config{
		Runner: s.Jobs(), SizeOf: s.SizesOf, ID: func(owner string) string { return owner },
		Describe: func(_ context.Context, owner string) (accounts.Info, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			if owner != account {
				return accounts.Info{ID: owner}, nil
			}
			return accounts.Info{ID: owner, MaxBytes: w.quotas.accountBytes}, nil
		},
	})
}

func measure(ctx context.Context, m *usagetest.Meter) error {
	m.Changed(account, bucket, 0, 0)
	return m.Measure(ctx, account)
}

// limit gives the bucket and its owner quotas, of which at least one is soon reached.
func (w *world) limit(c choice) string {
	w.mu.Lock()
	held, recoveries, possible := w.model.holdings().size(), w.model.recoveries, w.shape.Metered && !w.quotas.limited && w.quotas.metering == 0
	w.mu.Unlock()
	if !possible {
		return ""
	}
	tight, loose := held.Bytes+1+c.Uint64N(4*stripeBytes), 10*held.Bytes+ashlar.MiB
	q, accountBytes := oneOf(c.Rand, store.Quota{Bytes: tight}, store.Quota{Objects: held.Objects + 1 + c.Uint64N(4)}), loose
	if c.IntN(3) == 0 {
		q.Bytes, accountBytes = loose, tight
	}
	w.change(func() { w.quotas.limited, w.quotas.accountBytes = true, int64(accountBytes) })
	w.runMeters()
	err := w.setQuota(q)
	if err == nil {
		w.change(func() { w.quotas.inForce = &bucketQuota{q, recoveries, holdings{}} })
	}
	w.putSoon(c.Rand, 4)
	w.requests(c.Rand, 6, 2*eventPace)
	w.after(2*eventPace+c.For, func() { w.note("the quotas are lifted: %t", w.liftQuotas() == nil) })
	return fmt.Sprintf("%+v for the bucket: %t, and %d bytes for its owner", q, err == nil, accountBytes)
}

func (w *world) setQuota(q store.Quota) error {
	ctx, cancel := w.requestContext()
	defer cancel()
	return w.watch(w.s3.SetQuota(ctx, bucket, q))
}

func (w *world) liftQuotas() error {
	w.change(func() { w.quotas.limited, w.quotas.inForce, w.quotas.accountBytes = false, nil, 0 })
	return w.setQuota(store.Quota{})
}

func (w *world) runMeters() {
	rival := func(ctx context.Context) {
		w.asRival(func(s *store.Store, _ *gateway) { _ = w.watch(measure(ctx, w.newMeter(s))) }) // the holder's step decides
	}
	for _, g := range w.gateways {
		w.change(func() { w.quotas.metering++ })
		w.wg.Go(func() {
			defer w.change(func() { w.quotas.metering-- })
			ctx, cancel := context.WithTimeout(ashlar.WithPacer(g.process.ctx, w.gatewayPacer), meteredFor)
			defer cancel()
			w.inBackground(func() { g.meter.Run(w.contested(ctx, meterJob, rival, nil)) })
		})
	}
}

// quotaPath returns the hard path of a write that a quota has rejected, or "".
func quotaPath(err error) string {
	if e, ok := errors.AsType[*s3.Error](err); ok && e.Code == s3.QuotaExceeded {
		return pathAccountQuota
	}
	if errors.Is(err, store.ErrQuota) {
		return pathBucketQuota
	}
	return ""
}

// admission is called before a write that adds a version, and its result if that is acknowledged. Of
// the versions that existed before and those that the quota has admitted, one of the latter was
// committed last. So together they must fit. The caller of both holds mu.
func (w *world) admission() func(*object) {
	q := w.quotas.inForce
	if q == nil || w.sizesMayBeWrong() {
		return func(*object) {}
	}
	all := w.model.holdings()
	return func(o *object) {
		if w.quotas.inForce != q || !w.model.undisturbed(q.recoveries) {
			return
		}
		w.count(pathAdmitted, nil)
		q.admitted[o] = o.changes
		maps.Copy(all, q.admitted)
		if held := all.size(); q.Bytes > 0 && held.Bytes > q.Bytes || q.Objects > 0 && held.Objects > q.Objects {
			w.failLocked(WithinQuota, "%v is accepted, so the bucket holds at least %+v with a quota of %+v", o, held, q.Quota)
		}
	}
}

// checkSizes compares the counters of a quiet cluster with a listing, and returns what that has.
func (w *world) checkSizes() (held store.Quota) {
	w.insist(WithinQuota, "comparing the sizes", func() error {
		ctx, cancel := w.requestContext()
		defer cancel()
		g := w.gateways[0]
		all, listErr := w.versions(g, store.ListMax)
		held = store.Quota{Objects: uint64(len(all))}
		for _, v := range all {
			held.Bytes += v.Bytes
		}
		bytes, objects, err := g.SizeOf(ctx, account, bucket)
		if err := errors.Join(listErr, err); err != nil {
			return err
		}
		if uint64(bytes) != held.Bytes || uint64(objects) != held.Objects {
			return fmt.Errorf("the bucket counts %d bytes and %d objects, but lists %+v", bytes, objects, held)
		}
		if g.meter == nil {
			return nil
		}
		if err := measure(ctx, g.meter); err != nil {
			return err
		}
		total, err := g.meter.Total(ctx, account)
		if err == nil && total != bytes {
			return fmt.Errorf("the account counts %d bytes, but its only bucket has %d", total, bytes)
		}
		return err
	})
	return held
}

// finishQuotas checks the sizes. The model then knows them exactly, so it can require rejections to be right too.
func (w *world) finishQuotas() {
	if w.over() || w.sizesMayBeWrong() {
		return
	}
	held := w.checkSizes()
	if !w.shape.Metered || w.over() {
		return
	}
	const space = probeFits*probeBytes + probeBytes/2
	switch w.fork().IntN(3) {
	case 0:
		w.change(func() { w.quotas.accountBytes = int64(held.Bytes + space) })
		w.probe(w.gateways[:1], 1)
	case 1:
		w.insist(Recovery, "setting a quota", func() error { return w.setQuota(store.Quota{Bytes: held.Bytes + space}) })
		w.probe(w.gateways, 2*probeFits)
	default:
		w.insist(Recovery, "setting a quota", func() error { return w.setQuota(store.Quota{Objects: held.Objects + probeFits}) })
		w.probe(w.gateways, 2*probeFits)
	}
	w.insist(Recovery, "lifting the quotas", w.liftQuotas)
	w.resolveDoubts()
}

// probe fills the space that a quota leaves, deletes an object and fills it again. Any other error
// than the quota's leaves the size unknown, and ends it.
func (w *world) probe(gateways []*gateway, atOnce int) {
	for _, fits := range []int{probeFits, 1} {
		accepted, known := w.fill(gateways, atOnce)
		if !known {
			return
		}
		if len(accepted) != fits {
			w.fail(WithinQuota, "a quota with space for %d objects accepts %d", fits, len(accepted))
			return
		}
		for _, o := range w.acquireKey(w.ctx, accepted[0]) {
			err := w.delete(o)
			w.release(o)
			if err != nil {
				return
			}
		}
	}
}

// fill sends the PUTs of a probe, and returns the keys of those that succeed.
func (w *world) fill(gateways []*gateway, atOnce int) (accepted []string, known bool) {
	errs, keys := make([]error, 2*probeFits), make([]string, 2*probeFits)
	var running sync.WaitGroup
	for i := range errs {
		g, content := gateways[i%len(gateways)], randomContent(w.fork(), probeBytes)
		running.Go(func() {
			errs[i] = w.write(write{method: "PUT under a quota", content: content, send: func(ctx context.Context, key string) (store.Object, error) {
				keys[i] = key
				return g.PutObject(ctx, &store.PutRequest{Bucket: bucket, Key: key, Owner: account}, newBody(content))
			}})
		})
		if (i+1)%atOnce == 0 {
			running.Wait()
		}
	}
	for i, err := range errs {
		if err == nil {
			accepted = append(accepted, keys[i])
		}
	}
	return accepted, !slices.ContainsFunc(errs, func(err error) bool { return err != nil && quotaPath(err) == "" })
}
