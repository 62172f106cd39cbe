package fairshare

import (
	"context"
	"net"
	"net/http"
	"sync"
)

// Guard keeps the connections of a server within a limit, by their addresses. It extends the server's
// ConnContext, and sets its ConnState.
func Guard(server *http.Server, limit int) {
	type guarded struct {
		*Connection
		client Client
		end    context.CancelFunc
	}
	budget, describe := NewConnections(limit), server.ConnContext
	var all sync.Map // of each net.Conn
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		socket := socketOf(conn)
		address, _, _ := net.SplitHostPort(socket.RemoteAddr().String()) // connections without one are one client
		g := guarded{client: Client{User: address}}
		// net/http notices a closed socket only when it reads, so a request that waits would keep its memory.
		ctx, g.end = context.WithCancel(ctx)
		g.Connection = budget.Add(g.client, func() { g.end(); socket.Close() })
		all.Store(conn, g)
		if describe != nil {
			return describe(ctx, conn)
		}
		return ctx
	}
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		found, _ := all.Load(conn)
		g := found.(guarded)
		switch state {
		case http.StateActive:
			g.Use(g.client)
		case http.StateIdle:
			g.Idle()
		case http.StateClosed, http.StateHijacked:
			g.Remove()
			g.end()
			all.Delete(conn)
		}
	}
}

// socketOf looks below TLS and the PROXY protocol, whose Close and RemoteAddr can wait for the peer.
func socketOf(conn net.Conn) net.Conn {
	switch c := conn.(type) {
	case interface{ NetConn() net.Conn }:
		return socketOf(c.NetConn())
	case interface{ Raw() net.Conn }:
		return socketOf(c.Raw())
	}
	return conn
}
