package placement

import (
	"cmp"
	"fmt"
	"net/url"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"

	"ashlar/placement/wire"
)

// peers are the connections to the other members, by name.
type peers struct {
	mu    sync.Mutex
	conns map[string]peer // nil once closed
}

type peer struct {
	addr string
	conn *grpc.ClientConn
}

// peer returns a client of another member.
func (m *Member) peer(name string) (wire.PlacementClient, error) {
	conn, err := m.peerConn(name)
	if err != nil {
		return nil, err
	}
	return wire.NewPlacementClient(conn), nil
}

func (m *Member) peerConn(name string) (*grpc.ClientConn, error) {
	addr := m.rpcAddr(name)
	m.peers.mu.Lock()
	defer m.peers.mu.Unlock()
	if m.peers.conns == nil {
		return nil, errStopping
	}
	p, known := m.peers.conns[name]
	if known && p.addr == addr {
		return p.conn, nil
	}
	conn, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(m.cfg.identity.Credentials(wire.RolePlacement)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: retryPause, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectMax},
			MinConnectTimeout: forwardTimeout,
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithNoProxy(), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(wire.MessageBytesMax)))
	if err != nil {
		return nil, fmt.Errorf("rpc %s: %w", addr, err)
	}
	if known {
		p.conn.Close()
	}
	m.peers.conns[name] = peer{addr, conn}
	return conn, nil
}

// dropIfFailing lets the next call to a member connect at once, instead of waiting for the backoff.
// ResetConnectBackoff is not used: it iterates over a map without its lock, which can end the process.
func (p *peers) dropIfFailing(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if peer, known := p.conns[name]; known && peer.conn.GetState() == connectivity.TransientFailure {
		peer.conn.Close()
		delete(p.conns, name)
	}
}

func (p *peers) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, peer := range p.conns {
		peer.conn.Close()
	}
	p.conns = nil
}

// rpcAddr is where a member accepts calls. Each member publishes that in the quorum, because it may
// have been replaced by one at another address. The first release did not.
func (m *Member) rpcAddr(name string) string {
	if member := m.member(name); member != nil && len(member.ClientURLs) > 0 {
		if u, err := url.Parse(member.ClientURLs[0]); err == nil && u.Host != "" {
			return u.Host
		}
	}
	return cmp.Or(m.contacts.rpc(name), m.declared(name).RPC)
}

// member returns what the quorum knows of a member, nil if it has none of that name.
func (m *Member) member(name string) *membership.Member {
	if srv := m.engine(); srv != nil {
		for _, member := range srv.Cluster().Members() {
			if member.Name == name {
				return member
			}
		}
	}
	return nil
}
