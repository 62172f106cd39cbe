package state

import (
	"fmt"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// The operator's commands about hosts that are down, or will be.

// MaintenanceMax bounds a maintenance, and the time before a host is marked out.
const MaintenanceMax = 30 * 24 * time.Hour

// The end of a maintenance is a wall-clock time, because it has to outlast a leader.
func inMaintenance(h *topology.Host, now time.Time) bool { return now.Round(0).Before(h.Maintenance) }

// endMaintenance forgets a maintenance that has expired, once its host is up.
func (s *Machine) endMaintenance(now time.Time) {
	for i := range s.Map().Hosts {
		if h := &s.Map().Hosts[i]; h.State == topology.HostUp && !h.Maintenance.IsZero() && !inMaintenance(h, now) {
			s.edit().Hosts[i].Maintenance = time.Time{}
		}
	}
}

// expected caches expectedDown for a map until it is edited.
type expected struct {
	of    *topology.Map
	hosts map[ashlar.HostID]bool
}

// expectedDown returns the hosts whose silence is no sign of a partition: an operator has
// put them into maintenance, or drains all their disks.
func (s *Machine) expectedDown() map[ashlar.HostID]bool {
	m := s.Map()
	if s.expected.of == m {
		return s.expected.hosts
	}
	hosts := map[ashlar.HostID]bool{}
	for _, d := range m.Disks {
		all, seen := hosts[d.Host]
		hosts[d.Host] = d.Drain && (all || !seen)
	}
	for _, h := range m.Hosts {
		hosts[h.ID] = hosts[h.ID] || !h.Maintenance.IsZero()
	}
	s.expected = expected{m, hosts}
	return hosts
}

// oldestReport is zero if a host that is up has not reported to this machine.
func (s *Machine) oldestReport() time.Time {
	oldest := s.ticked
	for _, h := range s.Map().Hosts {
		switch mem := s.heard[h.ID]; {
		case h.State != topology.HostUp:
		case mem == nil:
			return time.Time{}
		case mem.at.Before(oldest):
			oldest = mem.at
		}
	}
	return oldest
}

// positions finds hosts in the map by name.
func (s *Machine) positions(op string, names []string) ([]int, error) {
	if len(names) == 0 {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("no host is named"))
	}
	byName := make(map[string]int, len(s.Map().Hosts))
	for i, h := range s.Map().Hosts {
		byName[h.Name] = i
	}
	all := make([]int, len(names))
	for k, name := range names {
		i, ok := byName[name]
		if !ok {
			return nil, ashlar.E(op, name, ashlar.Invalid, fmt.Errorf("there is no such host"))
		}
		all[k] = i
	}
	return all, nil
}

// Maintain keeps hosts and their disks from being marked out for a duration from now, in the
// place of any earlier one. Zero ends the maintenance. Hosts that are out already are skipped;
// it is Denied if all are.
func (s *Machine) Maintain(now time.Time, names []string, d time.Duration) error {
	const op = "placement: maintenance"
	if d < 0 || d > MaintenanceMax {
		return ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("a maintenance of %v: want at most %v", d, MaintenanceMax))
	}
	hosts, err := s.positions(op, names)
	if err != nil {
		return err
	}
	out := 0
	for _, i := range hosts {
		switch h := &s.Map().Hosts[i]; {
		case h.State == topology.HostOut:
			out++
		case d > 0:
			s.edit().Hosts[i].Maintenance = now.Round(0).Add(d)
		case !h.Maintenance.IsZero():
			s.edit().Hosts[i].Maintenance = time.Time{}
		}
	}
	if d > 0 && out == len(hosts) {
		return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("%s is already marked out, and its rebuild has begun: bring it back first", names[0]))
	}
	return nil
}

// DeclareLost marks hosts out at once, even if a partition is suspected or they are in
// maintenance. It is Denied, and changes nothing, if one of them is up.
func (s *Machine) DeclareLost(now time.Time, names []string) error {
	const op = "placement: declare lost"
	hosts, err := s.positions(op, names)
	if err != nil {
		return err
	}
	for _, i := range hosts {
		if h := &s.Map().Hosts[i]; h.State == topology.HostUp {
			return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("%s is up: empty it with `ashlar host drain %s` instead", h.Name, h.Name))
		}
	}
	for _, i := range hosts {
		if s.Map().Hosts[i].State == topology.HostDown {
			s.setHostState(i, topology.HostOut, now)
		}
		set(s, func(m *topology.Map) *bool { return &m.Hosts[i].Lost }, true)
	}
	s.seats.tried = time.Time{}
	return nil
}

func (s *Machine) declaredLost(r topology.Replica) bool {
	h := s.Map().Host(r.Host)
	return h != nil && h.Lost
}

// SetOutAfter sets how long a host may be down before it is marked out.
func (s *Machine) SetOutAfter(d time.Duration) error {
	if least := s.Map().Settings.DownAfter; d < least || d > MaintenanceMax {
		return ashlar.E("placement: set out-after", "", ashlar.Invalid, fmt.Errorf("%v is out of range: want %v (down-after) to %v", d, least, MaintenanceMax))
	}
	set(s, func(m *topology.Map) *time.Duration { return &m.Settings.OutAfter }, d)
	return nil
}
