package simulation

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/meta"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/segment"
)

const operatorName = "operator"

// world is one simulated cluster. The goroutine of Run directs it: it alone applies events and
// runs the checks.
type world struct {
	shape     Shape
	diskBytes int64
	reject    func(*segment.Record) error // if set, disks store only what it accepts
	log       *slog.Logger                // for the product
	trace     *slog.Logger                // for the simulation; nil unless the run is verbose
	ctx       context.Context
	wg        sync.WaitGroup
	began     time.Time
	splitters bool // the gateways split partitions by themselves
	// storeErrors counts the failures of background work in the daemons' Pebble stores, such as compactions.
	storeErrors atomic.Int64

	// operator sends the commands and asks for the status. No cut affects it.
	operator       *placement.Client
	operatorsHosts *client.Hosts
	operatorsRun   *process
	gateway        node
	gatewayPacer   *pacer
	s3             *store.Store
	registry       *client.Hosts
	rows           meta.Store // as the gateway reaches them
	rewrites       *rewrites  // nil until an event needs it
	// compresses is the setting that the operator has last asked for.
	compresses bool
	past       *pastState // nil without Scenario.Undelete
	sites      *sitePair  // nil without Scenario.Sites

	// mu guards the state of everything that is simulated. It is never held during a call
	// of the product, nor while waiting.
	mu      sync.Mutex
	changed chan struct{} // closed when a fault begins or ends
	rand    *rand.Rand
	quorum  quorum
	hosts   []*host
	disks   []*disk
	cuts    []*cut
	// wiped has the metadata replicas whose state the simulation has destroyed.
	wiped map[ashlar.ReplicaID]bool
	// freed has the uploads of which the cluster has deleted the last copy of a piece.
	freed map[ashlar.WriteID]string
	// dangling has those of them to which a row may refer all the same.
	dangling map[ashlar.WriteID]bool
	// undone has the stripes that restores of devices have made unreadable.
	undone []*undoneWrite
	// rejected has the filled disks that have rejected each new piece. It is nil unless that is checked.
	rejected map[segment.Key][]*disk
	// journalWasFull: the trash may have been freed without the journal.
	journalWasFull bool
	listDelay      time.Duration // the mean time that a host takes to list its pieces
	trap           *trap
	batchTrap      *batchTrap
	holds          map[string]int // the steps that were held for a rival, by job
	quotas         quotas
	model          model
	result         Result

	director
	users
	hiding
}

// newWorld starts a cluster. The returned function stops it.
func newWorld(s Scenario, log *slog.Logger) (*world, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	w := &world{
		shape: s.Shape, diskBytes: diskBytes(s.Shape), trace: log, ctx: ctx, began: time.Now(),
		gateway: node{name: "gateway", zone: s.Shape.gatewayZone(0)}, gatewayPacer: &pacer{slowed: slowedOnHost}, changed: make(chan struct{}),
		rand: rand.New(rand.NewPCG(s.Seed, 1)), wiped: map[ashlar.ReplicaID]bool{}, model: newModel(),
		freed: map[ashlar.WriteID]string{}, dangling: map[ashlar.WriteID]bool{}, holds: map[string]int{},
		result: Result{Seed: s.Seed, Counts: newCounts()}, director: director{doubts: map[doubtKey]*doubtAge{}},
	}
	w.log = slog.New(watcher{w, cmp.Or(log, slog.New(slog.DiscardHandler)).Handler()})
	w.owners = map[ashlar.StripeID]ashlar.Owner{}
	w.quorum.name, w.quorum.pacer = quorumName, &pacer{slowed: slowedOnLeader}
	w.elect()
	if s.Ageing == nil { // which installs its own
		for i := range s.Shape.Hosts {
			w.addHost(string(rune('a'+i%s.Shape.Zones)), s.Shape.Disks)
		}
	}
	w.startOperator()
	kill, free := w.startGateways()
	return w, func() {
		for _, h := range w.hosts {
			w.crash(h, 0)
		}
		w.depose()
		kill()
		cancel()
		w.wg.Wait()
		w.clients.Wait()
		free()
		w.operatorsHosts.Close()
	}
}

// newClient returns a process that can be ended before the run is.
func (w *world) newClient(at *node) *process {
	p := &process{at: at}
	p.ctx, p.cancel = context.WithCancel(w.ctx)
	return p
}

// startOperator gives the operator new clients, which know only what the quorum tells them now.
func (w *world) startOperator() {
	p := w.newClient(&node{name: operatorName})
	place := w.follow(p, health.Service{})
	hosts := client.NewHosts(place.Map).Through(ashlar.WithPacer(p.ctx, w.gatewayPacer), w.dialer(p))
	if w.operator != nil {
		w.operatorsRun.cancel()
		w.operatorsHosts.Close()
		ctx, cancel := context.WithTimeout(p.ctx, time.Minute)
		defer cancel()
		if _, err := place.Wait(ctx, func(m *topology.Map) bool { return m != nil }); err != nil {
			w.fail(Recovery, "the placement quorum sends no map: %v", err)
			return
		}
	}
	w.change(func() { w.operator, w.operatorsHosts, w.operatorsRun = place, hosts, p })
}

// follow returns a placement client that keeps its map up to date.
func (w *world) follow(p *process, self health.Service) *placement.Client {
	c, err := placement.New(placement.Config{
		Members: []string{quorumAddr}, Service: self, Dial: func(string) grpc.ClientConnInterface { return &quorumConn{w, p} },
	})
	must(err)                                                                             // the configuration is constant
	w.wg.Go(func() { _ = c.Run(ashlar.WithPacer(cmp.Or(p.ctx, w.ctx), w.gatewayPacer)) }) // it returns nil
	return c
}

// diskBytes is the capacity at which the first objects fill the disks as the shape says.
func diskBytes(s Shape) int64 {
	perObject := int64(s.Large.Pieces()) * (stripeBytes/int64(s.Large.K) + recordOverhead) * 5 / 4
	n := int64(s.Objects) * perObject / int64(s.Hosts*s.Disks) * 100 / int64(s.Fill)
	return (n/s.segmentSize() + 4) * s.segmentSize() // two are for the journal
}

func (w *world) hostNamed(name string) *host {
	for _, h := range w.hosts {
		if h.name == name {
			return h
		}
	}
	return nil
}

// change edits the simulated state and wakes whoever waits for it.
func (w *world) change(edit func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	edit()
	close(w.changed)
	w.changed = make(chan struct{})
}

// await reports whether ok held before the limit and the end of ctx. The caller holds mu.
func (w *world) await(ctx context.Context, limit time.Duration, ok func() bool) bool {
	if ok() {
		return true
	}
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for !ok() {
		changed, over := w.changed, true
		w.mu.Unlock()
		select {
		case <-changed:
			over = false
		case <-timer.C:
		case <-ctx.Done():
		}
		w.mu.Lock()
		if over {
			return false
		}
	}
	return true
}

// delay sleeps for a random time with the given mean, and reports whether ctx still lasts.
func (w *world) delay(ctx context.Context, mean time.Duration) bool {
	if mean == 0 {
		return ctx.Err() == nil
	}
	w.mu.Lock()
	d := time.Duration(w.rand.Int64N(int64(2 * mean)))
	w.mu.Unlock()
	time.Sleep(d)
	return ctx.Err() == nil
}

// note adds a line to the history of the run.
func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noteLocked(format, args...)
}

func (w *world) noteLocked(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	w.watchLocked(text)
	if w.result.Failure == nil {
		w.result.History = append(w.result.History, fmt.Sprintf("%12v  %s", time.Since(w.began).Round(time.Millisecond), text))
	}
	if w.trace != nil {
		w.trace.Info("SIMULATION: " + text)
	}
}

// fail records the first violation. The director stops at its next step.
func (w *world) fail(p Property, format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failLocked(p, format, args...)
}

func (w *world) failLocked(p Property, format string, args ...any) {
	if w.result.Failure == nil && w.ctx.Err() == nil && !w.ruined {
		f := &Failure{Property: p, Text: fmt.Sprintf(format, args...)}
		w.noteLocked("%v", f)
		w.result.Failure = f
	}
}

func (w *world) failed() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.result.Failure != nil
}
