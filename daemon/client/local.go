package client

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/transport"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// localRetry paces the attempts to return from the network to a Unix socket.
var localRetry = ashlar.Backoff{Min: 250 * time.Millisecond, Max: 30 * time.Second}

// lingerMax is how long the calls on replaced connections have to finish.
const lingerMax = time.Minute

// Local makes a gateway reach the daemons on its server through their Unix sockets, and through
// the network while that fails. If only is not empty, it is the name of the one host to try. Call
// it before the first call to a host.
func (h *Hosts) Local(only string, log *slog.Logger) *Hosts {
	h.localOnly, h.localLog = only, log
	return h
}

// LocalHosts returns the number of hosts whose newest connection uses a Unix socket.
func (h *Hosts) LocalHosts() (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.remote {
		if r.route != nil && r.route.local.Load() {
			n++
		}
	}
	return n
}

// IsLocal reports whether the newest connection to a host uses a Unix socket.
func (h *Hosts) IsLocal(id ashlar.HostID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.remote[id]
	return r != nil && r.route != nil && r.route.local.Load()
}

// route chooses between the Unix sockets and the network for each new connection to one host.
type route struct {
	hosts *Hosts
	to    topology.Host
	want  transport.LocalHost
	log   *slog.Logger

	local   atomic.Bool
	watched sync.Once
	ctx     context.Context // ends when the route is closed
	cancel  context.CancelFunc
}

// newRoute returns nil if only the network may be used.
func (h *Hosts) newRoute(m *topology.Map, to *topology.Host) *route {
	if h.localLog == nil || h.localOnly != "" && h.localOnly != to.Name {
		return nil
	}
	r := &route{hosts: h, to: *to, want: transport.LocalHost{Cluster: m.Cluster, Host: to.ID}, log: h.localLog.With("host", to.Name)}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

func (r *route) dial(ctx context.Context, addr string) (net.Conn, error) {
	local, cause := r.hosts.identity.DialLocal(ctx, addr, r.want)
	if cause == nil {
		r.hosts.noteNeighbour(r.to.ID)
		if !r.local.Swap(true) {
			r.log.Info("the daemon on this server is reached through its Unix socket")
		}
		return local, nil
	}
	conn, err := wire.DialTCP(ctx, addr)
	if err != nil {
		return nil, err
	}
	if r.local.Swap(false) || onThisServer(conn) {
		r.watched.Do(func() {
			r.log.Info("the daemon on this server is reached through the network until its Unix socket works", "error", cause)
			go r.watch()
		})
	}
	return conn, nil
}

func onThisServer(conn net.Conn) bool {
	from, to := conn.LocalAddr().(*net.TCPAddr).IP, conn.RemoteAddr().(*net.TCPAddr).IP
	return to.IsLoopback() || to.Equal(from)
}

// watch replaces the host's connections as soon as both sockets work: a busy connection through
// the network would stay forever. It ends with the route.
func (r *route) watch() {
	for n := 0; localRetry.Sleep(r.ctx, n) == nil; n++ {
		if r.works(r.to.Addr) && r.works(r.to.RPC) {
			r.hosts.replace(r)
			return
		}
	}
}

func (r *route) works(addr string) bool {
	conn, err := r.hosts.identity.DialLocal(r.ctx, addr, r.want)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// replace makes the next call to the host open new connections.
func (h *Hosts) replace(by *route) {
	h.mu.Lock()
	old := h.remote[by.to.ID]
	if old == nil || old.route != by {
		h.mu.Unlock()
		return
	}
	delete(h.remote, by.to.ID)
	h.mu.Unlock()
	time.AfterFunc(lingerMax, old.close)
}
