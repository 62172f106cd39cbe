package s3gw

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"

	"ashlar"
	"ashlar/s3gw/internal/https/tlsgather"
	"ashlar/s3gw/internal/limits/fairshare"
)

// A connection counts for the sender of its latest request, and before that for its address.

// connecting is the account of connections that have had no request. Its users are their addresses.
const connecting = "connecting"

// connectionsFor returns the default of Limits.Connections. With TLS and the longest unfinished headers, they
// hold twice the memory for requests.
func connectionsFor(memoryBytes int) int { return min(max(memoryBytes/(64*ashlar.KiB), 1024), 16384) }

// budgetedListener keeps its connections within a budget.
type budgetedListener struct {
	net.Listener
	budget *fairshare.Connections
}

type budgetedConn struct {
	net.Conn
	stranger  fairshare.Client // its client before a request
	share     *fairshare.Connection
	handshake atomic.Pointer[fairshare.Turn]
	// open ends with the connection. net/http notices that only when it reads, so a request or
	// a handshake that waits would keep its memory.
	open context.Context
	end  context.CancelFunc
}

func (l budgetedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	address, _, _ := net.SplitHostPort(conn.RemoteAddr().String()) // connections without one are one client
	c := &budgetedConn{Conn: conn, stranger: fairshare.Client{Account: connecting, User: address}}
	c.open, c.end = context.WithCancel(context.Background())
	c.share = l.budget.Add(c.stranger, func() { c.end(); conn.Close() })
	return c, nil
}

// Write ends the turn of a handshake, whose costly part is done when the server responds.
func (c *budgetedConn) Write(p []byte) (int, error) {
	c.handshake.Swap(nil).Release()
	return c.Conn.Write(p)
}

func (c *budgetedConn) Close() error {
	c.handshake.Swap(nil).Release()
	c.share.Remove()
	c.end()
	return c.Conn.Close()
}

// withHandshakeTurns returns settings with which each handshake takes a turn.
func (s *Server) withHandshakeTurns(settings *tls.Config) *tls.Config {
	gated := settings.Clone()
	gated.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		conn := budgeted(hello.Conn)
		conn.share.Use(conn.stranger) // else the handshakes whose turn is next would be closed first
		defer conn.share.Idle()
		turn, err := s.turns.TakeAlways(hello.Context(), conn.stranger)
		conn.handshake.Store(turn)
		if err != nil || settings.GetConfigForClient == nil {
			return nil, err
		}
		return settings.GetConfigForClient(hello)
	}
	return gated
}

// budgeted finds the connection of a budgetedListener below TLS and the PROXY protocol.
func budgeted(conn net.Conn) *budgetedConn {
	switch c := conn.(type) {
	case interface{ NetConn() net.Conn }:
		return budgeted(c.NetConn())
	case interface{ Raw() net.Conn }:
		return budgeted(c.Raw())
	}
	return conn.(*budgetedConn)
}

type connectionKey struct{}

func connContext(server context.Context, conn net.Conn) context.Context {
	c := budgeted(conn)
	ctx, end := context.WithCancel(server)
	context.AfterFunc(c.open, end)
	return context.WithValue(tlsgather.ConnContext(ctx, conn), connectionKey{}, c.share)
}

// connectionOf returns nil for a request that did not come through Serve.
func connectionOf(request context.Context) *fairshare.Connection {
	c, _ := request.Value(connectionKey{}).(*fairshare.Connection)
	return c
}
