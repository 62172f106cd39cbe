package state

import (
	"errors"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// SetDiskKeys replaces the sealed keys of a version. Names must be the key that the map has, if it has one.
// Repeating it is no error. Errors: Stale, Invalid, and Unavailable while a host might have a newer version.
func (s *Machine) SetDiskKeys(now time.Time, version uint64, sealed, names string) error {
	const op = "placement: set the keys of the data disks"
	m := s.Map()
	switch have := m.Keys; {
	case sealed == "" || len(sealed) > topology.SealedKeysBytesMax || len(names) != topology.NamesKeyBytes:
		return ashlar.E(op, "", ashlar.Invalid, errors.New("a key has a wrong length"))
	case have.Names != "" && have.Names != names:
		return ashlar.E(op, "", ashlar.Stale, errors.New("the cluster has another key for names"))
	case have.Sealed == sealed:
		set(s, func(m *topology.Map) *string { return &m.Keys.Names }, names)
	case have.Version != version:
		return ashlar.E(op, "", ashlar.Stale, errors.New("the keys have changed meanwhile"))
	case !m.Supports(topology.Level7):
		return ashlar.E(op, "", ashlar.Unavailable, errors.New("not all services are upgraded"))
	case !s.allDisksHave(0):
		return ashlar.E(op, "", ashlar.Unavailable, errors.New("not all hosts have reported their keys"))
	default:
		keys := &s.edit().Keys
		keys.Version, keys.Sealed, keys.Names = max(version+1, uint64(max(now.UnixMicro(), 0))), sealed, names
	}
	s.urgent = true
	return nil
}

// hearKeys takes newer keys from a host's disks: the map may have gone back in time, or come from a backup.
func (s *Machine) hearKeys(mem *heard, held topology.DiskKeys) {
	mem.keysHeld, mem.keysStored = held.Version, held.Stored
	if held.Version > s.Map().Keys.Version && held.Sealed != "" {
		keys := &s.edit().Keys
		keys.Version, keys.Sealed, s.urgent = held.Version, held.Sealed, true
	}
	s.confirmKeys()
}

// confirmKeys records that the disks have the newest keys. From then on they may hide names.
func (s *Machine) confirmKeys() {
	m := s.Map()
	if m.Keys.Version == 0 || m.Keys.Current() || !m.Supports(topology.Level7) || !s.allDisksHave(m.Keys.Version) {
		return
	}
	m = s.edit()
	m.Keys.Stored, s.urgent = m.Keys.Version, true
	m.Stored |= topology.StoresHiddenNames
}

// allDisksHave reports whether there are online hosts with working disks, and all have reported at least this
// version, and none that the map lacks.
func (s *Machine) allDisksHave(version uint64) (some bool) {
	m := s.Map()
	for _, d := range m.Disks {
		if h := m.Host(d.Host); h == nil || h.State != topology.HostUp || d.State != topology.DiskUp {
			continue
		}
		if mem := s.heard[d.Host]; mem == nil || mem.keysStored < version || mem.keysHeld > m.Keys.Version {
			return false
		}
		some = true
	}
	return some
}

// SetAlerts keeps Map.Alerts.
func (s *Machine) SetAlerts(settings string) {
	set(s, func(m *topology.Map) *string { return &m.Alerts }, settings)
}
