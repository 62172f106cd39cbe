package stripe

import (
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/histogram"
	"ashlar/placement/topology"
)

// distance orders the hosts by the time that a call to them takes.
type distance uint8

const (
	sameServer distance = iota
	sameZone
	otherZone
)

// InZone makes the reader prefer the copies in a zone. The function returns an empty string while that is unknown.
// Call InZone before the first read.
func (r *Reader) InZone(zone func() string) *Reader {
	r.c.gatewayZone = zone
	return r
}

// InZone makes the writer report its uploads to a host in a zone. The function returns an empty string while that
// is unknown. Call InZone before the first write.
func (w *Writer) InZone(zone func() string) *Writer {
	w.c.gatewayZone = zone
	return w
}

func (c *Coordinator) distanceTo(m *topology.Map, id ashlar.HostID) distance {
	if id == c.cfg.Local || c.local != nil && c.local(id) {
		return sameServer
	}
	if h := m.Host(id); h != nil && h.Zone == c.zone(m) {
		return sameZone
	}
	return otherZone
}

// zone returns that of this process, or an empty string.
func (c *Coordinator) zone(m *topology.Map) string {
	if c.gatewayZone != nil {
		return c.gatewayZone()
	}
	if h := m.Host(c.cfg.Local); h != nil {
		return h.Zone
	}
	return ""
}

const (
	// coldRoundTrips is what a read may need on a new connection: two handshakes, and TCP's slow start for a long piece.
	coldRoundTrips = 12
	// coldReadMax limits what a wrong estimate costs a read whose disk hangs.
	coldReadMax = 2 * time.Second
)

// roundTrip estimates that between zones from finished reads: it is the time by which the quickest reads from other
// zones exceed the quickest in this one. Busy disks hardly change that. The size of a read does, so each size class has
// its own estimate.
type roundTrip struct {
	mu        sync.Mutex
	near, far histogram.Histogram[histogram.Coarse]
}

// seen records a read that succeeded.
func (r *roundTrip) seen(from distance, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &r.near
	if from == otherZone {
		h = &r.far
	}
	h.Add(max(took, time.Microsecond))
	if h.Count() >= decayAt {
		h.Halve()
	}
}

// estimate is zero until reads of both kinds were seen.
func (r *roundTrip) estimate() time.Duration {
	const quickest = 5 // percent
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.near.Count() == 0 || r.far.Count() == 0 {
		return 0
	}
	return max(0, r.far.Percentile(quickest)-r.near.Percentile(quickest))
}

// distanceExplains reports whether a fetch may be late only because of a new connection to another zone. A hedge would
// not help then. Its loser is cancelled, which closes a connection, so the next fetch would be late for the same reason.
func (f *fetch) distanceExplains(waited time.Duration) bool {
	for i := range f.need {
		if f.own[i] != flying {
			continue
		}
		if now := f.reads[i].now.Load(); now != nil && now.distance == otherZone {
			return waited < min(coldRoundTrips*f.c.roundTrips[sizeClass(f.cols.Len())].estimate(), coldReadMax)
		}
	}
	return false
}
