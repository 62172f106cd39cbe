package wire

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/transport"
	"ashlar/placement/topology"
)

// Backdate is how long before its issue a certificate is valid, because clocks differ.
const Backdate = 10 * time.Minute

// FirstIssued returns when the holder of a certificate joined. Renewals keep that time, in
// nanoseconds, as the serial number of the subject. For a certificate of an older release it
// is the time of its last renewal.
func FirstIssued(cert *x509.Certificate) time.Time {
	if ns, err := strconv.ParseInt(cert.Subject.SerialNumber, 10, 64); err == nil {
		return time.Unix(0, ns)
	}
	return cert.NotBefore.Add(min(Backdate, cert.NotAfter.Sub(cert.NotBefore)/2))
}

// CheckRevoked returns an error if one of the revocations covers the certificate.
func CheckRevoked(revoked []topology.Revocation, cert *x509.Certificate) error {
	who, err := SubjectOf(cert)
	if err != nil {
		return nil // a token, which has no name yet
	}
	for _, r := range revoked {
		if r.Name == who.Name && r.Role == string(who.Role) && !FirstIssued(cert).After(r.Until) {
			return fmt.Errorf("the certificate of %s was revoked on %s, by `ashlar host remove` or `ashlar cert revoke`: "+
				"to admit the server again, run `ashlar cert token --role %s` on a placement member and `ashlar cert join --replace` on the server",
				who, r.Until.UTC().Format(time.RFC3339), who.Role)
		}
	}
	return nil
}

// peers are the open connections of an identity, and the revocations that they must pass.
type peers struct {
	sync.Mutex
	epoch   ashlar.Epoch
	revoked []topology.Revocation
	open    map[*transport.TLSConn]*x509.Certificate
}

// Enforce applies the revocations of a map: it closes the connections of revoked certificates,
// with the calls that run on them, and rejects new ones.
func (id *Identity) Enforce(m *topology.Map) {
	if id == nil {
		return
	}
	p := &id.peers
	p.Lock()
	defer p.Unlock()
	if m.Epoch < p.epoch {
		return
	}
	p.epoch = m.Epoch
	if slices.Equal(p.revoked, m.Revoked) {
		return
	}
	p.revoked = m.Revoked
	for conn, cert := range p.open {
		if CheckRevoked(p.revoked, cert) != nil {
			conn.NetConn().Close() // not the TLS layer, which would wait for the peer
		}
	}
}

func (p *peers) check(cert *x509.Certificate) error {
	p.Lock()
	defer p.Unlock()
	return CheckRevoked(p.revoked, cert)
}

// add tracks a connection until it is closed. It checks again, because a map may have
// arrived during the handshake.
func (p *peers) add(conn *transport.TLSConn, cert *x509.Certificate) error {
	p.Lock()
	defer p.Unlock()
	if err := CheckRevoked(p.revoked, cert); err != nil {
		return err
	}
	if p.open == nil {
		p.open = map[*transport.TLSConn]*x509.Certificate{}
	}
	p.open[conn] = cert
	conn.OnClose = func() {
		p.Lock()
		defer p.Unlock()
		delete(p.open, conn)
	}
	return nil
}

func fromRevoked(all []topology.Revocation) (out []*Revocation) {
	for _, r := range all {
		out = append(out, &Revocation{Role: r.Role, Name: r.Name, UntilUnixNanos: nanos(r.Until)})
	}
	return out
}

func toRevoked(all []*Revocation) (out []topology.Revocation) {
	for _, r := range all {
		out = append(out, topology.Revocation{Role: r.GetRole(), Name: r.GetName(), Until: Time(r.GetUntilUnixNanos())})
	}
	return out
}
