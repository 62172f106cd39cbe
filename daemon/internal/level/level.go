// Package level tells a daemon the feature level of another host.
//
// The cluster map has it, unless a placement member of versions 1 to 3 wrote the map last. Only
// then is the host probed, which tells versions 1 and 2 from later ones. Version 3 always probes,
// so the response to its probe is here too. The journal, the data check and rebuilds call this
// package. A feature of the whole cluster asks topology.Map.Supports.
package level

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// Probe is the request of wire.Checker to which version 3 and later releases respond with Reply.
const Probe, Reply = `{"Journal":1}`, "{}"

const probeMax = 2 * time.Second

// Hosts finds the levels of hosts. It is safe for concurrent use.
type Hosts struct {
	// Dial reaches a host.
	Dial func(ashlar.HostID) (wire.Pieces, error)

	probed sync.Map // ashlar.HostID to result
}

type result struct {
	boot  ashlar.BootID
	level topology.Level
}

// Of returns the level of a host, or 0 if it is not known and the host is offline or does not
// respond. A probe yields Level3 for any later release, and Level2 for version 1 too.
func (l *Hosts) Of(ctx context.Context, h *topology.Host) topology.Level {
	if h == nil {
		return 0
	}
	if h.Level != 0 {
		return h.Level
	}
	if r, ok := l.probed.Load(h.ID); ok && r.(result).boot == h.Boot {
		return r.(result).level
	}
	if h.State != topology.HostUp {
		return 0
	}
	level := topology.Level3
	if _, err := peer.Call(ctx, l.Dial, h.ID, probeMax, wire.Checker.CheckStripes, []byte(Probe)); unknownCall(err) {
		level = topology.Level2
	} else if err != nil {
		return 0
	}
	l.probed.Store(h.ID, result{h.Boot, level})
	return level
}

// Lacks reports whether a call failed because the host is below the level that introduced it.
func Lacks(h *topology.Host, since topology.Level, err error) bool {
	return h.Level < since && unknownCall(err)
}

// unknownCall reports whether an error is how an older release rejects a call that it does not know. With
// internal TLS, that is Denied.
func unknownCall(err error) bool {
	return ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.Denied)
}
