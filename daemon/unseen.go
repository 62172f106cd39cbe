package daemon

import (
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// mapLagMax exceeds the time in which the map shows what the quorum has heard.
const mapLagMax = 10 * time.Second

// restoreSigns tells whether disks may have gone back in time although the map does not show that yet.
type restoreSigns struct {
	mu sync.Mutex
	// heard is the quorum's last response before the latest heartbeat.
	heard time.Time
	// noResponse says that the heartbeat before the latest got no response.
	noResponse bool
	// reported is the time by which the map shows the last older disk that this host has reported.
	reported time.Time
	// outage caches the result of beyondTolerance for the map looked.
	looked *topology.Map
	outage bool
}

// beat is told of each heartbeat before it is sent: when the quorum last responded, and whether
// the heartbeat reports that a disk was set back.
func (s *restoreSigns) beat(heard time.Time, setBack bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noResponse, s.heard = !heard.IsZero() && heard.Equal(s.heard), heard
	if setBack {
		s.reported = time.Now().Add(mapLagMax)
	}
}

// unseen reports whether disks may have been restored from older copies without the map showing it. That is so
// if the map is from before this run of the host or gets no updates, if a local disk has just gone back in
// time, or if enough disks are offline to make a stripe unreadable.
func (s *restoreSigns) unseen(m *topology.Map, id ashlar.HostID, boot ashlar.BootID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if self := m.Host(id); self == nil || self.Boot != boot || s.noResponse || time.Now().Before(s.reported) {
		return true
	}
	if m != s.looked {
		s.looked, s.outage = m, beyondTolerance(m)
	}
	return s.outage
}

// beyondTolerance reports whether a placement group has more positions offline than one of its codes tolerates.
func beyondTolerance(m *topology.Map) bool {
	for t := range m.TableCount() {
		groups := m.View(t).Groups
		for _, code := range m.Table(t).Codes() {
			if slices.ContainsFunc(groups, func(g topology.Group) bool { return offlinePositions(m, &g, code) > int(code.M) }) {
				return true
			}
		}
	}
	return false
}

func offlinePositions(m *topology.Map, g *topology.Group, code ashlar.Code) (n int) {
	for i, disk := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
		if f := g.Fill(i); !m.Live(disk) || f != nil && !m.Live(f.From) {
			n++
		}
	}
	return n
}
