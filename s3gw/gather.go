package s3gw

import (
	"context"
	"crypto/tls"
	"net"

	secure "ashlar/placement/wire"
	"ashlar/s3gw/peer"
)

// TLS makes a system call for each record of 16 KiB, which costs more than encrypting it. The
// records of a body are therefore sent and received together.

const (
	// tlsRecordBytes is the most that TLS encrypts at once.
	tlsRecordBytes = 16 << 10
	// gathersMax bounds the memory for that to 33 MiB: a write holds some while its client does not read.
	gathersMax = 128
	// readAheadMin is the length of a request body from which reading ahead pays.
	readAheadMin = 256 << 10
)

// gatherListener accepts the connections below TLS.
type gatherListener struct{ net.Listener }

func (l gatherListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return secure.NewGatherConn(conn), nil
}

type gatherKey struct{}

// connContext is the ConnContext of the server.
func connContext(ctx context.Context, conn net.Conn) context.Context {
	if outer, ok := conn.(*tls.Conn); ok {
		if below, ok := outer.NetConn().(*secure.GatherConn); ok {
			ctx, conn = context.WithValue(ctx, gatherKey{}, below), below
		}
	}
	return peer.WithConn(ctx, conn)
}

// readAhead receives the records of a long request body together, until the request ends. Uploads
// hold their memory for that long, so they leave half of it to responses.
func (c *call) readAhead(length int64) {
	if length < readAheadMin {
		return
	}
	below, ok := c.r.Context().Value(gatherKey{}).(*secure.GatherConn)
	if !ok {
		return
	}
	gathers := &c.s.gathers
	if gathers.Add(1) > gathersMax/2 {
		gathers.Add(-1)
		return
	}
	end := below.ReadAhead()
	context.AfterFunc(c.r.Context(), func() { end(); gathers.Add(-1) })
}

// writeBody writes a part of the response body.
func (c *call) writeBody(p []byte) (n int, err error) {
	if len(p) <= tlsRecordBytes {
		return c.w.Write(p)
	}
	below, ok := c.r.Context().Value(gatherKey{}).(*secure.GatherConn)
	if !ok {
		return c.w.Write(p)
	}
	defer c.s.gathers.Add(-1)
	if c.s.gathers.Add(1) > gathersMax {
		return c.w.Write(p)
	}
	err = below.Gather(func() (err error) {
		n, err = c.w.Write(p)
		return err
	})
	return n, err
}
