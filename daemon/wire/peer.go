package wire

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"ashlar"
	secure "ashlar/placement/wire"
)

const (
	// lookEvery is how often a stream checks its progress. One that has made none for goneAfter ends if the map
	// has its host down.
	lookEvery = time.Second
	goneAfter = 2 * time.Second
	// A call lags if it took longer than lagMin and moved less than lagRate bytes a second.
	lagMin  = 2 * time.Second
	lagRate = ashlar.MiB
)

// Peer is what is known of the host at the other end of a BytesConn. All may be nil.
type Peer struct {
	// Identity is shown to the host; with nil the connection is unencrypted.
	Identity *secure.Identity
	// Dial opens a connection, on which Identity then does its handshake. Nil is DialTCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	// Down reports whether the map has the host down, or it cannot be reached.
	Down func() bool
	// Seen is called for every call that says something about the link, with whether the host responded in
	// time.
	Seen func(timely bool)
}

// DialTCP opens a connection to a host through the network.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: dialMax, KeepAlive: keepAliveEach}).DialContext(ctx, "tcp", addr)
}

// connect returns an authenticated connection to a listener of the host.
func (p Peer) connect(ctx context.Context, addr string) (net.Conn, error) {
	dial := p.Dial
	if dial == nil {
		dial = DialTCP
	}
	conn, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return p.Identity.Client(ctx, conn, addr, secure.RoleStorage)
}

func (p Peer) down() bool { return p.Down != nil && p.Down() }

// seen reports a call to Seen. It counts as late if it took long, and its size does not explain that.
func (p Peer) seen(took time.Duration, bytes int64, err error) {
	lags := took > lagMin && took.Seconds() > float64(bytes)/float64(lagRate)
	if p.Seen == nil || errors.Is(err, context.Canceled) && !lags {
		return // a call that its caller has cancelled says nothing about the host
	}
	p.Seen(err == nil && !lags)
}

// seenCall is seen for a call to a disk. Background work waits there behind clients, so that only
// its failures say something about the host.
func (p Peer) seenCall(ctx context.Context, took time.Duration, bytes int64, err error) {
	waited := took > lagMin && (err == nil || errors.Is(err, context.Canceled))
	if !waited || ashlar.IOClassOf(ctx) == ashlar.IOClient {
		p.seen(took, bytes, err)
	}
}

// watch cancels the context when tick was not called for stallMax, and soon if the map has
// the host down.
func (p Peer) watch(ctx context.Context) (_ context.Context, tick func(), stop context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	start := time.Now()
	var moved atomic.Int64
	var timer atomic.Pointer[time.Timer]
	look := func() {
		still := time.Since(start) - time.Duration(moved.Load())
		switch {
		case still >= stallMax:
			cancel(ashlar.E("wire: stream", "", ashlar.Unavailable, fmt.Errorf("no byte moved for %v", stallMax)))
		case still >= goneAfter && p.down():
			cancel(ashlar.E("wire: stream", "", ashlar.Unavailable, errors.New("the host is down")))
		case ctx.Err() == nil:
			timer.Load().Reset(lookEvery)
		}
	}
	t := time.AfterFunc(time.Hour, look)
	timer.Store(t)
	t.Reset(lookEvery)
	return ctx, func() { moved.Store(int64(time.Since(start))) }, func() { cancel(nil); t.Stop() }
}
