package s3gw

import (
	"context"
	"net"
	"sync/atomic"

	"ashlar"
	"ashlar/internal/fairshare"
	"ashlar/s3gw/internal/https/tlsgather"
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
	stranger fairshare.Client // its client before a request
	share    *fairshare.Connection
	// handshakePayer is set until a request takes over the cost of the handshake.
	handshakePayer atomic.Pointer[fairshare.Client]
	// open ends with the connection. net/http notices that only when it reads, so a request that
	// waits would keep its memory.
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

func (c *budgetedConn) Close() error {
	c.share.Remove()
	c.end()
	return c.Conn.Close()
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
	return context.WithValue(tlsgather.ConnContext(ctx, conn), connectionKey{}, c)
}

// connectionOf returns nil for a request that did not come through Serve.
func connectionOf(request context.Context) *budgetedConn {
	c, _ := request.Value(connectionKey{}).(*budgetedConn)
	return c
}

// connectionShare is nil, and so does nothing, without a connection.
func connectionShare(request context.Context) *fairshare.Connection {
	if c := connectionOf(request); c != nil {
		return c.share
	}
	return nil
}
