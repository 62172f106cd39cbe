package client

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// A host can be up for the quorum and unreachable from here. After a call that failed or
// stalled, both of its ports are probed until they respond, so that no request has to find
// out whether the link is back.
const (
	// probeMax bounds the first probe; a second one has twice as long, and decides.
	probeMax   = time.Second
	probeEvery = time.Second
	// reportAfter is how much longer than the quorum needs to notice a dead host a link has to
	// be down before it is reported.
	reportAfter = 2 * time.Second
)

// port is one of the two listeners of a host.
type port uint8

const (
	portBytes port = iota
	portShards
)

// links are the ports that are being probed.
type links struct {
	mu sync.Mutex
	// down has the time since which a port has not responded. It is zero while the first probes are undecided.
	down   map[link]time.Time
	ctx    context.Context // nil while nothing has been probed since the last Close
	cancel context.CancelFunc
	parent context.Context // of ctx; may be nil
}

type link struct {
	host ashlar.HostID
	port port
}

func (l *links) isDown(id ashlar.HostID, p port) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.down[link{id, p}].IsZero()
}

func (l *links) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx != nil {
		l.cancel()
		l.ctx = nil
	}
}

func isUp(m *topology.Map, id ashlar.HostID) bool {
	if m == nil {
		return false
	}
	h := m.Host(id)
	return h != nil && h.State == topology.HostUp
}

// suspect starts probes of both ports of a host in another process, unless they are running.
func (h *Hosts) suspect(id ashlar.HostID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.remote[id] == nil || h.direct[id] != nil || !isUp(h.maps(), id) {
		return
	}
	l := &h.links
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx == nil {
		l.ctx, l.cancel = context.WithCancel(cmp.Or(l.parent, context.Background()))
	}
	for _, at := range []link{{id, portBytes}, {id, portShards}} {
		if _, probed := l.down[at]; !probed {
			l.down[at] = time.Time{}
			go h.probeUntilUp(l.ctx, at)
		}
	}
}

// probeUntilUp ends when the port responds, the map has the host down, or ctx ends.
func (h *Hosts) probeUntilUp(ctx context.Context, at link) {
	l := &h.links
	note := func(since time.Time) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.down[at] = since
	}
	began := time.Now()
	if !h.probe(ctx, at, probeMax) {
		for ctx.Err() == nil && isUp(h.maps(), at.host) && !h.probe(ctx, at, 2*probeMax) {
			note(began)
			_ = ashlar.Sleep(ctx, ashlar.PollPause(ctx, probeEvery))
		}
		note(time.Time{})
	}
	_ = ashlar.Sleep(ctx, probeEvery) // limits the rate of probes while calls fail for other reasons
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.down, at)
}

// probe makes a call that every release responds to without touching a disk.
func (h *Hosts) probe(ctx context.Context, at link, patience time.Duration) (responds bool) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	h.mu.Lock()
	r, direct := h.remote[at.host], h.direct[at.host]
	h.mu.Unlock()
	var err error
	switch {
	case r == nil || direct != nil:
		return true // closed, or it has started in this process since
	case at.port == portShards:
		_, err = r.shards.Get(ctx, 0, nil) // rejected for its empty key
	case h.dial != nil:
		conn, _ := h.dial(topology.Host{ID: at.host, Addr: r.addr, RPC: r.rpc}, wire.Peer{})
		err = conn.DeleteStripes(ctx, ashlar.BucketID{}, "", nil)
	default:
		// Not through the pool: that may be full of stalled calls, and counts them as slow.
		peer := wire.Peer{Identity: h.identity}
		if r.route != nil {
			peer.Dial = r.route.dial
		}
		conn := wire.DialPeer(r.addr, peer)
		defer conn.Close()
		err = conn.DeleteStripes(ctx, ashlar.BucketID{}, "", nil)
	}
	return !ashlar.Is(err, ashlar.Unavailable)
}

// Unreachable lists, in order, the hosts that the quorum hears and this process cannot reach.
func (h *Hosts) Unreachable() []ashlar.HostID {
	m := h.maps()
	h.links.mu.Lock()
	defer h.links.mu.Unlock()
	var all []ashlar.HostID
	for at, since := range h.links.down {
		if !since.IsZero() && isUp(m, at.host) && time.Since(since) > m.Settings.DownAfter+reportAfter {
			all = append(all, at.host)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
