//go:build integration && slowlink

package outage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"ashlar/tools/network"
)

const (
	mbit = 125_000 // bytes a second
	// A packet that would wait longer than queueMax is dropped.
	oneWayDelay, queueMax = 40 * time.Millisecond, 100 * time.Millisecond
)

// lineAddresses are those of the ends of a line. They exist only in the namespaces of its nodes.
var lineAddresses = map[string]net.IP{"east": net.IPv4(192, 0, 2, 1), "west": net.IPv4(192, 0, 2, 2)}

// line carries IP packets between two nodes, so TCP meets a real delay, queue and loss. It needs no netem.
type line struct {
	rate atomic.Int64
	// While it is silent, packets vanish. While it is resetting, each one ends its connection.
	silent, resetting atomic.Bool
	// The bytes that it has carried from east to west, and back.
	forth, back atomic.Int64
}

func newLine(t *testing.T, n *network.Network) *line {
	l, east, west := &line{}, lineEnd(t, n, "east"), lineEnd(t, n, "west")
	l.rate.Store(2 * mbit)
	var running sync.WaitGroup
	running.Go(func() { l.carry(east, west, &l.forth) })
	running.Go(func() { l.carry(west, east, &l.back) })
	t.Cleanup(func() {
		east.Close()
		west.Close()
		running.Wait()
	})
	return l
}

func lineEnd(t *testing.T, n *network.Network, node string) *os.File {
	tun := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: "line"}, Mode: netlink.TUNTAP_MODE_TUN, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	address := &netlink.Addr{IPNet: &net.IPNet{IP: lineAddresses[node], Mask: net.CIDRMask(30, 32)}}
	var err error
	entered := n.Enter(node, func() {
		err = errors.Join(netlink.LinkAdd(tun), netlink.AddrAdd(tun, address), netlink.LinkSetTxQLen(tun, 10_000), netlink.LinkSetUp(tun))
	})
	if err := errors.Join(entered, err); err != nil {
		t.Fatal(err)
	}
	return tun.Fds[0]
}

func (l *line) carry(from, to *os.File, carried *atomic.Int64) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 1<<15) // closed by the reader
	go func() {
		defer close(queue)
		buf, free := make([]byte, 1<<16), time.Now()
		for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
			now := time.Now()
			if wait := max(free.Sub(now), 0); wait <= queueMax && !l.silent.Load() {
				free = now.Add(wait + time.Duration(n)*time.Second/time.Duration(l.rate.Load()))
				queue <- packet{bytes.Clone(buf[:n]), free.Add(oneWayDelay)}
			}
		}
	}()
	for p := range queue {
		if wait := time.Until(p.due); wait > 0 {
			time.Sleep(max(wait, 2*time.Millisecond)) // a timer for each packet would cost a core
		}
		if l.resetting.Load() {
			setReset(p.data)
		}
		carried.Add(int64(len(p.data)))
		_, _ = to.Write(p.data) // it fails when the test ends
	}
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
