package wire

import (
	"context"
	"net"
	"time"

	"ashlar/daemon/transport"
	secure "ashlar/placement/wire"
)

const (
	dialMax       = 2 * time.Second // to connect
	keepAliveEach = 15 * time.Second
)

// Peer is what is known of the host at the other end of a BytesConn. All may be nil.
type Peer struct {
	// Identity is shown to the host; with nil the connection is unencrypted.
	Identity *secure.Identity
	// Dial opens a connection, on which Identity then does its handshake. Nil is DialTCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// Down reports whether the map has the host down, or it cannot be reached.
	Down func() bool
	// Seen is called for every call that says something about the link, with whether the host responded in
	// time.
	Seen func(timely bool)
}

// DialTCP opens a connection to a host through the network.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialMax, KeepAlive: keepAliveEach}).DialContext(ctx, "tcp", addr)
}

// connect returns an authenticated connection to a listener of the host.
func (p Peer) connect(ctx context.Context, addr string) (net.Conn, error) {
	dial := p.Dial
	if dial == nil {
		dial = DialTCP
	}
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return p.Identity.Client(ctx, conn, addr, secure.RoleStorage)
}

func (p Peer) host(addr string) transport.Host {
	dial := func(ctx context.Context) (net.Conn, error) { return p.connect(ctx, addr) }
	return transport.Host{Addr: addr, Dial: dial, Down: p.Down, Seen: p.Seen, Explain: p.Identity.Explain}
}
