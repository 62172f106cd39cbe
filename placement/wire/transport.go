package wire

// This file adds an Identity's handshakes to the connections of package transport.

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
// gateways. Its connections are for a server with transport.ConnContext or LocalServerOptions.
func (id *Identity) ListenLocal(addr string, self transport.LocalHost, log *slog.Logger) (net.Listener, error) {
	return transport.ListenLocal(addr, self, id.acceptGateway, log)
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
func (id *Identity) DialLocal(ctx context.Context, addr string, want transport.LocalHost) (*transport.LocalConn, error) {
	var handshake transport.ClientHandshake
	if id != nil {
		handshake = id.verifyDaemon
	}
	return transport.DialLocal(ctx, addr, want, handshake)
}

func (id *Identity) verifyDaemon(socket net.Conn) (*transport.TLSConn, error) {
	conn := transport.TLSClient(socket, id.clientConfig([]Role{RoleStorage}))
	if err := conn.Handshake(); err != nil {
		return nil, err
	}
	return conn, id.peers.add(conn, conn.ConnectionState().PeerCertificates[0])
}
