package client

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"ashlar"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
)

// Renew obtains the caller's certificate with a later expiry. It uses connections of its own, which an
// expired certificate may make too.
func (c *Client) Renew(ctx context.Context) (*wire.CertificateReply, error) {
	cfg := Config{Log: c.log, Identity: c.identity}
	for _, m := range c.members() {
		cfg.Members = append(cfg.Members, m.addr)
	}
	renewal, err := withCredentials(cfg, c.identity.RenewalCredentials())
	if err != nil {
		return nil, err
	}
	defer renewal.Close()
	return command(ctx, renewal, "placement: renew", member.Renew, &wire.RenewRequest{})
}

// Revoke invalidates the certificates of a role and name that were issued until now. It returns
// the epoch of the map that says so.
func (c *Client) Revoke(ctx context.Context, role wire.Role, name string) (ashlar.Epoch, error) {
	const op = "placement: revoke"
	reply, err := command(ctx, c, op, member.RemoveHost, &wire.RemoveHostRequest{Revoke: &wire.Revocation{Role: string(role), Name: name}})
	return ashlar.Epoch(reply.GetEpoch()), err
}

// Join gets the files of a new server with a token, from the placement member at addr. The key is made
// here and stays here. A rejection by the member has kind Denied.
func Join(ctx context.Context, addr string, token pki.Token, name string) (files pki.Files, err error) {
	const op = "placement: join cluster"
	fail := func(kind ashlar.Kind, err error) (pki.Files, error) {
		return pki.Files{}, ashlar.E(op, addr, kind, err)
	}
	member, end, err := dialWithToken(ctx, addr, token)
	if err != nil {
		return fail(ashlar.Unavailable, err)
	}
	defer end()
	text, request, err := newRequest()
	if err != nil {
		return fail(ashlar.Internal, err)
	}
	reply, err := wire.NewPlacementClient(member).Enroll(ctx, &wire.EnrollRequest{Name: name, Request: request})
	switch kind := wire.Kind(err); {
	case err == nil:
	case kind == ashlar.Unavailable && ctx.Err() == nil: // the handshake failed only because of the token
		return fail(ashlar.Denied, errors.New("the member rejected the token: it is unknown, used or expired. Create a new one with `ashlar cert token`"))
	default:
		return fail(kind, errors.New(status.Convert(err).Message()))
	}
	return pki.Files{Authorities: reply.GetAuthorities(), AuthorityKey: reply.GetAuthorityKey(), Certificate: reply.GetCertificate(), Key: text}, nil
}

// newRequest makes a key, in PEM, and a certificate request for it.
func newRequest() (text, request []byte, err error) {
	key, text, err := pki.NewKey()
	if err != nil {
		return nil, nil, err
	}
	request, err = x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
	return text, request, err
}

// dialWithToken makes the handshake first: gRPC would hide why it failed.
func dialWithToken(ctx context.Context, addr string, token pki.Token) (member *grpc.ClientConn, end func(), err error) {
	config, err := token.TLS(time.Now())
	if err != nil {
		return nil, nil, err
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, nil, err
	}
	first := make(chan net.Conn, 1)
	first <- conn
	member, err = grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			select {
			case conn := <-first:
				return conn, nil
			default:
				return nil, errors.New("the connection was closed")
			}
		}))
	if err != nil {
		conn.Close()
		return nil, nil, err
	}
	return member, func() { member.Close(); conn.Close() }, nil
}
