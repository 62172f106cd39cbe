package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"

	"ashlar"
)

const (
	// localSendBytes is asked for as the socket's buffer. The kernel grants up to net.core.wmem_max.
	localSendBytes = ashlar.MiB
	// gatherMax is the longest write that is cheaper to copy than to send by itself.
	gatherMax = 16 * ashlar.KiB
)

// LocalConn is an authenticated, unencrypted connection between a gateway and the daemon on its
// server. One goroutine writes at a time.
type LocalConn struct {
	net.Conn
	socket *net.UnixConn
	state  *tls.ConnectionState
	secure *TLSConn // through which a revocation closes the socket; nil without certificates
	window *Window  // nil if the system provides none
	out    pairConn
	closed atomic.Bool

	gathered *block // nil unless writes are gathered
	pending  int
}

func newLocalConn(raw net.Conn) *LocalConn {
	conn := raw.(*net.UnixConn)
	_ = conn.SetWriteBuffer(localSendBytes) // the default works too
	return &LocalConn{Conn: raw, socket: conn, out: pairConn{conn}}
}

// State returns the result of the handshake. It is nil on a gateway without certificates.
func (c *LocalConn) State() *tls.ConnectionState { return c.state }

// Write implements net.Conn.
func (c *LocalConn) Write(p []byte) (int, error) {
	if c.gathered != nil && len(p) <= gatherMax && c.pending+len(p) <= blockBytes {
		c.pending += copy(c.gathered[c.pending:], p)
		return len(p), nil
	}
	if c.pending == 0 {
		return c.out.Write(p)
	}
	head := c.gathered[:c.pending]
	c.pending = 0
	if _, err := c.out.writeBoth(head, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// gather sends the short writes of write together with the next long one, or when write returns.
func (c *LocalConn) gather(write func() error) (err error) {
	c.gathered = blocks.Get().(*block)
	defer func() {
		if c.pending > 0 {
			_, failed := c.out.Write(c.gathered[:c.pending])
			err = errors.Join(err, failed)
		}
		blocks.Put(c.gathered)
		c.gathered, c.pending = nil, 0
	}()
	return write()
}

// Close implements net.Conn.
func (c *LocalConn) Close() error {
	if c.secure != nil {
		c.secure.forget()
	}
	if c.window != nil && !c.closed.Swap(true) {
		c.window.Release()
	}
	return c.socket.Close()
}
