package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"
)

// Limits for setting up a connection.
const (
	// HandshakeMax bounds one handshake.
	HandshakeMax = 10 * time.Second
	// RejectionLogEvery is how often a listener logs a rejected connection at most.
	RejectionLogEvery = 10 * time.Second
	handshakesMax     = 1024 // at once
)

type (
	stateKey struct{}
	connKey  struct{}
)

// ConnContext is for http.Server. It stores the result of a connection's handshake in the context of
// its requests, where StateOf finds it.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	if c, ok := conn.(*TLSConn); ok {
		state := c.ConnectionState()
		return context.WithValue(context.WithValue(ctx, connKey{}, c), stateKey{}, &state)
	}
	if c := AsLocal(conn); c != nil {
		return context.WithValue(context.WithValue(ctx, connKey{}, c), stateKey{}, c.state)
	}
	return ctx
}

// AsLocal returns the LocalConn that conn is, or that its method NetConn returns. Otherwise it is nil.
func AsLocal(conn net.Conn) *LocalConn {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = wrapper.NetConn()
	}
	local, _ := conn.(*LocalConn)
	return local
}

// StateOf returns the TLS state of the connection that a request came over, or nil if it is unencrypted.
func StateOf(ctx context.Context) *tls.ConnectionState {
	state, _ := ctx.Value(stateKey{}).(*tls.ConnectionState)
	return state
}

// Listen accepts the connections that begin returns. That closes those which it rejects.
func Listen(ln net.Listener, begin func(net.Conn) (net.Conn, error)) net.Listener {
	l := &listener{Listener: ln, begin: begin, begun: make(chan net.Conn), closed: make(chan struct{})}
	go l.run() // ends when the listener is closed
	return l
}

type listener struct {
	net.Listener
	begin  func(net.Conn) (net.Conn, error)
	begun  chan net.Conn
	closed chan struct{}
	once   sync.Once
	err    error // set before closed is
}

func (l *listener) run() {
	handshakes := make(chan struct{}, handshakesMax)
	for {
		raw, err := l.Listener.Accept()
		if err != nil {
			if tooMany := errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ECONNABORTED); tooMany {
				time.Sleep(10 * time.Millisecond)
				continue
			}
			l.end(err)
			return
		}
		handshakes <- struct{}{}
		go func() { // ends within HandshakeMax, or when the listener is closed
			defer func() { <-handshakes }()
			conn, err := l.begin(raw)
			if err != nil {
				return
			}
			select {
			case l.begun <- conn:
			case <-l.closed:
				conn.Close()
			}
		}()
	}
}

func (l *listener) end(err error) {
	l.once.Do(func() { l.err = err; close(l.closed) })
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.begun:
		return conn, nil
	case <-l.closed:
		return nil, l.err
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.end(net.ErrClosed)
	return l.Listener.Close()
}
