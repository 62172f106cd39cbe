//go:build integration && slowlink

package outage

import (
	"encoding/binary"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/tools/internal/cluster/netline"
	"ashlar/tools/network"
)

const (
	mbit        = 125_000 // bytes a second
	oneWayDelay = 40 * time.Millisecond
)

// line joins the nodes east and west.
type line struct {
	*netline.Line
	// While it is silent, packets vanish. While it is resetting, each one ends its connection.
	silent, resetting atomic.Bool
}

func newLine(t *testing.T, n *network.Network) *line {
	l := &line{}
	var err error
	l.Line, err = netline.Join(n, "east", "west", netline.Options{Pass: l.pass})
	noError(t, err)
	t.Cleanup(l.Close)
	l.Delay.Store(int64(oneWayDelay))
	l.Rate.Store(2 * mbit)
	return l
}

func (l *line) pass(packet []byte) bool {
	if l.resetting.Load() {
		setReset(packet)
	}
	return !l.silent.Load()
}

// setReset sets the flag RST in a TCP packet, and adjusts its checksum (RFC 1624).
func setReset(p []byte) {
	const plainIPv4, protocolAt, tcp, flagsAt, rst, sumAt = 0x45, 9, 6, 33, 4, 36
	if p[0] != plainIPv4 || p[protocolAt] != tcp || p[flagsAt]&rst != 0 {
		return
	}
	p[flagsAt] |= rst
	sum := uint32(^binary.BigEndian.Uint16(p[sumAt:])) + rst
	binary.BigEndian.PutUint16(p[sumAt:], ^uint16(sum+sum>>16))
}
