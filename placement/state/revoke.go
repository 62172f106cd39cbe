package state

import (
	"slices"
	"strings"
	"time"

	"ashlar/placement/topology"
)

// storageRole is the role in the certificates of hosts.
const storageRole = "storage"

// Revoke invalidates the certificates of a role and name that were issued until now.
func (s *Machine) Revoke(now time.Time, role, name string) {
	now, m := now.Round(0).UTC(), s.edit()
	if i := s.revocation(role, name); i < 0 {
		m.Revoked = append(m.Revoked, topology.Revocation{Role: role, Name: name, Until: now})
	} else if now.After(m.Revoked[i].Until) {
		m.Revoked[i].Until = now
	}
}

func (s *Machine) revocation(role, name string) int {
	return slices.IndexFunc(s.Map().Revoked, func(r topology.Revocation) bool { return r.Role == role && r.Name == name })
}

// revokeUnused revokes the storage certificates of a name, unless a host of the map uses one:
// hosts may have been set up with copies of the same files.
func (s *Machine) revokeUnused(now time.Time, name string) {
	if !slices.ContainsFunc(s.Map().Hosts, func(h topology.Host) bool { return h.CertificateName() == name }) {
		s.Revoke(now, storageRole, name)
	}
}

// noteCertificate keeps the name in a host's certificate, which is needed when the host is gone.
func (s *Machine) noteCertificate(now time.Time, i int, hb Heartbeat) {
	name := hb.Certified
	if name == "" {
		return // no TLS
	}
	if name == hb.Name {
		name = ""
	}
	if s.Map().Hosts[i].Certified == name {
		return
	}
	s.edit().Hosts[i].Certified = name
	if s.Map().Supports(topology.Level7) { // its former certificate may be that of a removed host
		s.revokeRemoved(now)
	}
}

// revokeRemoved revokes the certificates of removed hosts, whose disks still carry their names. Versions 1
// and 2 did not, and no release does while another host uses the certificate. So all hosts that may return
// must have shown theirs.
func (s *Machine) revokeRemoved(now time.Time) {
	for _, d := range s.Map().Disks {
		host, _, ok := strings.Cut(d.Name, "/")
		if ok && s.Map().Host(d.Host) == nil && !strings.HasSuffix(d.Name, replacedMark) && s.revocation(storageRole, host) < 0 {
			s.revokeUnused(now, host)
		}
	}
}
