package wire

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"ashlar/daemon/transport"
)

// Limits for setting up a connection.
const (
	sessionsMax  = 1024            // servers whose sessions are resumed
	lostAfter    = 5 * time.Second // without an acknowledgement a connection is gone
	tlsHandshake = 0x16            // the first byte of a connection with TLS
)

// errNoTLS is the error for a peer that does not use TLS.
var errNoTLS = errors.New("it does not use TLS: follow docs/tasks/security.md to enable TLS in a running cluster")

// serverConfig is the same for the life of the identity, because its keys resume the sessions.
func (id *Identity) serverConfig() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert, DynamicRecordSizingDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &id.current().pair, nil },
		VerifyConnection: func(state tls.ConnectionState) error {
			cert := state.PeerCertificates[0]
			if id.Joiner != nil && selfSigned(cert) {
				if id.Joiner(KeySum(cert)) {
					return nil
				}
				return errors.New("the token is not known, was used, or is too old: make a new one with `ashlar cert token`")
			}
			if id.Renews && ForRenewal(&state) {
				_, err := id.current().verify(state.PeerCertificates, lastValid(cert, id.now()))
				return err
			}
			if _, err := id.current().verify(state.PeerCertificates, id.now()); err != nil {
				return err
			}
			return id.peers.check(cert)
		},
	}
}

// clientConfig demands a server of one of the roles. The name of the host is not looked at.
func (id *Identity) clientConfig(roles []Role) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ClientSessionCache: id.sessions, DynamicRecordSizingDisabled: true,
		InsecureSkipVerify: true, // VerifyConnection checks the role instead of the name
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			h := id.current()
			return &h.pair, id.usable(h) // the server would only say that it is bad
		},
		VerifyConnection: func(state tls.ConnectionState) error {
			who, err := id.current().verify(state.PeerCertificates, id.now())
			if err == nil && !slices.Contains(roles, who.Role) {
				err = fmt.Errorf("its certificate is %s, and a server of the role %s was wanted: look at the address", who, list(roles))
			}
			return err
		},
	}
}

// accept does the server's handshake. The state is nil for an unencrypted connection.
func (id *Identity) accept(raw net.Conn) (conn net.Conn, state *tls.ConnectionState, err error) {
	_ = raw.SetDeadline(time.Now().Add(transport.HandshakeMax)) // on a closed connection the next read fails too
	defer func() {
		if err != nil {
			raw.Close()
			return
		}
		_ = raw.SetDeadline(time.Time{})
	}()
	begun, first, err := transport.Peek(raw)
	if err != nil {
		return nil, nil, err // nothing was sent: a probe of the port
	}
	if !IsTLS(first) {
		if id.mixed {
			return begun, nil, nil
		}
		return nil, nil, id.logRejection(raw, errors.New("it does not use TLS, which this service requires: give it a certificate with `ashlar cert token`"))
	}
	secure := transport.TLSServer(begun, id.server)
	if err := secure.Handshake(); err != nil {
		return nil, nil, id.logRejection(raw, err)
	}
	now := secure.ConnectionState()
	if !id.Renews || !ForRenewal(&now) {
		if err := id.peers.add(secure, now.PeerCertificates[0]); err != nil {
			return nil, nil, id.logRejection(raw, err)
		}
	}
	return secure, &now, nil
}

func (id *Identity) logRejection(conn net.Conn, err error) error {
	id.mu.Lock()
	now := id.now()
	say := now.Sub(id.mu.told) >= transport.RejectionLogEvery
	if say {
		id.mu.told = now
	}
	id.mu.Unlock()
	if say {
		id.log.Warn("a connection was rejected", "from", conn.RemoteAddr().String(), "error", err)
	}
	return err
}

// begin does the client's handshake on a raw connection to addr, which it then owns.
func (id *Identity) begin(ctx context.Context, raw net.Conn, addr string, config *tls.Config) (net.Conn, *tls.ConnectionState, error) {
	secure := transport.TLSClient(raw, config)
	ctx, cancel := context.WithTimeout(ctx, transport.HandshakeMax)
	defer cancel()
	err := secure.HandshakeContext(ctx)
	if err == nil {
		err = id.checkName(addr, secure.ConnectionState().PeerCertificates[0])
	}
	if err == nil {
		state := secure.ConnectionState()
		if err = id.peers.add(secure, state.PeerCertificates[0]); err == nil {
			return secure, &state, nil
		}
	}
	raw.Close()
	if !lacksTLS(err) {
		return nil, nil, fmt.Errorf("%s: %w", addr, err)
	}
	if !id.mixed {
		return nil, nil, fmt.Errorf("%s: %w", addr, errNoTLS)
	}
	plain, err := (&net.Dialer{Control: quicklyLost}).DialContext(ctx, "tcp", raw.RemoteAddr().String())
	return plain, nil, err
}

// lacksTLS reports whether a handshake failed because the server does not use TLS.
func lacksTLS(err error) bool {
	record := tls.RecordHeaderError{}
	return errors.As(err, &record) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// quicklyLost makes the kernel close a connection whose data is not acknowledged, as gRPC does for its
// own connections.
func quicklyLost(_, _ string, c syscall.RawConn) error {
	var err error
	if cerr := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(lostAfter.Milliseconds()))
	}); cerr != nil {
		return cerr
	}
	return err
}

// Client does the handshake with a server of one of the roles. It takes ownership of the raw connection.
func (id *Identity) Client(ctx context.Context, raw net.Conn, addr string, roles ...Role) (net.Conn, error) {
	if _, local := raw.(*transport.LocalConn); local || id == nil {
		return raw, nil
	}
	conn, _, err := id.begin(ctx, raw, addr, id.clientConfig(roles))
	return conn, err
}

// Credentials are those of gRPC clients that want a server of one of the roles.
func (id *Identity) Credentials(roles ...Role) credentials.TransportCredentials {
	if id == nil {
		return insecure.NewCredentials()
	}
	return &grpcTLS{id: id, roles: roles}
}

// ServerOptions make a gRPC server enforce the rules.
func (id *Identity) ServerOptions(rules Rules) []grpc.ServerOption {
	if id == nil {
		return nil
	}
	return id.LocalServerOptions(rules)
}

// LocalServerOptions are ServerOptions for a server that also serves ListenLocal. The rules apply
// to those connections even without certificates.
func (id *Identity) LocalServerOptions(rules Rules) []grpc.ServerOption {
	return append(rules.guards(), grpc.Creds(&grpcTLS{id: id}))
}

// grpcTLS lets gRPC make and accept connections as the identity does.
type grpcTLS struct {
	id      *Identity
	roles   []Role // of the servers that a client wants
	renewal bool
}

func info(state *tls.ConnectionState) credentials.AuthInfo {
	if state == nil {
		return nil
	}
	return credentials.TLSInfo{State: *state, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}
}

func (g *grpcTLS) ClientHandshake(ctx context.Context, addr string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if c, ok := raw.(*transport.LocalConn); ok {
		return c, info(c.State()), nil
	}
	config := g.id.clientConfig(g.roles)
	if g.renewal {
		config = g.id.renewalConfig()
	}
	conn, state, err := g.id.begin(ctx, raw, addr, config)
	return conn, info(state), err
}

func (g *grpcTLS) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if c, ok := raw.(*transport.LocalConn); ok {
		return c, info(c.State()), nil
	}
	if g.id == nil {
		return raw, nil, nil
	}
	conn, state, err := g.id.accept(raw)
	return conn, info(state), err
}

func (g *grpcTLS) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}
func (g *grpcTLS) Clone() credentials.TransportCredentials { return g }
func (g *grpcTLS) OverrideServerName(string) error         { return nil }

// KeySum is the checksum by which the quorum knows the key of a token.
func KeySum(cert *x509.Certificate) [sha256.Size]byte {
	return sha256.Sum256(cert.RawSubjectPublicKeyInfo)
}

// IsTLS reports whether a connection that begins with the byte is one with TLS.
func IsTLS(first byte) bool { return first == tlsHandshake }

// Fingerprint is the checksum by which a token names a CA.
func Fingerprint(ca *x509.Certificate) [sha256.Size]byte { return sha256.Sum256(ca.Raw) }
