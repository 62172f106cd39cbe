package wire

import (
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/daemon/internal/workers"
	"ashlar/daemon/transport"
)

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

// pipe takes the connection over and serves it to its end.
func (h *bytesHandler) pipe(in *incoming) error {
	s := h.cfg.Pipes
	if s == nil || s.ctx.Err() != nil {
		return ashlar.E(in.op, "", ashlar.Invalid, errors.New("this host serves no pipes"))
	}
	p := &servedPipe{cfg: &h.cfg}
	for kind, call := range pipeCalls {
		p.denied[kind] = call.rules.Check(call.name, transport.StateOf(in.Request.Context()))
	}
	return in.ServePipe(s.ctx, s.workers.Go, p.serve)
}

// servedPipe decodes the calls of one pipe.
type servedPipe struct {
	cfg    *BytesConfig
	denied [len(pipeCalls)]error // by the rules of each call's other way
}

// serve is a transport.PipeHandler.
func (p *servedPipe) serve(ctx context.Context, kind transport.PacketType, args, result []byte) (_ []byte, err error) {
	if int(kind) >= len(pipeCalls) || pipeCalls[kind].serve == nil {
		return nil, transport.ErrNoPipe
	}
	if err := p.denied[kind]; err != nil {
		return nil, err
	}
	defer func() { // as on the call's other way: net/http ends only the call, gRPC the process
		if kind == packetGetRow || kind == packetCommit {
			return
		}
		if cause := recover(); cause != nil {
			err = ashlar.E("wire: "+pipeCalls[kind].name, "", ashlar.Unavailable, fmt.Errorf("panic: %v", cause))
		}
	}()
	out := &codec{b: result}
	err = pipeCalls[kind].serve(ctx, p.cfg, &codec{b: args, reading: true}, out)
	return out.b, err
}
