package wire

// This is the only file of placement that imports package transport. It adds an Identity's handshakes
// to that package's connections, and keeps the names that were released here.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/url"

	"ashlar/daemon/transport"
)

// These types wrap those of package transport. Callers outside the daemon name them through this
// package.

// LocalHost is the daemon at one end of a Unix socket.
type LocalHost transport.LocalHost

// LocalConn is a transport.LocalConn.
type LocalConn struct {
	net.Conn
	local *transport.LocalConn
}

// NetConn returns the wrapped connection.
func (c *LocalConn) NetConn() net.Conn { return c.local }

// Window is that of transport.LocalConn.
func (c *LocalConn) Window() *Window { return (*Window)(c.local.Window()) }

// Window is a transport.Window.
type Window transport.Window

// Bytes is that of transport.Window.
func (w *Window) Bytes(n int) []byte { return (*transport.Window)(w).Bytes(n) }

// Reserve is that of transport.Window.
func (w *Window) Reserve(n int, pay func(bytes int) (refund func())) []byte {
	return (*transport.Window)(w).Reserve(n, pay)
}

// Release is that of transport.Window.
func (w *Window) Release() { (*transport.Window)(w).Release() }

// GatherConn is a transport.GatherConn.
type GatherConn struct {
	net.Conn
	gather *transport.GatherConn
}

// NewGatherConn wraps conn.
func NewGatherConn(conn net.Conn) *GatherConn {
	return &GatherConn{Conn: conn, gather: transport.NewGatherConn(conn)}
}

// NetConn returns the wrapped connection.
func (c *GatherConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn.
func (c *GatherConn) Read(p []byte) (int, error) { return c.gather.Read(p) }

// Write implements net.Conn.
func (c *GatherConn) Write(p []byte) (int, error) { return c.gather.Write(p) }

// ReadAhead is that of transport.GatherConn.
func (c *GatherConn) ReadAhead() (end func()) { return c.gather.ReadAhead() }

// Gather is that of transport.GatherConn.
func (c *GatherConn) Gather(write func() error) error { return c.gather.Gather(write) }

// ConnContext is transport.ConnContext.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	return transport.ConnContext(ctx, conn)
}

// StateOf is transport.StateOf.
func StateOf(ctx context.Context) *tls.ConnectionState { return transport.StateOf(ctx) }

// WindowOf is transport.WindowOf.
func WindowOf(ctx context.Context) *Window { return (*Window)(transport.WindowOf(ctx)) }

// Gather is transport.Gather.
func Gather(ctx context.Context, write func() error) error { return transport.Gather(ctx, write) }

// Nonblocking returns ln.
//
// Deprecated: use the listener itself.
func Nonblocking(ln net.Listener) net.Listener { return ln }

// What the handshakes of tls.go need.
type secureConn = transport.TLSConn

const (
	handshakeMax      = transport.HandshakeMax
	rejectionLogEvery = transport.RejectionLogEvery
)

func peek(raw net.Conn) (net.Conn, byte, error) { return transport.Peek(raw) }

func tlsServer(raw net.Conn, c *tls.Config) *secureConn { return transport.TLSServer(raw, c) }

func tlsClient(raw net.Conn, c *tls.Config) *secureConn { return transport.TLSClient(raw, c) }

// Listen makes a listener for HTTP, whose Accept returns connections after their handshake.
func (id *Identity) Listen(ln net.Listener) net.Listener {
	if id == nil {
		return ln
	}
	return transport.Listen(ln, func(raw net.Conn) (net.Conn, error) {
		conn, _, err := id.accept(raw)
		return conn, err
	})
}

// localGateway stands for the certificate of a gateway that has none, so that Rules give it a
// gateway's permissions, not those of an unauthenticated connection.
var localGateway = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{
	RawSubject: []byte("ashlar-gateway"), URIs: []*url.URL{Subject{Role: RoleGateway, Name: "local"}.URL()},
}}}

// ListenLocal opens the Unix socket that belongs to a daemon's TCP address. It accepts only
// gateways. Its connections are for a server with ConnContext or LocalServerOptions.
func (id *Identity) ListenLocal(addr string, self LocalHost, log *slog.Logger) (net.Listener, error) {
	ln, err := transport.ListenLocal(addr, transport.LocalHost(self), id.acceptGateway, log)
	if err != nil {
		return nil, err
	}
	return localListener{ln}, nil
}

type localListener struct{ net.Listener }

func (l localListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &LocalConn{Conn: conn, local: transport.AsLocal(conn)}, nil
}

func (id *Identity) acceptGateway(socket net.Conn) (net.Conn, *tls.ConnectionState, error) {
	if id == nil {
		return socket, localGateway, nil
	}
	begun, state, err := id.accept(socket)
	if err != nil {
		return nil, nil, err
	}
	if state == nil {
		return begun, localGateway, nil
	}
	if who, _ := callerOf(state); who.Role != RoleGateway {
		begun.Close()
		return nil, nil, fmt.Errorf("the Unix socket is for gateways, and the caller's certificate is %s", who)
	}
	return begun, state, nil
}

// DialLocal connects a gateway to the Unix socket of the daemon that has the TCP address. The error
// is ECONNREFUSED if this server has no such socket. Client and Credentials pass the connection on.
func (id *Identity) DialLocal(ctx context.Context, addr string, want LocalHost) (*LocalConn, error) {
	var handshake transport.ClientHandshake
	if id != nil {
		handshake = id.verifyDaemon
	}
	conn, err := transport.DialLocal(ctx, addr, transport.LocalHost(want), handshake)
	if err != nil {
		return nil, err
	}
	return &LocalConn{Conn: conn, local: conn}, nil
}

func (id *Identity) verifyDaemon(socket net.Conn) (*secureConn, error) {
	conn := tlsClient(socket, id.clientConfig([]Role{RoleStorage}))
	if err := conn.Handshake(); err != nil {
		return nil, err
	}
	return conn, id.peers.add(conn, conn.ConnectionState().PeerCertificates[0])
}
