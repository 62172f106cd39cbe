package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/s3gw/keyring"
	"ashlar/s3gw/notify"
	"ashlar/s3gw/store"
	"ashlar/s3gw/usagetest"
)

// Clients is what a seed decides about them.
type Clients struct {
	// Gateways is the number of those that get requests, at least one.
	Gateways int
	// Locked gives a bucket with versioning object lock. Feed has a reader follow its changes.
	Locked, Feed bool
	// Events has the bucket notify a receiver. Sessions has followers serve the clients' reads.
	Events, Sessions bool
	// Encrypted gives the gateways a keyring, and has most writes use it.
	Encrypted bool
	// LongUploads leaves multipart uploads open until the orphan search has passed.
	LongUploads bool
	// Tenants has administrators change accounts, with an audit log. AuditDays is how long its
	// bucket keeps records; without one, the metadata keeps only a few.
	Tenants   bool
	AuditDays int
	// Metered has the gateways measure the bucket for its owner's quota.
	Metered bool
}

// addClients completes a scenario. Some begin with an event that aims requests at a critical moment:
// among all other kinds those would be too rare for the fixed seeds.
func addClients(r *rand.Rand, s *Scenario) {
	if r.IntN(4) == 0 {
		first := Event{Kind: oneOf[Kind](r, "old-leader", "split-partition", "rewrite"), After: step, For: randomSpan(r), Count: 1, Pick: r.Uint64()}
		s.Events = slices.Insert(s.Events, 0, first)
	}
	c := Clients{Gateways: oneOf(r, 1, 1, 1, 2, 2, 3), Locked: s.Shape.Versioned && r.IntN(3) > 0, Feed: r.IntN(4) == 0, LongUploads: r.IntN(12) == 0}
	c.Events, c.Sessions = r.IntN(6) == 0, r.IntN(4) == 0
	for _, e := range s.Events {
		switch e.Kind {
		case "old-leader":
			c.Gateways = max(c.Gateways, 2)
		case "rotate-keys":
			c.Encrypted = true
		}
	}
	s.Shape.Clients = c
	addGatewayDeath(s)
	addTenants(s)
}

// users is the state of the gateways and their clients.
type users struct {
	gateways []*gateway // the first is world.s3
	retired  []*gateway // their earlier runs
	keyring  *keyFiles  // nil without encryption
	reader   *feedReader
	admin    *administration // nil without tenants
	// session is shared by all writes, so a read with it must see every acknowledged one.
	session store.Session
	// numbersRepeated: see repeatNumbers.
	numbersRepeated atomic.Bool

	// world.mu guards the rest. Background counts the requests that neither the director nor
	// its clients wait for. None begins once calm is set.
	background int
	calm       bool
	received   []notification
}

// gateway has its own address, cluster map and connections.
type gateway struct {
	*store.Store
	node     *node
	process  *process
	place    *placement.Client
	ring     *keyring.Live // nil without encryption
	registry *client.Hosts
	rows     *client.Meta
	writer   *writer
	meter    *usagetest.Meter // nil unless Metered
	asked    atomic.Uint64    // the host of its last call to a shard
	close    func()
}

// startGateways returns a function that ends their processes, and one that frees them afterwards.
func (w *world) startGateways() (kill, free func()) {
	if w.shape.Encrypted {
		w.keyring = newKeyFiles()
	}
	w.gateways = []*gateway{w.startGateway(&w.gateway)}
	for i := 1; i < w.shape.Gateways; i++ {
		w.gateways = append(w.gateways, w.startGateway(&node{name: fmt.Sprint("gateway", i+1), zone: w.shape.gatewayZone(i)}))
	}
	first := w.gateways[0]
	w.s3, w.registry, w.rows = first.Store, first.registry, first.rows
	return w.killGateways, func() {
		for _, g := range slices.Concat(w.retired, w.gateways) {
			g.close()
		}
		if w.keyring != nil {
			w.keyring.remove()
		}
	}
}

// gatewayZone spreads the gateways over the zones. The first is not in that of the first host, which
// is likely to lead a cluster's only shard.
func (s Shape) gatewayZone(i int) string { return string(rune('a' + (i+1)%max(1, s.Zones))) }

func (w *world) killGateways() {
	w.change(func() {
		for _, g := range w.gateways {
			g.process.dead = true
			g.process.cancel()
		}
	})
}

// restartGateways makes them forget the cluster map and load their keyrings again. Those that run
// jobs of their own continue instead, as if on another machine.
func (w *world) restartGateways() {
	if w.shape.Tenants || w.shape.Events || w.rewrites != nil || w.sites != nil || w.keyring != nil && w.keyring.rotating.Load() {
		return
	}
	w.note("the gateways restart")
	w.killGateways()
	var all []*gateway
	for _, g := range w.gateways {
		all = append(all, w.startGateway(g.node))
	}
	w.change(func() {
		w.retired, w.gateways = append(w.retired, w.gateways...), all
		w.s3, w.registry, w.rows = all[0].Store, all[0].registry, all[0].rows
		if w.reader != nil {
			w.reader.gateway = all[len(all)-1]
		}
	})
}

func (w *world) startGateway(at *node) *gateway {
	p := w.newClient(at)
	place := w.follow(p, health.Service{Role: "gateway", Name: p.at.name})
	maps := place.Map
	registry := client.NewHosts(maps).InZone(at.zone).Through(ashlar.WithPacer(p.ctx, w.gatewayPacer), w.dialer(p))
	place.ReportUnreachable(registry.Unreachable)
	g := &gateway{node: at, process: p, place: place, registry: registry, writer: w.newWriter(maps, registry)}
	g.rows = client.NewMeta(maps, func(h ashlar.HostID) (wire.Shards, error) {
		g.asked.Store(uint64(h))
		return registry.Shards(h)
	}).Over(registry)
	reader := daemon.NewReader(maps, registry)
	var keys store.Keys
	if w.keyring != nil {
		g.ring = w.joinKeyring(g, place)
		keys = g.ring
	}
	stripes := client.NewStripes(maps, registry.Stripes, "").Avoid(registry.Lags).ReadWith(reader, registry).WriteWith(g.writer)
	g.Store = w.newStore(aimed{g.rows}, classed{stripes}, place, keys)
	if w.shape.Metered {
		g.meter = w.newMeter(g.Store)
		g.SetMeter(g.meter)
	}
	g.close = func() {
		g.Close()
		reader.Close()
		g.writer.Close()
		registry.Close()
	}
	return g
}

// newStore returns one with the seed's limits.
func (w *world) newStore(rows meta.Store, stripes wire.Stripes, place *placement.Client, keys store.Keys) *store.Store {
	s := store.New(rows, stripes, place.Map, store.Options{
		Log: w.log, Keys: keys, Day: lifecycleDay, BeginPartitionMoves: place.BeginPartitionMoves, Disturbances: place.Disturbances,
		CopyRowsMax: copyRowsMax, CacheBytes: w.shape.CacheBytes, CacheExpiry: w.shape.CacheExpiry,
	})
	s.Jobs().LeaseMax = w.shape.Lease
	return s
}

func (w *world) gatewayNodes() (all []*node) {
	for _, g := range w.gateways {
		all = append(all, g.node)
	}
	return all
}

// inBackground runs requests unless the run is ending. It waits for them.
func (w *world) inBackground(requests func()) {
	w.mu.Lock()
	calm := w.calm
	w.background++
	w.mu.Unlock()
	if !calm {
		requests()
	}
	w.mu.Lock()
	w.background--
	w.mu.Unlock()
}

// finishClients ends the uploads, and checks what clients can see of a healthy cluster.
func (w *world) finishClients() {
	if w.shape.Metered { // a restore may have brought them back
		w.insist(Recovery, "lifting the quotas", w.liftQuotas)
	}
	if !w.numbersRepeated.Load() {
		w.finishEvents()
	}
	w.finishUploads()
	if !w.numbersRepeated.Load() {
		w.finishFeed()
	}
	w.checkTenants()
	w.resolveDoubts()
	w.insist(Recovery, "listing the versions", func() error { return w.list(w.gateways[0], store.ListMax) })
	w.finishQuotas()
}

func (w *world) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.ctx, requestTimeout)
}

func (w *world) inSession(ctx context.Context) context.Context {
	if !w.shape.Sessions || w.numbersRepeated.Load() {
		return ctx
	}
	return store.WithSession(ctx, &w.session)
}

// configureBucket gives the new bucket what the clients need.
func (w *world) configureBucket() error {
	if w.shape.Locked {
		if err := w.s3.SetObjectLock(w.ctx, bucket, nil); err != nil {
			return err
		}
	}
	if w.shape.Events {
		rule := notify.Rule{ID: "all", ARN: "arn:ashlar:sqs::" + targetName + ":webhook", Events: []string{"s3:ObjectCreated:*", "s3:ObjectRemoved:*"}}
		if err := w.s3.SetNotification(w.ctx, bucket, &notify.Config{Rules: []notify.Rule{rule}}, false); err != nil {
			return err
		}
	}
	if w.shape.Sessions {
		if err := w.s3.SetBucketReads(w.ctx, bucket, store.Reads{Follower: true}); err != nil {
			return err
		}
	}
	if !w.shape.Feed {
		return nil
	}
	w.reader = &feedReader{gateway: w.gateways[len(w.gateways)-1]}
	return w.subscribe()
}
