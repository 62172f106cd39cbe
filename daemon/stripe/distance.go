package stripe

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/locate"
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

// zone returns the zone of this process, or an empty string.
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
	// lingerFactor is how many times as long as its fetch an overtaken read from another zone may take. A fetch needs
	// one round trip, and a new connection about so many: two handshakes, and TCP's slow start for a long piece.
	lingerFactor = 12
	// lingerMax is below the two seconds after which a call counts against its host, and not only its disk.
	lingerMax = 1500 * time.Millisecond
)

// isFar reports whether a piece, which has a live disk, is in another zone.
func (f *fetch) isFar(at locate.Places) bool {
	return f.c.distanceTo(f.m, at.Live[0].Host) == otherZone
}

// readContext returns the context for a read of a piece. A read from another zone can outlast the fetch: only
// endFarReads cancels it.
func (f *fetch) readContext(far bool) context.Context {
	if !far {
		return f.ctx
	}
	if f.far == nil {
		f.far, f.cancelFar = context.WithCancel(context.WithoutCancel(f.ctx))
	}
	return f.far
}

// endFarReads cancels the reads from other zones. If a hedge has overtaken them, they get time to finish first.
// Cancelling a read closes its connection, so the next fetch would be late on a new one, and be hedged again.
func (f *fetch) endFarReads(overtaken bool) {
	switch took := time.Since(f.began); {
	case f.far == nil:
	case overtaken:
		linger, cancel := context.WithTimeout(f.c.ctx, min(lingerFactor*took, lingerMax)-took)
		cancelFar := f.cancelFar
		context.AfterFunc(linger, func() { cancel(); cancelFar() })
	default:
		f.cancelFar()
	}
}
