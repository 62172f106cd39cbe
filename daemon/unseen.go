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
	// unanswered: the heartbeat before the latest got no response. Until reported, a set-back may not be in the map.
	noResponse bool
	reported   time.Time
	// outage is what beyondTolerance says of looked.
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

// unseen reports whether the map may lack a restore: it is from before this run of the host or gets no
// updates, a disk of the host was just set back, or disks are offline that can take a stripe with them.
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
