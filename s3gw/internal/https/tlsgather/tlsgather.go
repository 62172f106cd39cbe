// Package tlsgather sends and receives the TLS records of a body together.
//
// TLS makes a system call for each record of 16 KiB, which costs more than encrypting it. So Listener
// puts a connection with a buffer below TLS, ConnContext makes that connection known to its requests,
// and a Budget uses it for long bodies. Without TLS, it only joins a short body with its head. Requests
// beyond the budget are served as if this package did not exist.
package tlsgather

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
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
	// A body below wholeMin fits into the buffer of net/http with its head. One above wholeMax costs more
	// to copy than to send by itself.
	wholeMin, wholeMax = 3 << 10, 64 << 10
)

// Listener accepts the connections below TLS, or below HTTP if there is no TLS.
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

// connection is what ConnContext stores under gatherKey.
type connection struct {
	*transport.GatherConn
	secure bool
}

// ConnContext is the ConnContext of an http.Server. It includes peer.WithConn.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	outer, secure := conn.(*tls.Conn)
	inner := conn
	if secure {
		inner = outer.NetConn()
	}
	if below, ok := inner.(*transport.GatherConn); ok {
		ctx, conn = context.WithValue(ctx, gatherKey{}, &connection{below, secure}), below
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
	below, ok := request.Value(gatherKey{}).(*connection)
	if !ok || !below.secure {
		return
	}
	if b.InUse.Add(1) > BuffersMax/2 {
		b.InUse.Add(-1)
		return
	}
	end := below.ReadAhead()
	context.AfterFunc(request, func() { end(); b.InUse.Add(-1) })
}

// Write writes a part of the response body of the request with this context; whole says that it is the only
// one. A short whole body leaves together with the head: net/http would send the first 4 KiB alone, and so
// wake the client twice.
func (b *Budget) Write(request context.Context, response http.ResponseWriter, p []byte, whole bool) (n int, err error) {
	below, ok := request.Value(gatherKey{}).(*connection)
	flusher, flushes := response.(http.Flusher)
	withHead := whole && flushes && len(p) >= wholeMin && len(p) <= wholeMax
	if !ok || !withHead && (!below.secure || len(p) <= RecordBytes) {
		return response.Write(p)
	}
	defer b.InUse.Add(-1)
	if b.InUse.Add(1) > BuffersMax {
		return response.Write(p)
	}
	err = below.Gather(func() (err error) {
		n, err = response.Write(p)
		if err == nil && withHead {
			flusher.Flush() // into the buffer: Gather reports the errors
		}
		return err
	})
	return n, err
}
