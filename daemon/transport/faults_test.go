package transport_test

import (
	"net"
	"sync"
	"sync/atomic"
	"time"

	"ashlar/daemon/transport"
)

// direction is that of bytes on a connection.
type direction int

const (
	toHost direction = iota
	fromHost
)

func (d direction) String() string { return [...]string{"to the host", "from the host"}[d] }

// faultKind is what happens to one byte.
type faultKind string

const (
	cut    faultKind = "cut"    // the connection ends before it
	flip   faultKind = "flip"   // one of its bits changes
	pause  faultKind = "pause"  // it waits, and then continues
	cancel faultKind = "cancel" // it waits, and the caller gives up
)

// fault applies to the byte at an offset, counted over all connections of a network.
type fault struct {
	kind      faultKind
	direction direction
	offset    int64

	reached chan struct{} // closed by the network
	resume  chan struct{} // closed by the test
}

// network stands between a caller and its connections. It counts their bytes, and has one fault.
type network struct {
	fault atomic.Pointer[fault]
	bytes [2]atomic.Int64
	open  atomic.Int32 // connections that the caller has not closed
}

// arm restarts the counts. The fault may be nil.
func (n *network) arm(f *fault) {
	n.bytes[toHost].Store(0)
	n.bytes[fromHost].Store(0)
	n.fault.Store(f)
}

// callersEnd has the window of the connection behind it.
type callersEnd struct {
	net.Conn
	far    net.Conn
	closed func()
}

func (c *callersEnd) NetConn() net.Conn { return transport.AsLocal(c.far) }

func (c *callersEnd) Close() error {
	c.closed()
	c.far.Close()
	return c.Conn.Close()
}

// through returns a connection whose bytes pass the network on their way to far and back.
func (n *network) through(far net.Conn) net.Conn {
	caller, near := net.Pipe()
	n.open.Add(1)
	end := func() { near.Close(); far.Close() }
	go n.pump(toHost, near, far, end)
	go n.pump(fromHost, far, near, end)
	return &callersEnd{Conn: caller, far: far, closed: sync.OnceFunc(func() { n.open.Add(-1) })}
}

// flipPatience ends a connection on which a changed length makes both ends wait for each other. If it
// strikes too early, the fault is a cut, which the test accepts as well.
const flipPatience = 30 * time.Millisecond

// pump ends with its source. It ignores a failed write: a host may respond and hang up before it has read all.
func (n *network) pump(d direction, from, to net.Conn, end func()) {
	defer end()
	buf := make([]byte, 32<<10) // as a socket's buffer does, it takes a packet of a pipe at once
	for {
		got, err := from.Read(buf)
		if err != nil {
			return
		}
		b := buf[:got]
		before := n.bytes[d].Add(int64(got)) - int64(got)
		if f := n.fault.Load(); f != nil && f.direction == d && before <= f.offset && f.offset < before+int64(got) {
			at := f.offset - before
			if at > 0 {
				to.Write(b[:at])
			}
			b = b[at:]
			close(f.reached)
			switch f.kind {
			case cut:
				return
			case flip:
				b[0] ^= 1 << (f.offset % 8)
				time.AfterFunc(flipPatience, end)
			default:
				<-f.resume
			}
		}
		to.Write(b)
	}
}
