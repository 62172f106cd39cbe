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

// A host can be up for the quorum and useless for others: its link is slow, or cut towards
// its peers only. Who calls it notices. Such a host is asked last, and since nobody asks it
// then what was seen is forgotten within half a minute, and it gets another chance.
const (
	halfLife = 10 * time.Second
	// lagsFrom bad calls on, if they are most of them, a host lags.
	lagsFrom = 2.0
)

// pulses remembers how the calls to each host went.
type pulses struct {
	mu    sync.Mutex
	hosts map[ashlar.HostID]*pulse
}

// pulse counts calls; what is older counts less.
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

// Silent is asked about a call that stands still. It has the host probed, and reports whether the
// host is down or cannot be reached.
func (h *Hosts) Silent(id ashlar.HostID) bool {
	h.suspect(id)
	known := h.maps().Host(id)
	return known != nil && known.State != topology.HostUp || h.links.isDown(id, portBytes)
}

// peer connects the calls to a host with what is known of it.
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
