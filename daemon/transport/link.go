package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"ashlar"
)

// Link carries calls to one host. It is safe for concurrent use, and keeps no slice after a call returns.
//
// A call returns what the host has sent, verified, or an error. A failure of the connection is
// Unavailable, and the host may then have done the call. A payload that changed on the way is Corrupt or
// Unavailable. The host's own errors keep their kind. Any call that is not PipeOnly may arrive twice.
type Link interface {
	// Send sends a payload, and returns a result of up to resultMax bytes.
	Send(ctx context.Context, call Call, payload []byte, resultMax int) ([]byte, error)
	// Fetch fills dst with the result. If borrow is not nil, it may call that instead.
	Fetch(ctx context.Context, call Call, dst []byte, borrow Borrow) error
	// Upload sends a body of so many bytes, -1 if that is unknown, and returns a short result. If the body
	// fails, its error is returned as it is. A long body is not read before the host asks for it.
	Upload(ctx context.Context, call Call, body io.Reader, length int64) ([]byte, error)
	// Download returns a stream of exactly so many bytes, which the caller closes.
	Download(ctx context.Context, call Call, length uint64) (io.ReadCloser, error)
	// Close ends the pipe and drops the idle connections. Calls under way continue.
	Close()
}

// Call is a request without its payload.
type Call struct {
	// Name identifies the call in HTTP and in errors.
	Name string
	// Packet identifies it in a pipe. With zero it never uses one.
	Packet PacketType
	// PipeOnly makes Send return ErrNoPipe or ErrPipeLost instead of using HTTP.
	PipeOnly bool
	// Sparse lets the body of an Upload take long for a frame.
	Sparse bool
	// Args are the encoded arguments.
	Args []byte
	// Header is sent in HTTP. In a pipe, Options follow Args instead.
	Header  http.Header
	Options []byte
	// Heard, if set, gets the header of an HTTP response, and the trailer of a Download.
	Heard func(http.Header)
}

// Host says how a Link reaches its host. Only Addr and Dial are required.
type Host struct {
	Addr string
	// Dial returns an authenticated connection.
	Dial func(ctx context.Context) (net.Conn, error)
	// Pipe lets short calls share a pipe, if the host serves one.
	Pipe bool
	// Down reports whether the host is known to be down. Stalled streams then end early.
	Down func() bool
	// Seen is called for every call that says something about the link, with whether the host responded in time.
	Seen func(timely bool)
	// Explain adds a remedy to the error of a connection.
	Explain func(error) error
}

// NewLink returns a link that connects when a call needs it.
func NewLink(host Host) Link {
	l := &link{host: host, pool: newPool(host.Dial)}
	if host.Pipe {
		l.pipes = newPipeDialer(host.Addr, host.Dial)
	}
	return l
}

type link struct {
	host  Host
	pool  *pool
	pipes *pipeDialer // nil: none is opened
}

func (l *link) Close() {
	l.pool.close()
	if l.pipes != nil {
		l.pipes.stop()
	}
}

func (l *link) Send(ctx context.Context, call Call, payload []byte, resultMax int) ([]byte, error) {
	if call.PipeOnly {
		result, err := l.pipes.call(ctx, call, payload, uint64(len(payload)))
		if err == nil {
			err = l.failureIn(call, result)
		}
		if err != nil {
			return nil, err
		}
		return result.detach(), nil
	}
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	started := time.Now()
	result, err := l.piped(ctx, call, payload, uint64(len(payload)))
	if err == ErrNoPipe {
		return l.sendHTTP(ctx, call, payload, resultMax)
	}
	if err != nil {
		return nil, err
	}
	l.host.seenCall(ctx, time.Since(started), int64(len(payload)), nil)
	return result.detach(), nil
}

func (l *link) Fetch(ctx context.Context, call Call, dst []byte, borrow Borrow) error {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	started := time.Now()
	result, err := l.pipedRead(ctx, call, uint64(len(dst)))
	if err == ErrNoPipe {
		return l.fetchHTTP(ctx, call, dst, borrow)
	}
	if err != nil {
		return err
	}
	l.host.seenCall(ctx, time.Since(started), int64(len(dst)), nil)
	copy(dst, result.body())
	result.release()
	return nil
}

func (l *link) Upload(ctx context.Context, call Call, body io.Reader, length int64) ([]byte, error) {
	ctx, tick, stop := l.host.watch(ctx)
	defer stop()
	if call.Sparse {
		body = newSparseBody(ctx, body, tick)
	}
	framed := newFramedBody(body, length, call.op(), tick)
	if length < 0 || length > frameBytes {
		return l.uploadHTTP(ctx, call, &request{lane: uploads, stream: framed})
	}
	// One frame is read first, so that it can be sent again, and a body that ends badly is not sent at all.
	scratch := newScratch()
	defer scratches.Put(scratch)
	frames, err := framed.readAll(scratch)
	if err != nil {
		return nil, err
	}
	result, err := l.piped(ctx, call, frames[frameHeader:][:length], uint64(length))
	if err == ErrNoPipe {
		return l.uploadHTTP(ctx, call, &request{lane: shortUploads, head: frames})
	}
	if err != nil {
		return nil, err
	}
	l.host.seen(0, length, nil) // a host that waits for other hosts does not lag
	return result.detach(), nil
}

func (l *link) Download(ctx context.Context, call Call, length uint64) (io.ReadCloser, error) {
	ctx, tick, stop := l.host.watch(ctx)
	result, err := l.pipedRead(ctx, call, length)
	if err == ErrNoPipe {
		var resp *response
		if resp, err = l.exchange(ctx, call, newRequest(ctx, call, streams, nil)); err == nil {
			frames := frameReader{r: resp, op: call.op(), tick: tick}
			return &download{frames: frames, resp: resp, stop: stop, left: length, heard: call.Heard}, nil
		}
	}
	stop()
	if err != nil {
		return nil, err
	}
	return newResultReader(result), nil
}

// piped returns a result, which the caller releases. With ErrNoPipe the call is to use HTTP; that
// includes a call whose pipe was lost.
func (l *link) piped(ctx context.Context, call Call, payload []byte, moved uint64) (*packet, error) {
	started := time.Now()
	result, err := l.pipes.call(ctx, call, payload, moved)
	if err == ErrNoPipe || err == ErrPipeLost {
		return nil, ErrNoPipe
	}
	if err != nil {
		l.host.seenCall(ctx, time.Since(started), int64(moved), err)
		return nil, l.fail(call, ashlar.Unavailable, err)
	}
	if err := l.failureIn(call, result); err != nil {
		return nil, err
	}
	return result, nil
}

// pipedRead is piped for a call whose result is length bytes.
func (l *link) pipedRead(ctx context.Context, call Call, length uint64) (*packet, error) {
	result, err := l.piped(ctx, call, nil, length)
	if err == nil && uint64(len(result.body())) != length {
		return nil, l.fail(call, ashlar.Internal, fmt.Errorf("a response of %d bytes, not %d", len(result.body()), length))
	}
	return result, err
}

// failureIn returns nil for a result. Otherwise it releases the packet, and returns the error in it.
func (l *link) failureIn(call Call, response *packet) error {
	if response.kind() == packetResult {
		return nil
	}
	defer response.release()
	body := response.body()
	if response.kind() != packetFailure || len(body) == 0 {
		return l.fail(call, ashlar.Unavailable, errors.New("a malformed response"))
	}
	return l.fail(call, ashlar.Kind(body[0]), errors.New(string(body[1:])))
}

func (l *link) fail(call Call, kind ashlar.Kind, cause error) error {
	return ashlar.E(call.op(), "host="+l.host.Addr, kind, cause)
}

func (c Call) op() string { return "transport: " + c.Name }
