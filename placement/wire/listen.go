package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"
)

type (
	stateKey struct{}
	connKey  struct{}
)

// ConnContext is for http.Server. It stores the result of a connection's handshake in the context of
// its requests, where StateOf finds it.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	switch c := conn.(type) {
	case *secureConn:
		state := c.ConnectionState()
		return context.WithValue(context.WithValue(ctx, connKey{}, c), stateKey{}, &state)
	case *LocalConn:
		return context.WithValue(context.WithValue(ctx, connKey{}, c), stateKey{}, c.state)
	}
	return ctx
}

// StateOf returns the TLS state of the connection that a request came over, or nil if it is unencrypted.
func StateOf(ctx context.Context) *tls.ConnectionState {
	state, _ := ctx.Value(stateKey{}).(*tls.ConnectionState)
	return state
}

// Listen makes a listener for HTTP, whose Accept returns connections after their handshake.
func (id *Identity) Listen(ln net.Listener) net.Listener {
	if id == nil {
		return ln
	}
	return newListener(ln, func(raw net.Conn) (net.Conn, error) {
		conn, _, err := id.accept(raw)
		return conn, err
	})
}

// newListener accepts the connections that begin returns. That closes those which it rejects.
func newListener(ln net.Listener, begin func(net.Conn) (net.Conn, error)) net.Listener {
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
		go func() { // ends within handshakeMax, or when the listener is closed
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
