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
func (s *Machine) noteCertificate(i int, hb Heartbeat) {
	name := hb.Certified
	if name == "" {
		return // no TLS, or forwarded by a member of an older release
	}
	if name == hb.Name {
		name = ""
	}
	set(s, func(m *topology.Map) *string { return &m.Hosts[i].Certified }, name)
}

// revokeRemoved catches up on hosts that an older release removed, or whose revocation an
// older leader dropped from the map: their disks still carry their names. It runs once in a
// term, when the hosts that are up have shown their certificates.
func (s *Machine) revokeRemoved(now time.Time) {
	if s.revokedRemoved || now.Sub(s.listening) <= s.Map().Settings.DownAfter {
		return
	}
	s.revokedRemoved = true
	for _, d := range s.Map().Disks {
		host, _, ok := strings.Cut(d.Name, "/")
		if ok && s.Map().Host(d.Host) == nil && !strings.HasSuffix(d.Name, replacedMark) && s.revocation(storageRole, host) < 0 {
			s.revokeUnused(now, host)
		}
	}
}
