package stripe

import (
	"ashlar"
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
