package wire

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"ashlar"
)

// Role is what the owner of a certificate may do.
type Role string

// The roles. A joiner has no certificate yet, only a token.
const (
	RolePlacement Role = "placement"
	RoleStorage   Role = "storage"
	RoleGateway   Role = "gateway"
	RoleOperator  Role = "operator"
	RoleJoiner    Role = "joiner"
)

// Roles are those that a certificate can have.
var Roles = []Role{RolePlacement, RoleStorage, RoleGateway, RoleOperator}

// ParseRole reads the name of a role.
func ParseRole(s string) (Role, error) {
	if r := Role(s); slices.Contains(Roles, r) {
		return r, nil
	}
	return "", fmt.Errorf("role %q: want placement, storage, gateway or operator", s)
}

// Subject is whom a certificate names, as ashlar://CLUSTER/ROLE/NAME.
type Subject struct {
	Cluster string
	Role    Role
	Name    string
}

// URL is the form in which a certificate has the subject.
func (s Subject) URL() *url.URL {
	return &url.URL{Scheme: "ashlar", Host: s.Cluster, Path: "/" + string(s.Role) + "/" + s.Name}
}

func (s Subject) String() string { return s.URL().String() }

// PeerName is a name that only the certificates of placement members have: the engine of
// the quorum looks at names where everything else looks at roles.
const PeerName = "placement.ashlar.internal"

// SubjectOf reads the subject of a certificate.
func SubjectOf(cert *x509.Certificate) (Subject, error) {
	for _, u := range cert.URIs {
		role, name, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		if r, err := ParseRole(role); u.Scheme == "ashlar" && ok && err == nil {
			return Subject{Cluster: u.Host, Role: r, Name: name}, nil
		}
	}
	return Subject{}, fmt.Errorf("the certificate of %q names no role of an Ashlar cluster", cert.Subject.CommonName)
}

// Rules say which roles may make which call. Nobody may make a call that they do not name.
type Rules map[string][]Role

// Check rejects a caller whose role may not make the call, with kind Denied. State is nil for an
// unencrypted connection, which only a listener that accepts those passes on.
func (r Rules) Check(call string, state *tls.ConnectionState) error {
	if state == nil {
		return nil
	}
	who, err := callerOf(state)
	if err == nil && ForRenewal(state) && call != "Renew" {
		err = errors.New("the connection is only for renewing a certificate")
	}
	if err == nil && !slices.Contains(r[call], who.Role) {
		err = fmt.Errorf("this needs a certificate with the role %s, and the caller's is %s", list(r[call]), who)
		if slices.Contains(r[call], RoleOperator) {
			err = fmt.Errorf("%w. To obtain one, run `ashlar cert token --role operator` on a placement member, and the printed command on this server", err)
		}
	}
	if err != nil {
		return ashlar.E(call, "", ashlar.Denied, err)
	}
	return nil
}

func list(roles []Role) string {
	var names []string
	for _, r := range roles {
		names = append(names, string(r))
	}
	if len(names) == 0 {
		return "nobody"
	}
	return strings.Join(names, " or ")
}

// callerOf returns who is at the other end. A certificate that the CA did not sign passed the
// handshake as that of a joiner.
func callerOf(state *tls.ConnectionState) (Subject, error) {
	if len(state.PeerCertificates) == 0 {
		return Subject{}, fmt.Errorf("the caller has no certificate")
	}
	cert := state.PeerCertificates[0]
	if selfSigned(cert) {
		return Subject{Role: RoleJoiner}, nil
	}
	return SubjectOf(cert)
}

// Caller returns the TLS state of the connection that a gRPC call came over, or nil if it is unencrypted.
func Caller(ctx context.Context) *tls.ConnectionState {
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			return &info.State
		}
	}
	return nil
}

// CallerAddr is the address that a gRPC call came from, empty if it is not known.
func CallerAddr(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr.String()
	}
	return ""
}

// method is the last part of a gRPC method's name.
func method(full string) string { return full[strings.LastIndexByte(full, '/')+1:] }

// guards are the interceptors that enforce the rules.
func (r Rules) guards() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := r.Check(method(info.FullMethod), Caller(ctx)); err != nil {
				return nil, Status(err)
			}
			return next(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := r.Check(method(info.FullMethod), Caller(stream.Context())); err != nil {
				return Status(err)
			}
			return next(srv, stream)
		}),
	}
}
