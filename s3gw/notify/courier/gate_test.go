package courier

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// gate is what can go wrong between us and a target. What a client sends while the gate
// is shut waits in front of it, as with a server that is stopped, and goes through later.
type gate struct {
	mu    sync.Mutex
	open  chan struct{} // closed while the gate is open
	late  time.Duration // by how much all that a client sends is late
	cut   bool          // connections end
	conns map[*gatedConn]bool
}

func newGate() *gate {
	g := &gate{open: make(chan struct{}), conns: map[*gatedConn]bool{}}
	close(g.open)
	return g
}

// shut makes the target read everything and respond to nothing, or continue normally.
func (g *gate) shut(shut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	select {
	case <-g.open:
		if shut {
			g.open = make(chan struct{})
		}
	default:
		if !shut {
			close(g.open)
		}
	}
}

// cutAll ends all connections, and new ones at once until it is called with false.
func (g *gate) cutAll(cut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cut = cut
	for c := range g.conns {
		c.Conn.Close()
	}
}

// freeze makes the existing connections stop responding permanently. New ones work.
func (g *gate) freeze() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		c.frozen.Store(true)
	}
}

func (g *gate) delay(d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.late = d
}

// end closes all connections, frozen ones as well.
func (g *gate) end() {
	g.cutAll(true)
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		c.once.Do(func() { close(c.closed) })
	}
}

// listen is net.Listen behind the gate.
func (g *gate) listen(network, address string) (net.Listener, error) {
	ln, err := net.Listen(network, address)
	return &gated{ln, g}, err
}

type gated struct {
	net.Listener
	g *gate
}

func (l *gated) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &gatedConn{Conn: conn, g: l.g, closed: make(chan struct{})}
		l.g.mu.Lock()
		cut := l.g.cut
		if !cut {
			l.g.conns[c] = true
		}
		l.g.mu.Unlock()
		if !cut {
			return c, nil
		}
		conn.Close()
	}
}

type gatedConn struct {
	net.Conn
	g      *gate
	frozen atomic.Bool
	once   sync.Once
	closed chan struct{}
}

func (c *gatedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.g.mu.Lock()
	open, late := c.g.open, c.g.late
	c.g.mu.Unlock()
	if late > 0 {
		time.Sleep(late)
	}
	<-open
	if c.frozen.Load() {
		<-c.closed
	}
	return n, err
}

func (c *gatedConn) Write(p []byte) (int, error) {
	if c.frozen.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *gatedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	c.g.mu.Lock()
	delete(c.g.conns, c)
	c.g.mu.Unlock()
	return c.Conn.Close()
}

// proxy puts the gate before a server that listens by itself, and returns its address.
func (g *gate) proxy(t *testing.T, server func() string) string {
	t.Helper()
	ln, err := g.listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() { ln.Close(); g.shut(false); g.end(); all.Wait() })
	all.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer client.Close()
				back, err := net.Dial("tcp", server())
				if err != nil {
					return
				}
				defer back.Close()
				all.Go(func() { _, _ = io.Copy(client, back); client.Close() })
				_, _ = io.Copy(back, client)
			})
		}
	})
	return ln.Addr().String()
}
