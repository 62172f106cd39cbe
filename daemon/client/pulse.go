package client

import (
	"math"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// A host can be up for the quorum and still be of no use to this process: its link is slow, or cut only towards
// its peers. Callers notice that from their failed and late calls, and then ask the host last. It gets few
// calls from then on, so its record fades within half a minute, and it is tried again.
const (
	// halfLife is the time in which a call loses half of its weight.
	halfLife = 10 * time.Second
	// lagsFrom is the least weight of bad calls at which a host lags. They must also be the majority.
	lagsFrom = 2.0
)

// pulses remembers how the calls to each host went.
type pulses struct {
	mu    sync.Mutex
	hosts map[ashlar.HostID]*pulse
}

// pulse is the weight of the recent calls to one host, and of those that failed or were late.
type pulse struct {
	bad, all float64
	at       time.Time
}

func (p *pulse) age(now time.Time) {
	f := math.Exp2(-now.Sub(p.at).Seconds() / halfLife.Seconds())
	p.bad, p.all, p.at = p.bad*f, p.all*f, now
}

func (p *pulses) note(id ashlar.HostID, timely bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[id]
	if h == nil {
		if timely {
			return // most hosts are never late
		}
		h = &pulse{at: now}
		p.hosts[id] = h
	}
	h.age(now)
	h.all++
	if !timely {
		h.bad++
	}
}

func (p *pulses) lags(id ashlar.HostID, now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.hosts[id]
	if h == nil {
		return false
	}
	h.age(now)
	if h.all < 0.01 {
		delete(p.hosts, id)
	}
	return h.bad >= lagsFrom && h.bad > h.all/2
}

// Lags reports whether most of the last calls to the host failed or took too long, or it
// cannot be reached.
func (h *Hosts) Lags(id ashlar.HostID) bool {
	return h.pulses.lags(id, time.Now()) || h.links.isDown(id, portBytes)
}

// Lagging lists the hosts that the map has up and that lag.
func (h *Hosts) Lagging() []ashlar.HostID {
	var all []ashlar.HostID
	h.pulses.mu.Lock()
	for id := range h.pulses.hosts {
		all = append(all, id)
	}
	h.pulses.mu.Unlock()
	m := h.maps()
	all = slices.DeleteFunc(all, func(id ashlar.HostID) bool {
		known := m.Host(id)
		return known == nil || known.State != topology.HostUp || !h.Lags(id)
	})
	slices.Sort(all)
	return all
}

// Silent is called while a call to the host makes no progress. It starts a probe, and reports whether the host
// is down or cannot be reached.
func (h *Hosts) Silent(id ashlar.HostID) bool {
	h.suspect(id)
	known := h.maps().Host(id)
	return known != nil && known.State != topology.HostUp || h.links.isDown(id, portBytes)
}

// peer returns the callbacks through which a connection reports its calls and learns that its host is down.
func (h *Hosts) peer(id ashlar.HostID) wire.Peer {
	return wire.Peer{
		Identity: h.identity,
		Down:     func() bool { return h.Silent(id) },
		Seen: func(timely bool) {
			h.pulses.note(id, timely, time.Now())
			if !timely {
				h.suspect(id)
			}
		},
	}
}
