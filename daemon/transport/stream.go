package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"

	"ashlar"
)

// TLS reads and writes records of 16 KiB, with two system calls for each to read and one to
// write. A stream between TLS and the network moves many at once.

// A block holds a write of 256 KiB with what TLS adds to it.
const blockBytes = 264 * ashlar.KiB

type block [blockBytes]byte

var blocks = sync.Pool{New: func() any { return new(block) }}

// stream is the connection that TLS speaks over. It holds a block only while bytes flow: most
// connections are idle.
type stream struct {
	net.Conn

	// What was read ahead; one goroutine reads at a time.
	unread []byte
	from   *block // that unread is a part of, if any
	more   bool   // the last read was full

	out struct {
		sync.Mutex
		b *block // nil unless writes are gathered
		n int
	}
}

// Peek reads one byte, and returns a connection whose Read returns it again.
func Peek(raw net.Conn) (net.Conn, byte, error) {
	b := make([]byte, 1)
	if _, err := raw.Read(b); err != nil {
		return nil, 0, err
	}
	return &stream{Conn: raw, unread: b}, b[0], nil
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	if len(s.unread) == 0 {
		if !s.more {
			n, err := s.Conn.Read(p)
			s.more = n > 0 && n == len(p)
			return n, err
		}
		s.from = blocks.Get().(*block)
		n, err := s.Conn.Read(s.from[:])
		s.unread, s.more = s.from[:n], n == len(s.from)
		if n == 0 {
			s.release()
			return 0, err
		}
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	if len(s.unread) == 0 {
		s.release()
	}
	return n, nil
}

func (s *stream) release() {
	if s.from != nil {
		blocks.Put(s.from)
		s.unread, s.from = nil, nil
	}
}

// Write implements net.Conn.
func (s *stream) Write(p []byte) (int, error) {
	s.out.Lock()
	defer s.out.Unlock()
	if s.out.n+len(p) > blockBytes {
		if err := s.flushLocked(); err != nil {
			return 0, err
		}
	}
	if s.out.b == nil || len(p) > blockBytes {
		return s.Conn.Write(p)
	}
	s.out.n += copy(s.out.b[s.out.n:], p)
	return len(p), nil
}

func (s *stream) gather() {
	s.out.Lock()
	defer s.out.Unlock()
	if s.out.b == nil {
		s.out.b = blocks.Get().(*block)
	}
}

func (s *stream) flush() error {
	s.out.Lock()
	defer s.out.Unlock()
	err := s.flushLocked()
	if s.out.b != nil {
		blocks.Put(s.out.b)
		s.out.b = nil
	}
	return err
}

func (s *stream) flushLocked() error {
	if s.out.n == 0 {
		return nil
	}
	_, err := s.Conn.Write(s.out.b[:s.out.n])
	s.out.n = 0
	return err
}

// TLSConn is a connection with TLS. One goroutine writes at a time.
type TLSConn struct {
	*tls.Conn
	// OnClose is called by each Close. Set it before the connection is used.
	OnClose func()

	below     *stream
	gathering bool // Gather flushes, not Write
}

// TLSServer is tls.Server. The connection may be one that Peek has returned.
func TLSServer(raw net.Conn, config *tls.Config) *TLSConn {
	below, peeked := raw.(*stream)
	if !peeked {
		below = &stream{Conn: raw}
	}
	return &TLSConn{Conn: tls.Server(below, config), below: below}
}

// TLSClient is tls.Client.
func TLSClient(raw net.Conn, config *tls.Config) *TLSConn {
	below := &stream{Conn: raw}
	return &TLSConn{Conn: tls.Client(below, config), below: below}
}

// Close implements net.Conn.
func (c *TLSConn) Close() error {
	c.forget()
	return c.Conn.Close()
}

func (c *TLSConn) forget() {
	if c.OnClose != nil {
		c.OnClose()
	}
}

// recordBytes is the most that TLS encrypts at once.
const recordBytes = 16 * ashlar.KiB

// Write implements net.Conn.
func (c *TLSConn) Write(p []byte) (int, error) {
	if len(p) <= recordBytes || c.gathering {
		return c.Conn.Write(p)
	}
	c.below.gather()
	n, err := c.Conn.Write(p)
	if err := errors.Join(err, c.below.flush()); err != nil {
		return 0, err
	}
	return n, nil
}

// Gather is for an HTTP handler whose server has ConnContext. What write sends over a connection
// with TLS leaves in blocks of about 256 KiB, and the rest when write returns.
func Gather(ctx context.Context, write func() error) error {
	switch c := ctx.Value(connKey{}).(type) {
	case *TLSConn:
		return c.gather(write)
	case *LocalConn:
		return c.gather(write)
	}
	return write()
}

func (c *TLSConn) gather(write func() error) (err error) {
	c.below.gather()
	c.gathering = true
	defer func() {
		c.gathering = false
		err = errors.Join(err, c.below.flush())
	}()
	return write()
}
