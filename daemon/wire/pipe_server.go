package wire

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/workers"
	secure "ashlar/placement/wire"
)

const pipeAccepted = "HTTP/1.1 101 Switching Protocols\r\n\r\n"

// PipeServer serves the pipes that callers open at a bytes server. Closing that server does not
// end them.
type PipeServer struct {
	rows    shardsServer
	ctx     context.Context
	stop    context.CancelFunc
	workers *workers.Pool
}

// NewPipeServer returns the value for BytesConfig.Pipes. Rows are read and written in shards.
func NewPipeServer(shards Shards) *PipeServer {
	s := &PipeServer{rows: shardsServer{shards: shards}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.workers = workers.New(s.ctx)
	return s
}

// Close ends all pipes and cancels their calls.
func (s *PipeServer) Close() error {
	s.stop()
	return nil
}

// servedPipe is the host's end of a pipe.
type servedPipe struct {
	cfg    *BytesConfig
	out    *outbox
	denied [len(pipeCalls)]error // by the rules of each call's other way
	slots  chan struct{}         // a token for each call whose response is not queued yet

	mu struct {
		sync.Mutex
		calls map[uint32]context.CancelFunc
		ended bool
	}
}

// pipe takes the connection over and serves it to its end.
func (h *bytesHandler) pipe(in *incoming) error {
	if h.cfg.Pipes == nil || h.cfg.Pipes.ctx.Err() != nil {
		return ashlar.E(in.op, "", ashlar.Invalid, errors.New("this host serves no pipes"))
	}
	p := &servedPipe{cfg: &h.cfg, slots: make(chan struct{}, pipeCallsMax)}
	p.mu.calls = map[uint32]context.CancelFunc{}
	for kind, call := range pipeCalls {
		p.denied[kind] = call.rules.Check(call.name, secure.StateOf(in.r.Context()))
	}
	conn, _, err := in.control.Hijack() // the caller sends nothing before the response
	if err != nil {
		return ashlar.E(in.op, "", ashlar.Internal, err)
	}
	p.out = newOutbox(conn)
	defer p.end()
	defer context.AfterFunc(h.cfg.Pipes.ctx, p.end)()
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
		if err != nil || p.cfg.Pipes.ctx.Err() != nil {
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
		case int(kind) >= len(pipeCalls) || pipeCalls[kind].serve == nil:
			p.out.await()
			p.out.signal(id, packetUnknown)
		default:
			p.start(request)
			continue
		}
		request.release()
	}
}

func (p *servedPipe) start(request *packet) {
	p.slots <- struct{}{}
	var timeout time.Duration
	var class ashlar.IOClass
	args := &codec{b: request.body(), reading: true}
	args.timeout(&timeout)
	integer(args, &class)
	ctx := context.Background()
	if class != ashlar.IOClient {
		ctx = ashlar.WithIOClass(ctx, class)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(timeout, callMax))
	id := request.id()
	p.mu.Lock()
	p.mu.calls[id] = cancel
	p.mu.Unlock()
	p.cfg.Pipes.workers.Go(func() {
		response, kind := newPacket(), packetResult
		if err := p.serve(ctx, request.kind(), args, response); err != nil {
			text := err.Error()
			response.b = append(append(response.b[:packetHeader], byte(ashlar.KindOf(err))), text[:min(len(text), textBytesMax)]...)
			kind = packetFailure
		}
		cancel()
		request.release()
		response.seal(id, kind)
		p.mu.Lock()
		delete(p.mu.calls, id)
		alone, ended := len(p.mu.calls) == 0, p.mu.ended
		p.mu.Unlock()
		if !ended && p.cfg.Pipes.ctx.Err() == nil { // Close does not wait for end
			p.out.await()
			p.out.send(response, alone)
		}
		<-p.slots
	})
}

func (p *servedPipe) serve(ctx context.Context, kind packetType, args *codec, result *packet) (err error) {
	defer func() { // as on the call's other way: net/http ends only the call, gRPC the process
		if kind == packetGetRow || kind == packetCommit {
			return
		}
		if cause := recover(); cause != nil {
			err = ashlar.E("wire: "+pipeCalls[kind].name, "", ashlar.Unavailable, fmt.Errorf("panic: %v", cause))
		}
	}()
	if err := p.denied[kind]; err != nil {
		return err
	}
	return pipeCalls[kind].serve(ctx, p.cfg, args, result)
}
