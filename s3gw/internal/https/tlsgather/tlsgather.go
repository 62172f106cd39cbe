// Package tlsgather sends and receives the TLS records of a body together.
//
// TLS makes a system call for each record of 16 KiB, which costs more than encrypting it. So Listener
// puts a connection with a buffer below TLS, ConnContext makes that connection known to its requests,
// and a Budget uses it for long bodies. Requests without TLS, and those beyond the budget, are served
// as if this package did not exist.
package tlsgather

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"

	"ashlar/daemon/transport"
	"ashlar/s3gw/peer"
)

const (
	// RecordBytes is the most that TLS encrypts at once.
	RecordBytes = 16 << 10
	// BuffersMax bounds the memory to 33 MiB: a write keeps its buffer while its client does not read.
	BuffersMax = 128
	// readAheadMin is the length of a request body from which reading ahead pays.
	readAheadMin = 256 << 10
)

// Listener accepts the connections below TLS.
type Listener struct{ net.Listener }

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return transport.NewGatherConn(conn), nil
}

type gatherKey struct{}

// ConnContext is the ConnContext of an http.Server. It includes peer.WithConn.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	if outer, ok := conn.(*tls.Conn); ok {
		if below, ok := outer.NetConn().(*transport.GatherConn); ok {
			ctx, conn = context.WithValue(ctx, gatherKey{}, below), below
		}
	}
	return peer.WithConn(ctx, conn)
}

// Budget bounds the buffers of one server. The zero value is ready for use.
type Budget struct {
	// InUse counts the buffers that requests hold now.
	InUse atomic.Int64
}

// ReadAhead receives the records of a long request body together, until the request's context ends.
// Uploads keep their buffers for that long, so they may use only half of the budget.
func (b *Budget) ReadAhead(request context.Context, length int64) {
	if length < readAheadMin {
		return
	}
	below, ok := request.Value(gatherKey{}).(*transport.GatherConn)
	if !ok {
		return
	}
	if b.InUse.Add(1) > BuffersMax/2 {
		b.InUse.Add(-1)
		return
	}
	end := below.ReadAhead()
	context.AfterFunc(request, func() { end(); b.InUse.Add(-1) })
}

// Write writes a part of the response body of the request with this context.
func (b *Budget) Write(request context.Context, response io.Writer, p []byte) (n int, err error) {
	if len(p) <= RecordBytes {
		return response.Write(p)
	}
	below, ok := request.Value(gatherKey{}).(*transport.GatherConn)
	if !ok {
		return response.Write(p)
	}
	defer b.InUse.Add(-1)
	if b.InUse.Add(1) > BuffersMax {
		return response.Write(p)
	}
	err = below.Gather(func() (err error) {
		n, err = response.Write(p)
		return err
	})
	return n, err
}
