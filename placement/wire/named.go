package wire

import (
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
)

// NamedServers is the organization of a CA whose servers are dialed by DNS names that begin with
// the names in their certificates.
const NamedServers = "Ashlar named servers"

// checkName rejects another server than the one at addr. A stale DNS record can lead to one that
// has taken over the IP address, and a pooled connection to it would outlast the record.
// Operators may use any name, because any member will do for them.
func (id *Identity) checkName(addr string, cert *x509.Certificate) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || !slices.Contains(cert.Issuer.Organization, NamedServers) || net.ParseIP(host) != nil || id.Self().Role == RoleOperator {
		return nil
	}
	if name, _, _ := strings.Cut(host, "."); name != cert.Subject.CommonName {
		return fmt.Errorf("%s responds at its IP address: the DNS record is stale or wrong", cert.Subject.CommonName)
	}
	return nil
}
