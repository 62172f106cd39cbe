package wire

import (
	"bufio"
	"context"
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
	// errNoPipe says that the host has done nothing; errPipeLost that it may have.
	errNoPipe   = errors.New("no pipe takes the call")
	errPipeLost = errors.New("the connection was lost before the response")
)

// pipeDialer keeps a pipe to one host while there are calls. No call waits for a pipe to open.
type pipeDialer struct {
	addr string
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
	ctx  context.Context // ends the pipe and its goroutines
	stop context.CancelFunc

	running atomic.Bool // a goroutine runs keep, or its pause has not ended
	open    atomic.Pointer[pipeClient]
}

func newPipeDialer(addr string, like *http.Transport) *pipeDialer {
	d := &pipeDialer{addr: addr, dial: like.DialContext}
	d.ctx, d.stop = context.WithCancel(context.Background())
	return d
}

// pipe returns the pipe for a call with so long a payload, nil if it goes the other way. A nil
// dialer never has one.
func (d *pipeDialer) pipe(payloadBytes uint64) *pipeClient {
	if d == nil || payloadBytes > pipeBytesMax {
		return nil
	}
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
	req, err := http.NewRequest(http.MethodPost, "http://"+d.addr+bytesPath+callPipe, nil)
	if err != nil {
		return nil, pipeRetryOlder
	}
	conn, err := d.dial(ctx, "tcp", d.addr)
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
	p := &pipeClient{addr: d.addr, in: in, out: newOutbox(conn)}
	p.mu.calls = map[uint32]chan *packet{}
	return p, pipeRetry
}

// pipeClient is the caller's end of a pipe.
type pipeClient struct {
	addr string
	in   *bufio.Reader
	out  *outbox

	// silent counts the ticks of watch since the last packet.
	silent atomic.Int32

	mu struct {
		sync.Mutex
		// calls have no response yet; each channel has capacity 1. A call that was cancelled stays,
		// so that their number also bounds the host's work and the outbox. Nil after the end.
		calls map[uint32]chan *packet
		last  uint32
		// doubted is set while a ping is overdue: new calls go the other way.
		doubted bool
	}
}

// receive hands out the responses, and closes the channels of the calls that get none.
func (p *pipeClient) receive() {
	for {
		response, err := readPacket(p.in, ShardsMessageBytesMax)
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

// newRequest returns a packet to which the arguments of a call are to be appended.
func newRequest(ctx context.Context) *packet {
	p, timeout, class := newPacket(), left(ctx), ashlar.IOClassOf(ctx)
	p.timeout(&timeout)
	integer(&p.codec, &class)
	return p
}

// exchange sends the request, which it releases, and returns a result or a failure. Its errors are
// errNoPipe, errPipeLost and the context's cause.
func (p *pipeClient) exchange(ctx context.Context, kind packetType, request *packet) (*packet, error) {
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
		return nil, errNoPipe
	}
	p.mu.calls[id] = done
	p.mu.Unlock()
	request.seal(id, kind)
	p.out.send(request, others == 0)
	select {
	case response := <-done:
		switch {
		case response == nil:
			return nil, errPipeLost
		case response.kind() == packetUnknown:
			return nil, errNoPipe
		}
		return response, nil
	case <-ctx.Done():
		p.out.signal(id, packetCancel)
		return nil, context.Cause(ctx)
	}
}

// failureIn returns the error that a response carries, nil for a result.
func (p *pipeClient) failureIn(kind packetType, response *packet) error {
	name, body := pipeCalls[kind].name, response.body()
	switch {
	case response.kind() == packetResult:
		return nil
	case response.kind() != packetFailure || len(body) == 0:
		return ashlar.E("wire: "+name, "host="+p.addr, ashlar.Unavailable, errors.New("a malformed response"))
	}
	return ashlar.E("wire: "+name, "host="+p.addr, ashlar.Kind(body[0]), errors.New(string(body[1:])))
}
