package transport

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
)

// GatherConn is a connection below a TLS server that can send many records with one system call.
// It holds memory only during Gather, and for what ReadAhead has let it read.
type GatherConn struct {
	net.Conn
	blocks stream
	ahead  atomic.Int32

	mu       sync.Mutex
	flushing bool
	late     []byte // what TLS wrote by itself meanwhile: an alert, or a few key updates
}

// NewGatherConn wraps conn.
func NewGatherConn(conn net.Conn) *GatherConn {
	return &GatherConn{Conn: conn, blocks: stream{Conn: conn}}
}

// NetConn returns the wrapped connection.
func (c *GatherConn) NetConn() net.Conn { return c.Conn }

// ReadAhead receives many records with one system call, until end is called.
func (c *GatherConn) ReadAhead() (end func()) {
	c.ahead.Add(1)
	return func() { c.ahead.Add(-1) }
}

// Read implements net.Conn.
func (c *GatherConn) Read(p []byte) (int, error) {
	c.blocks.more = c.ahead.Load() > 0
	return c.blocks.Read(p)
}

// Write implements net.Conn. It does not wait for the end of a Gather: TLS sees no write in
// progress then, so its Close would wait 5 s to send an alert to a client that has stopped reading.
func (c *GatherConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if c.flushing {
		defer c.mu.Unlock()
		c.late = append(c.late, p...)
		return len(p), nil
	}
	c.mu.Unlock()
	return c.blocks.Write(p)
}

// Gather sends what write writes in blocks of about 256 KiB, and the rest when write returns. If
// that fails it closes the connection, because TLS takes those records for sent.
func (c *GatherConn) Gather(write func() error) error {
	c.blocks.gather()
	err := write()
	if failed := c.flush(); failed != nil {
		return errors.Join(err, failed, c.Close())
	}
	return err
}

func (c *GatherConn) flush() error {
	c.mu.Lock()
	c.flushing = true
	c.mu.Unlock()
	err := c.blocks.flush()
	for {
		c.mu.Lock()
		late := c.late
		more := err == nil && len(late) > 0
		c.late, c.flushing = nil, more
		c.mu.Unlock()
		if !more {
			return err
		}
		_, err = c.Conn.Write(late)
	}
}
