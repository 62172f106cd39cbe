// Package netline puts distance between the nodes of a network.Network.
//
// A line carries the IP packets between two nodes through this process, by way of a TUN device in each. So TCP meets
// a real delay, queue and loss, and the kernel needs no netem. A cut of the network also applies to its lines.
// The package knows nothing of what the nodes run, except for the zones of a dev cluster (zones.go).
// `ashlar bench zones` and the test rigs call it. It needs root.
package netline

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"

	"ashlar/tools/network"
)

const (
	// A packet that would wait longer than queueMax for a line with a limited rate is dropped.
	queueMax = 100 * time.Millisecond
	// packetsMax bounds the packets under way in one direction.
	packetsMax = 1 << 14
	// sleepMin lets packets share a timer: one for each would cost a core.
	sleepMin = 2 * time.Millisecond
)

// Options are the properties of a line that do not change.
type Options struct {
	// Pass, if set, sees every packet and may change it. If it returns false, the packet is lost.
	Pass func(packet []byte) bool
	// CongestionControl is the algorithm of TCP on the line, such as "cubic". Empty means this machine's default.
	// Connections that are already open keep theirs.
	CongestionControl string
}

// Line joins two nodes. Its fields may be changed at any time.
type Line struct {
	// Delay is the time.Duration that a packet takes in either direction.
	Delay atomic.Int64
	// Rate is in bytes a second for each direction. Zero means no limit.
	Rate atomic.Int64
	// Forth counts the bytes that were carried from the first node to the second, and Back the others.
	Forth, Back atomic.Int64

	ends    [2]*os.File
	running sync.WaitGroup
}

// Join routes all traffic between two nodes over a new line, including that of open connections.
func Join(n *network.Network, a, b string, o Options) (_ *Line, err error) {
	l := &Line{}
	if l.ends[0], err = openEnd(n, a, b, o); err != nil {
		return nil, err
	}
	if l.ends[1], err = openEnd(n, b, a, o); err != nil {
		l.ends[0].Close()
		return nil, err
	}
	l.carry(l.ends[0], l.ends[1], passes(n, a, b, o), &l.Forth)
	l.carry(l.ends[1], l.ends[0], passes(n, b, a, o), &l.Back)
	return l, nil
}

// passes returns the filter of one direction.
func passes(n *network.Network, from, to string, o Options) func(packet []byte) bool {
	return func(packet []byte) bool { return !n.IsCut(from, to) && (o.Pass == nil || o.Pass(packet)) }
}

// Close removes the line. The nodes then reach each other directly again.
func (l *Line) Close() {
	l.ends[0].Close()
	l.ends[1].Close()
	l.running.Wait()
}

// openEnd returns the file with the packets that a node sends to its peer.
func openEnd(n *network.Network, node, peer string, o Options) (*os.File, error) {
	tun := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: "to-" + peer}, Mode: netlink.TUNTAP_MODE_TUN, Flags: netlink.TUNTAP_NO_PI, Queues: 1, NonPersist: true}
	var err error
	entered := n.Enter(node, func() {
		if err = netlink.LinkAdd(tun); err != nil {
			return
		}
		route := &netlink.Route{
			LinkIndex: tun.Index, Scope: netlink.SCOPE_LINK, Congctl: o.CongestionControl,
			Src: net.ParseIP(n.IP(node)), Dst: netlink.NewIPNet(net.ParseIP(n.IP(peer))),
		}
		if err = errors.Join(netlink.LinkSetTxQLen(tun, packetsMax), netlink.LinkSetUp(tun), netlink.RouteAdd(route)); err != nil {
			tun.Fds[0].Close()
		}
	})
	if err := errors.Join(entered, err); err != nil {
		return nil, fmt.Errorf("line from %s to %s: %w", node, peer, err)
	}
	return tun.Fds[0], nil
}

// carry starts the goroutines of one direction. They end when the line is closed.
func (l *Line) carry(from, to *os.File, pass func([]byte) bool, carried *atomic.Int64) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, packetsMax) // closed by the reader
	l.running.Go(func() {
		defer close(queue)
		buf, free := make([]byte, 1<<16), time.Now()
		for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
			now := time.Now()
			if wait := max(free.Sub(now), 0); wait <= queueMax && pass(buf[:n]) {
				free = now.Add(wait + l.timeToSend(n))
				queue <- packet{bytes.Clone(buf[:n]), free.Add(time.Duration(l.Delay.Load()))}
			}
		}
	})
	l.running.Go(func() {
		for p := range queue {
			if wait := time.Until(p.due); wait > 0 {
				time.Sleep(max(wait, sleepMin))
			}
			carried.Add(int64(len(p.data)))
			_, _ = to.Write(p.data) // it fails once the line is closed
		}
	})
}

func (l *Line) timeToSend(bytes int) time.Duration {
	if rate := l.Rate.Load(); rate > 0 {
		return time.Duration(bytes) * time.Second / time.Duration(rate)
	}
	return 0
}
