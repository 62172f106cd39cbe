package transport

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"math"
	"net"
	"sync"

	"ashlar"
)

const pipeAccepted = "HTTP/1.1 101 Switching Protocols\r\n\r\n"

// PipeHandler serves a call in a pipe, and appends its result to result. It may not keep args, which are
// followed by the call's options and payload. For a type that it does not know it returns ErrNoPipe.
type PipeHandler func(ctx context.Context, kind PacketType, args, result []byte) ([]byte, error)

// servedPipe is the host's end of a pipe.
type servedPipe struct {
	server context.Context // ends the pipe
	run    func(func())
	serve  PipeHandler
	out    *outbox
	slots  chan struct{} // a token for each call whose response is not queued yet

	mu struct {
		sync.Mutex
		calls map[uint32]context.CancelFunc
		ended bool
	}
}

func newServedPipe(server context.Context, conn net.Conn, run func(func()), serve PipeHandler) *servedPipe {
	p := &servedPipe{server: server, run: run, serve: serve, out: newOutbox(conn), slots: make(chan struct{}, pipeCallsMax)}
	p.mu.calls = map[uint32]context.CancelFunc{}
	return p
}

// ServePipe responds to PipeCall: it takes the connection over, and serves it until that or server ends.
// Run starts each call in another goroutine.
func (in *Incoming) ServePipe(server context.Context, run func(func()), serve PipeHandler) error {
	conn, _, err := in.control.Hijack() // the caller sends nothing before the response
	if err != nil {
		return in.fail(ashlar.Internal, err)
	}
	p := newServedPipe(server, conn, run, serve)
	defer p.end()
	defer context.AfterFunc(server, p.end)()
	if _, err := io.WriteString(conn, pipeAccepted); err == nil {
		p.receive(bufio.NewReaderSize(conn, 2*connBufBytes))
	}
	return nil
}

// end cancels the calls and closes the connection, which may wait for the peer. The calls get no
// response: a failure that the end has caused would pass for final, while a lost pipe does not.
func (p *servedPipe) end() {
	p.mu.Lock()
	p.mu.ended = true
	for _, cancel := range p.mu.calls {
		cancel()
	}
	p.mu.Unlock()
	p.out.close()
}

// receive starts the calls until the connection ends. It waits only for a caller that exceeds
// pipeCallsMax or takes no responses.
func (p *servedPipe) receive(in io.Reader) {
	for {
		request, err := readPacket(in, pipeRequestBytesMax)
		if err != nil || p.server.Err() != nil {
			return
		}
		switch id, kind := request.id(), request.kind(); {
		case kind == packetCancel:
			p.mu.Lock()
			if cancel := p.mu.calls[id]; cancel != nil {
				cancel()
			}
			p.mu.Unlock()
		case kind == packetPing:
			p.out.await()
			p.out.signal(id, packetPing)
		default:
			p.start(request)
			continue
		}
		request.release()
	}
}

// openRequest is the inverse of newPipeRequest. The caller cancels the context, also after an error.
func openRequest(body []byte) (_ context.Context, _ context.CancelFunc, args []byte, _ error) {
	ctx := context.Background()
	timeout, rest, err := cutTimeout(body)
	class, n := binary.Uvarint(rest)
	if err != nil || n <= 0 || class > math.MaxUint8 {
		return ctx, func() {}, nil, ashlar.E(Call{Name: PipeCall}.op(), "", ashlar.Invalid, errMalformed)
	}
	if class != 0 {
		ctx = withClass(ctx, class)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(timeout, callMax))
	return ctx, cancel, rest[n:], nil
}

// respond does a call, and returns its response and the type of that.
func (p *servedPipe) respond(ctx context.Context, kind PacketType, args []byte, malformed error) (*packet, PacketType) {
	response := newPacket()
	result, err := response.b, malformed
	if err == nil {
		result, err = p.serve(ctx, kind, args, response.b)
	}
	switch err {
	case nil:
		response.b = result
		return response, packetResult
	case ErrNoPipe:
		return response, packetUnknown
	}
	text := err.Error()
	response.b = append(append(response.b, byte(ashlar.KindOf(err))), text[:min(len(text), textBytesMax)]...)
	return response, packetFailure
}

func (p *servedPipe) start(request *packet) {
	p.slots <- struct{}{}
	ctx, cancel, args, malformed := openRequest(request.body())
	id := request.id()
	p.mu.Lock()
	p.mu.calls[id] = cancel
	p.mu.Unlock()
	p.run(func() {
		response, kind := p.respond(ctx, request.kind(), args, malformed)
		cancel()
		request.release()
		response.seal(id, kind)
		p.mu.Lock()
		delete(p.mu.calls, id)
		alone, ended := len(p.mu.calls) == 0, p.mu.ended
		p.mu.Unlock()
		if !ended && p.server.Err() == nil { // the server does not wait for end
			p.out.await()
			p.out.send(response, alone)
		}
		<-p.slots
	})
}
