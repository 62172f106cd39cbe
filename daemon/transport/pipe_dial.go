package transport

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
)

const (
	// pipeRetry is the pause before a pipe is opened again, and pipeRetryOlder that after a host
	// has rejected one.
	pipeRetry      = time.Second
	pipeRetryOlder = time.Minute
	// pipeSilenceMax is how long a host with calls under way may not even respond to a ping.
	pipeSilenceMax = 5 * time.Second
)

var (
	// ErrNoPipe says that the host has done nothing.
	ErrNoPipe = errors.New("no pipe takes the call")
	// ErrPipeLost says that the host may have done the call.
	ErrPipeLost = errors.New("the connection was lost before the response")
)

// pipeDialer keeps a pipe to one host while there are calls. No call waits for a pipe to open.
type pipeDialer struct {
	addr string
	dial func(context.Context) (net.Conn, error)
	ctx  context.Context // ends the pipe and its goroutines
	stop context.CancelFunc

	running atomic.Bool // a goroutine runs keep, or its pause has not ended
	open    atomic.Pointer[pipeClient]
}

func newPipeDialer(addr string, dial func(context.Context) (net.Conn, error)) *pipeDialer {
	d := &pipeDialer{addr: addr, dial: dial}
	d.ctx, d.stop = context.WithCancel(context.Background())
	return d
}

// call is exchange on the open pipe. Moved is the length of the payload or of the expected result. A nil
// dialer has no pipe.
func (d *pipeDialer) call(ctx context.Context, call Call, payload []byte, moved uint64) (*packet, error) {
	if d == nil || call.Packet == 0 || moved > PipeBytesMax {
		return nil, ErrNoPipe
	}
	p := d.pipe()
	if p == nil {
		return nil, ErrNoPipe
	}
	return p.exchange(ctx, call.Packet, newPipeRequest(ctx, call, payload))
}

// pipe returns the open pipe. If there is none, it returns nil and has one opened.
func (d *pipeDialer) pipe() *pipeClient {
	p := d.open.Load()
	if p == nil && d.running.CompareAndSwap(false, true) {
		go d.keep()
	}
	return p
}

// keep opens a pipe and watches it to its end.
func (d *pipeDialer) keep() {
	p, pause := d.connect()
	if p != nil {
		d.open.Store(p)
		go p.receive() // ends with the connection
		p.watch(d.ctx)
		d.open.Store(nil)
		p.out.close()
	}
	if ashlar.Sleep(d.ctx, pause) == nil {
		d.running.Store(false)
	}
}

// connect returns a pipe or nil, and how long after it the next may be tried.
func (d *pipeDialer) connect() (*pipeClient, time.Duration) {
	ctx, cancel := context.WithTimeout(d.ctx, headMax)
	defer cancel()
	req, err := http.NewRequest(http.MethodPost, "http://"+d.addr+pathPrefix+PipeCall, nil)
	if err != nil {
		return nil, pipeRetryOlder
	}
	conn, err := d.dial(ctx)
	if err != nil {
		return nil, pipeRetry
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	in := bufio.NewReaderSize(conn, 2*connBufBytes)
	var resp *http.Response
	if err = req.Write(conn); err == nil {
		resp, err = http.ReadResponse(in, req)
	}
	switch {
	case !stop() || err != nil:
		conn.Close()
		return nil, pipeRetry
	case resp.StatusCode != http.StatusSwitchingProtocols:
		conn.Close()
		return nil, pipeRetryOlder
	}
	p := &pipeClient{in: in, out: newOutbox(conn)}
	p.mu.calls = map[uint32]chan *packet{}
	return p, pipeRetry
}

// pipeClient is the caller's end of a pipe.
type pipeClient struct {
	in  *bufio.Reader
	out *outbox

	// silent counts the ticks of watch since the last packet.
	silent atomic.Int32

	mu struct {
		sync.Mutex
		// calls have no response yet; each channel has capacity 1. A call that was cancelled stays,
		// so that their number also bounds the host's work and the outbox. Nil after the end.
		calls map[uint32]chan *packet
		last  uint32
		// doubted is set while a ping is overdue: new calls avoid the pipe.
		doubted bool
	}
}

// receive hands out the responses, and closes the channels of the calls that get none.
func (p *pipeClient) receive() {
	for {
		response, err := readPacket(p.in, pipeResultBytesMax)
		if err != nil {
			break
		}
		p.silent.Store(0)
		var done chan *packet
		p.mu.Lock()
		p.mu.doubted = false
		if response.kind() != packetPing {
			done = p.mu.calls[response.id()]
			delete(p.mu.calls, response.id())
		}
		p.mu.Unlock()
		if done != nil {
			done <- response
		}
	}
	p.mu.Lock()
	for _, done := range p.mu.calls {
		close(done)
	}
	p.mu.calls = nil
	p.mu.Unlock()
	p.out.close()
}

// watch returns when the pipe is broken, silent or idle. A ping tells a lost host from slow calls.
func (p *pipeClient) watch(ctx context.Context) {
	looks := time.NewTicker(lookEvery)
	defer looks.Stop()
	for overdue := time.Duration(0); overdue < pipeSilenceMax; {
		select {
		case <-ctx.Done():
			return
		case <-p.out.ended:
			return
		case <-looks.C:
		}
		silent := time.Duration(p.silent.Add(1)-1) * lookEvery // at least
		p.mu.Lock()
		waiting := len(p.mu.calls) > 0
		overdue += lookEvery
		if silent == 0 || !waiting {
			overdue = 0
		}
		p.mu.doubted = overdue > lookEvery
		p.mu.Unlock()
		switch {
		case overdue == lookEvery:
			p.out.signal(0, packetPing)
		case !waiting && silent >= idleMax:
			return
		}
	}
}

// newPipeRequest returns the packet of a call, which is still to be sealed.
func newPipeRequest(ctx context.Context, call Call, payload []byte) *packet {
	p := newPacket()
	p.b = binary.AppendUvarint(appendTimeout(p.b, ctx), classOf(ctx))
	p.b = append(append(append(p.b, call.Args...), call.Options...), payload...)
	return p
}

// exchange sends the request, which it releases, and returns a result or a failure. Its errors are
// ErrNoPipe, ErrPipeLost and the context's cause.
func (p *pipeClient) exchange(ctx context.Context, kind PacketType, request *packet) (*packet, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	done := make(chan *packet, 1)
	p.mu.Lock()
	p.mu.last++
	id, others := p.mu.last, len(p.mu.calls)
	if p.mu.calls == nil || p.mu.doubted || others >= pipeCallsMax || p.mu.calls[id] != nil || len(request.body()) > pipeRequestBytesMax {
		p.mu.Unlock()
		request.release()
		return nil, ErrNoPipe
	}
	p.mu.calls[id] = done
	p.mu.Unlock()
	request.seal(id, kind)
	p.out.send(request, others == 0)
	select {
	case response := <-done:
		switch {
		case response == nil:
			return nil, ErrPipeLost
		case response.kind() == packetUnknown:
			return nil, ErrNoPipe
		}
		return response, nil
	case <-ctx.Done():
		p.out.signal(id, packetCancel)
		return nil, context.Cause(ctx)
	}
}

// resultReader is a stream that has arrived completely.
type resultReader struct {
	bytes.Reader
	result *packet // nil once closed
}

func newResultReader(result *packet) *resultReader {
	r := &resultReader{result: result}
	r.Reset(result.body())
	return r
}

func (r *resultReader) Close() error {
	if r.result != nil {
		r.Reset(nil)
		r.result.release()
		r.result = nil
	}
	return nil
}
