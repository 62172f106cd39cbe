package wire

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"time"

	"google.golang.org/grpc/credentials"
)

// An expired certificate can be used for one thing: asking for its renewal. The client names
// renewalName as the server in its handshake. A placement member then ignores expiry and revocation in
// the handshake and allows no call but Renew, which checks both and can explain a rejection.
const renewalName = "renewal.ashlar.internal"

// ForRenewal reports whether a connection was made only to renew a certificate, so that the
// handshake has not checked expiry and revocation.
func ForRenewal(state *tls.ConnectionState) bool { return state.ServerName == renewalName }

// RenewalCredentials are those of a gRPC client that only calls Renew. They work with an
// expired certificate.
func (id *Identity) RenewalCredentials() credentials.TransportCredentials {
	if id == nil {
		return id.Credentials()
	}
	return &grpcTLS{id: id, renewal: true}
}

func (id *Identity) renewalConfig() *tls.Config {
	c := id.clientConfig([]Role{RolePlacement})
	c.ServerName, c.ClientSessionCache = renewalName, nil
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		h := id.current()
		return &h.pair, id.usableAt(h, lastValid(h.pair.Leaf, id.now()))
	}
	return c
}

// lastValid returns now, or the certificate's expiry if that is earlier.
func lastValid(cert *x509.Certificate, now time.Time) time.Time {
	if now.After(cert.NotAfter) {
		return cert.NotAfter
	}
	return now
}

// OpenRenewable is OpenIdentity for a caller that renews its certificate, with Keep or Take:
// it also accepts one that has expired.
func OpenRenewable(dir, mode string, role Role, log *slog.Logger) (*Identity, error) {
	return openIdentity(dir, mode, role, log, true)
}

// Expired reports whether the certificate must be renewed before anybody accepts it.
func (id *Identity) Expired() bool { return id != nil && id.now().After(id.Certificate().NotAfter) }
