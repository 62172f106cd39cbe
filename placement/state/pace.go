package state

import (
	"time"

	"ashlar/placement/topology"
)

// Each map is written to the quorum and sent to every host and gateway, so the rate of maps is
// limited. A few are written at once. After that, changes that can wait share one map, at the pace
// that these constants allow. That bounds the cost of a network that makes hundreds of hosts flap for
// hours.
const (
	// mapsAtOnce may be written without a pause.
	mapsAtOnce = 32
	// mapBytesPerSecond and mapPauseMax bound the pause between maps after that:
	// 5 s with 400 hosts and 7,600 disks.
	mapBytesPerSecond = 128 << 10
	mapPauseMax       = 10 * time.Second
	// changeShare shortens that pause after a map that was written as a change. Some pause remains,
	// because everybody still has to decode the new map.
	changeShare = 8
)

// pace is a token bucket of the maps that may be written now.
type pace struct {
	spare float64
	at    time.Time     // as of when
	pause time.Duration // the time that earns one more map
}

func newPace(now time.Time) pace { return pace{spare: mapsAtOnce, at: now} }

func (p *pace) pass(now time.Time) {
	if d := now.Sub(p.at); d > 0 && p.pause > 0 {
		p.spare = min(mapsAtOnce, p.spare+float64(d)/float64(p.pause))
	}
	p.at = now
}

func (p *pace) wrote(m *topology.Map) {
	// An estimate of the encoded size.
	bytes := 100*len(m.Hosts) + 60*len(m.Disks) + 36*len(m.Groups) + 40*len(m.Shards)
	p.pause = min(time.Duration(bytes)*time.Second/mapBytesPerSecond, mapPauseMax)
	p.spare = max(0, p.spare-1)
}

// WroteLittle notes that the last map was written as a change, so that the next one may come sooner.
func (s *Machine) WroteLittle() { s.pace.pause /= changeShare }

// Hurry makes the pending changes due now, because a caller waits for them.
func (s *Machine) Hurry() { s.urgent = s.next != nil }
