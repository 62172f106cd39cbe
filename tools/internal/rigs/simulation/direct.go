package simulation

import (
	"context"
	"io"
	"math/rand/v2"
	"time"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/client"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// Direct writes, and the death of the gateways that make them. Only a gateway's writer dies: it has
// all the state that the hosts could miss.

// writerBytes holds about ten uploads of the widest erasure code.
const writerBytes = ashlar.MiB

// writer is the client.Writer of a gateway, across its deaths.
type writer struct {
	w     *world
	maps  func() *topology.Map
	hosts *client.Hosts
	lives []*life // the last one runs; world.mu guards the list
}

// life is one run of a writer. Once ctx has ended, nothing that it does has any effect.
type life struct {
	*client.Hosts
	w      *world
	writer *stripe.Writer
	ctx    context.Context
	kill   context.CancelFunc
	// withheld is a disk whose pieces are still in the gateway when it dies. world.mu guards it.
	withheld ashlar.DiskID
}

func (w *world) newWriter(maps func() *topology.Map, hosts *client.Hosts) *writer {
	g := &writer{w: w, maps: maps, hosts: hosts}
	g.restart()
	return g
}

func (g *writer) restart() {
	l := &life{Hosts: g.hosts, w: g.w}
	l.ctx, l.kill = context.WithCancel(g.w.ctx)
	l.writer = stripe.NewWriter(g.maps, l, writerBytes).InZone(g.hosts.Zone)
	g.w.change(func() { g.lives = append(g.lives, l) })
}

func (g *writer) current() *life {
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	return g.lives[len(g.lives)-1]
}

// TryWrite leaves a fifth of the writes to coordinators, as if its buffers were in use. It hides the
// length of another fifth, as compression does for bodies that are longer than the simulation's.
func (g *writer) TryWrite(ctx context.Context, req wire.WriteRequest, body io.Reader) (ashlar.Extent, bool, error) {
	if req.Bytes%5 == 0 {
		return ashlar.Extent{}, false, nil
	}
	if req.Bytes%5 == 1 {
		req.Bytes, req.Expected = -1, []int64{req.Bytes, req.Bytes - 1, 3 * req.Bytes}[req.Bytes%3]
	}
	x, accepted, err := g.current().writer.TryWrite(ctx, req, body)
	if accepted {
		g.w.change(func() { g.w.count("direct write", err) })
	}
	return x, accepted, err
}

func (g *writer) Close() {
	for _, l := range g.lives {
		l.writer.Close()
	}
}

func (l *life) Creator(id ashlar.HostID) (wire.PieceCreator, error) {
	host, err := l.Hosts.Creator(id)
	return mortal{l, host}, err
}

// mortal is a connection that is reset when its gateway dies.
type mortal struct {
	*life
	host wire.PieceCreator
}

func (m mortal) call(ctx context.Context, do func(context.Context) error) error {
	if m.ctx.Err() != nil {
		return errNoConnection
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()
	err := do(ctx)
	if m.ctx.Err() == nil {
		return err
	}
	return errNoConnection
}

func (m mortal) CreatePiece(ctx context.Context, p *wire.NewPiece) error {
	return m.call(ctx, func(ctx context.Context) error {
		m.w.mu.Lock()
		withheld := m.withheld == p.Disk
		m.w.mu.Unlock()
		if withheld {
			<-ctx.Done()
			return errTimeout
		}
		return m.host.CreatePiece(ctx, p)
	})
}

func (m mortal) ReportUpload(ctx context.Context, r *wire.UploadReport) error {
	return m.call(ctx, func(ctx context.Context) error { return m.host.ReportUpload(ctx, r) })
}

func (c *conn) CreatePiece(ctx context.Context, p *wire.NewPiece) error {
	return c.http(ctx, func(h *daemon.Host) error { return c.reach(ctx, h.CreatePiece(ctx, p), nil, pieceStored) })
}

func (c *conn) ReportUpload(ctx context.Context, r *wire.UploadReport) error {
	return c.http(ctx, func(h *daemon.Host) error { return h.ReportUpload(ctx, r) })
}

// addGatewayDeath gives a third of the scenarios one, in addition to their events.
func addGatewayDeath(s *Scenario) {
	if r := rand.New(rand.NewPCG(s.Seed, 2)); r.IntN(3) == 0 {
		e := Event{Kind: "gateway-dies", After: randomSpan(r), For: randomSpan(r), Count: 1, Pick: r.Uint64()}
		s.insert(r.IntN(len(s.Events)+1), e)
	}
}

// gatewayDies kills the gateways during PUTs, or just after their acknowledgement with the pieces of
// one disk unsent. No host or disk changes its state.
func (w *world) gatewayDies(c choice) string {
	disks := w.chooseDisks(c)
	if len(disks) == 0 {
		return ""
	}
	for _, g := range w.gateways {
		l := g.writer.current()
		w.change(func() { l.withheld = disks[0].id })
	}
	w.hurry(eventPace)
	for range 6 {
		r := rand.New(rand.NewPCG(c.Uint64(), 0))
		w.clients.Go(func() { w.put(r, nil) })
	}
	w.pass(oneOf(c.Rand, time.Second, time.Duration(1+c.Int64N(int64(1+4*(w.shape.NetDelay+w.shape.DiskDelay))))))
	for _, g := range w.gateways {
		g.writer.current().kill()
		g.writer.restart()
	}
	return names(w.gatewayNodes()) + ", with pieces for " + disks[0].name
}
