package simulation

// After a recovery from a damaged journal, each key may be in any state that it has had. The operator keeps
// the clients out, creates the bucket again if it is gone, and the model adopts what is there.

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

const (
	// bucketCacheTime exceeds the time for which a gateway uses the record of a bucket without another look.
	bucketCacheTime = 3 * time.Second

	// These are counted.
	adoptions   = "recovery after which the model adopts what is left"
	bucketsLost = "bucket that a recovery has lost"
)

// clientPause cuts the gateways from the hosts. Their requests wait, or time out.
type clientPause struct {
	w   *world
	cut *cut
}

func (p *clientPause) begin() {
	w := p.w
	if p.cut == nil {
		p.cut = &cut{from: w.gatewayNodes(), to: nodesOf(w.hosts)}
		w.change(func() { w.cuts = append(w.cuts, p.cut) })
	}
}

func (p *clientPause) end() {
	p.w.change(func() { p.w.cuts = slices.DeleteFunc(p.w.cuts, func(c *cut) bool { return c == p.cut }) })
}

// startAfresh takes the place of the second call of forgetLoss. It ends the pause.
func (w *world) startAfresh(l loss, pause *clientPause, recoveryFailed bool) {
	pause.begin()
	w.change(func() { w.count(adoptions, nil) })
	s, former := w.operatorsStore(), w.setbacks.bucket
	defer s.Close()
	w.hurry(bucketCacheTime)
	time.Sleep(bucketCacheTime)
	w.setbacks.unfinished = nil
	if recoveryFailed && w.directoryIsUnavailable(s) {
		w.setbacks.unfinished, l.settings = new(l), false
	}
	if l.settings {
		w.recreateBucket(s)
	}
	w.forgetLoss(l)
	w.adoptObjects(&gateway{Store: s})
	pause.end()
	if l.settings && w.admin != nil && !w.over() {
		w.configureAudit()
	}
	if l.settings && w.sites != nil && (w.setbacks.bucket != former || w.retry(w.stillPaired) != nil) {
		w.change(func() { w.stopChecking(pairLost) })
	}
}

// operatorsStore is a gateway's store that no cut affects.
func (w *world) operatorsStore() *store.Store {
	opt := store.Options{Log: w.log, Day: lifecycleDay}
	if ring := w.gateways[0].ring; ring != nil {
		opt.Keys = ring
	}
	maps, hosts := w.operator.Map, w.operatorsHosts
	return store.New(client.NewMeta(maps, hosts.Shards), client.NewStripes(maps, hosts.Stripes, ""), maps, opt)
}

// directoryIsUnavailable reports whether the shard with the records of the buckets does not come to serve.
func (w *world) directoryIsUnavailable(s *store.Store) bool {
	return w.retry(func() error {
		ctx, cancel := w.requestContext()
		defer cancel()
		_, _, err := s.ListBuckets(ctx, account, "", "", 1)
		return err
	}) != nil
}

func (w *world) stillPaired() error {
	if w.role(w.sites.cluster, replication.RolePrimary) == nil && w.role(w.sites.cluster, replication.RoleStandby) == nil {
		return errors.New("the cluster has no role")
	}
	return nil
}

// recreateBucket stops the checker if it fails: a shard may still be unavailable.
func (w *world) recreateBucket(s *store.Store) {
	clients := w.s3
	w.change(func() { w.s3 = s })
	err := w.retry(w.createBucketOfClients)
	w.change(func() {
		w.s3, w.configured = clients, time.Now()
		if err != nil {
			w.noteLocked("the bucket cannot be created again: %v", err)
			w.stopChecking(settingsLost)
		}
	})
}

// noteBucket needs mu.
func (w *world) noteBucket(id ashlar.BucketID) {
	s := &w.setbacks
	if s.bucket != id && s.bucket != (ashlar.BucketID{}) {
		w.noteLocked("the bucket was lost, and is created again")
		w.count(bucketsLost, nil)
		if len(w.operator.Map().Shards) > 1 { // the others keep its rows, and nobody can delete those
			s.lostBuckets = append(s.lostBuckets, s.bucket)
		}
	}
	s.bucket = id
}

// adoptObjects reads the objects that are in doubt. From then on each must keep what it has now.
// One that cannot be read stays in doubt.
func (w *world) adoptObjects(g *gateway) {
	w.mu.Lock()
	all := slices.DeleteFunc(slices.Clone(w.model.objects), func(o *object) bool { return o.busy || len(o.contents) == 1 })
	for _, o := range all {
		o.busy = true
	}
	w.mu.Unlock()
	var reads sync.WaitGroup
	for _, o := range all {
		reads.Go(func() {
			defer w.release(o)
			w.adopt(g, o)
		})
	}
	reads.Wait()
}

func (w *world) adopt(g *gateway, o *object) {
	found, content, err := w.fetch(g, o)
	w.mu.Lock()
	defer w.mu.Unlock()
	freed := func(x ashlar.Extent) bool { return w.dangling[x.Write] }
	w.count("GET after a loss", err)
	switch {
	case err != nil || slices.ContainsFunc(found.Extents, freed):
	case !slices.ContainsFunc(o.contents, func(c []byte) bool { return bytes.Equal(c, content) }):
		w.failLocked(Readable, "after the recovery, GET %v returns %d bytes that it never had", o, len(content))
	case w.model.settle(o, w.model.recoveries, content) && content != nil:
		w.model.protect(o, found)
	}
}
