package topology

import (
	"cmp"
	"time"
)

// Revocation invalidates the certificates of one role and name that were first issued until a
// time, and all their renewals. A server that joins later under the same name is not affected.
// Revocations are kept permanently, because an expired certificate may still be renewed.
type Revocation struct {
	Role, Name string
	Until      time.Time
}

// CertificateName returns the name in the host's certificate.
func (h *Host) CertificateName() string { return cmp.Or(h.Certified, h.Name) }
