package health

import (
	"fmt"
	"slices"
)

// Unauthenticated names, by role, the services that accept or make internal connections without
// a certificate. It is no health code: clusters on a trusted network run so on purpose, and
// their scripts and alerts expect no codes.
type Unauthenticated struct {
	// NoTLS have tls-mode = "off", or are of a release that needs no certificate.
	NoTLS map[string][]string `json:"no_tls,omitempty"`
	// Prefer have tls-mode = "prefer".
	Prefer map[string][]string `json:"tls_prefer,omitempty"`
}

// unauthenticated returns nil if all services require TLS.
func unauthenticated(all []Service) *Unauthenticated {
	u := &Unauthenticated{}
	for _, s := range all {
		var list *map[string][]string
		switch {
		case s.Certificate.Until.IsZero() && s.Role != "": // one without a role may be a command
			list = &u.NoTLS
		case s.TLSOptional:
			list = &u.Prefer
		default:
			continue
		}
		if *list == nil {
			*list = map[string][]string{}
		}
		role := s.Role
		if i, found := slices.BinarySearch((*list)[role], s.Name); !found {
			(*list)[role] = slices.Insert((*list)[role], i, s.Name)
		}
	}
	if u.NoTLS == nil && u.Prefer == nil {
		return nil
	}
	return u
}

func (u *Unauthenticated) String() string {
	text := "internal traffic is unauthenticated:"
	if u.NoTLS != nil {
		text += fmt.Sprintf(" no TLS on %s;", Version{Services: u.NoTLS}.where())
	}
	if u.Prefer != nil {
		text += fmt.Sprintf(" tls-mode = \"prefer\" on %s;", Version{Services: u.Prefer}.where())
	}
	return text + " see docs/tasks/security.md"
}
