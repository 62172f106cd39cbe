package wire

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"
)

// BytesConfig is what a host serves over HTTP/1.1.
type BytesConfig struct {
	Pieces  Pieces
	Stripes Stripes
	// Memory holds pieces between the network and the disks. Its holders wait
	// for disks and for the peer, both within deadlines.
	Memory *buffer.Share
	// Relays holds the pieces that are passed on to another host, where they wait for its Memory.
	// Nil means Memory.
	Relays *buffer.Share
	// Journal holds the pieces of the metadata journal, so that they do not wait behind those of clients.
	// Nil means Memory.
	Journal *buffer.Share
	// Log receives what the HTTP server has to say. Nil discards it.
	Log *slog.Logger
	// Pipes serves the connections that carry many short calls at once. Nil rejects them.
	Pipes *PipeServer
}

// NewBytesServer returns an HTTP server for the calls of Pieces and Stripes.
// The caller gives it a listener and closes it.
func NewBytesServer(cfg BytesConfig) *http.Server {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	return transport.NewServer((&bytesHandler{cfg: cfg}).serve, cfg.Log)
}

type bytesHandler struct {
	cfg         BytesConfig
	windowBytes atomic.Int64 // of cfg.Memory
}

func (h *bytesHandler) serve(call *transport.Incoming) error {
	in := &incoming{Incoming: call, op: "wire: " + call.Name}
	if id := call.Request.Header.Get(traceHeader); id != "" {
		in.rec = NewRecorder(id)
		call.Report = func(h http.Header, prefix string) { in.rec.tell(h, prefix+traceHeader) }
	}
	if err := bytesRules.Check(call.Name, transport.StateOf(call.Request.Context())); err != nil {
		return err
	}
	switch call.Name {
	case callPut:
		return h.put(in)
	case callGet:
		return h.get(in)
	case callDirect:
		return h.readPiece(in)
	case callCreate:
		return h.create(in)
	case callReport:
		return h.report(in)
	case callTell:
		return h.tell(in)
	case callDelete:
		return h.delete(in)
	case callPurge:
		return h.deleteMany(in)
	case callHas:
		return h.has(in)
	case callWrite:
		return h.write(in)
	case callRead:
		return h.read(in)
	case callDrop:
		return h.drop(in)
	case callList:
		return h.list(in)
	case callCount:
		return h.count(in)
	case callCheck:
		return h.check(in)
	case callPipe:
		return h.pipe(in)
	}
	return ashlar.E("wire: serve", in.Request.URL.Path, ashlar.Invalid, errors.New("no such call"))
}

// incoming is one call on its way through a handler.
type incoming struct {
	*transport.Incoming
	op  string
	rec *Recorder // nil unless the caller asked for what this call does
}

// request reads and decodes the arguments, and returns the call's context.
func (in *incoming) request(m message) (context.Context, error) {
	ctx, args, err := in.Args()
	if err != nil {
		return nil, err
	}
	return in.traced(ctx), decode(in.op, args, m)
}

func (in *incoming) traced(ctx context.Context) context.Context {
	if in.rec == nil {
		return ctx
	}
	return WithRecorder(ctx, in.rec)
}

// respond serves a call whose request is m and whose response is what do returns.
func (in *incoming) respond(m message, do func(context.Context) ([]byte, error)) error {
	ctx, err := in.request(m)
	if err != nil {
		return err
	}
	result, err := do(ctx)
	if err != nil {
		return err
	}
	return in.ok(result)
}

func (in *incoming) ok(result []byte) error { return in.Respond(result, transport.Sum(result)) }

// space leases a buffer for a payload.
func space(ctx context.Context, memory *buffer.Share, op string, n uint32) (*buffer.Buf, error) {
	if n > PieceBytesMax {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d bytes", n))
	}
	lease, err := memory.Lease(ctx, buffer.Size(int(n)))
	if err != nil {
		return nil, err
	}
	defer lease.Close() // the buffer outlives it
	return lease.Get(int(n))
}

func (h *bytesHandler) put(in *incoming) error {
	var p Piece
	var n uint32
	ctx, err := in.request(func(c *codec) { c.piece(&p); integer(c, &n); c.lastFlag(&p.Unawaited) })
	if err != nil {
		return err
	}
	memory := h.cfg.Memory
	if journal := h.cfg.Journal; journal != nil && p.Stripe.IsJournal() && buffer.Size(int(n)) <= journal.Budget() {
		memory = journal
	}
	return in.receive(ctx, memory, n, p.Sum, func(data []byte) error {
		p.Data = data
		return h.cfg.Pieces.PutPiece(ctx, &p)
	})
}

// receive reads and verifies a piece of n bytes, and responds with the result of store.
func (in *incoming) receive(ctx context.Context, memory *buffer.Share, n, want uint32, store func([]byte) error) error {
	buf, err := space(ctx, memory, in.op, n)
	if err != nil {
		return err
	}
	defer buf.Release()
	if err := in.Receive(buf.B, want); err != nil {
		return err
	}
	if err := store(buf.B); err != nil {
		return err
	}
	return in.ok(nil)
}

func (h *bytesHandler) get(in *incoming) error {
	var r PieceRange
	return h.servePiece(in, func(c *codec) { c.pieceRange(&r) }, func(ctx context.Context, dst []byte) error {
		return h.cfg.Pieces.GetPiece(ctx, r, dst)
	})
}

// servePiece responds with bytes of a piece. Their number follows m in the request.
func (h *bytesHandler) servePiece(in *incoming, m message, read func(context.Context, []byte) error) error {
	var n uint32
	ctx, err := in.request(func(c *codec) { m(c); integer(c, &n) })
	if err != nil {
		return err
	}
	if served, err := h.serveInWindow(ctx, in, int(n), read); served {
		return err
	}
	buf, err := space(ctx, h.cfg.Memory, in.op, n)
	if err != nil {
		return err
	}
	defer buf.Release()
	sum, err := fillSummed(ctx, buf.B, read)
	if err != nil {
		return err
	}
	return in.Respond(buf.B, sum)
}

// describedBytesMax bounds the description of a piece: its key and some numbers.
const describedBytesMax = 4 * ashlar.KiB

func (h *bytesHandler) tell(in *incoming) error {
	var r PieceRange
	return in.respond(func(c *codec) { c.pieceRange(&r) }, func(ctx context.Context) ([]byte, error) {
		p, err := h.cfg.Pieces.DescribePiece(ctx, r)
		if err != nil {
			return nil, err
		}
		return encode(func(c *codec) { c.piece(&p) }), nil
	})
}

func (h *bytesHandler) delete(in *incoming) error {
	var id PieceID
	var disk ashlar.DiskID
	var epoch ashlar.Epoch
	m := func(c *codec) { c.pieceID(&id); c.raw(disk[:]); integer(c, &epoch) }
	return in.respond(m, func(ctx context.Context) ([]byte, error) {
		return nil, h.cfg.Pieces.DeletePiece(ctx, disk, epoch, id)
	})
}

func (h *bytesHandler) has(in *incoming) error {
	var disk ashlar.DiskID
	var ids []PieceID
	m := func(c *codec) { c.raw(disk[:]); list(c, &ids, pieceIDBytes, c.pieceID) }
	return in.respond(m, func(ctx context.Context) ([]byte, error) {
		has, err := h.cfg.Pieces.HasPieces(ctx, disk, ids)
		b := make([]byte, len(has))
		for i, yes := range has {
			if yes {
				b[i] = 1
			}
		}
		return b, err
	})
}

// pieceIDBytes is the least that a PieceID takes.
const pieceIDBytes = 17

func (h *bytesHandler) write(in *incoming) error {
	ctx, args, body, err := in.Upload()
	if err != nil {
		return err
	}
	var req WriteRequest
	if err := decode(in.op, args, func(c *codec) { c.writeRequest(&req) }); err != nil {
		return err
	}
	if err := getWriteOptions(in.Request.Header, &req); err != nil {
		return ashlar.E(in.op, "", ashlar.Invalid, err)
	}
	ext, err := h.cfg.Stripes.WriteStripes(in.traced(ctx), req, body)
	if err != nil {
		return err
	}
	return in.ok(encode(func(c *codec) { c.extent(&ext) }))
}

// getWriteOptions is the inverse of setWriteOptions.
func getWriteOptions(h http.Header, req *WriteRequest) (err error) {
	if req.Ack, err = ParseAck(h.Get(ackHeader)); err != nil {
		req.Ack = AckQuorum // none, or one of a later version
	}
	if n, err := strconv.ParseUint(h.Get(tagsHeader), 10, 8); err == nil {
		req.TagBytes = uint8(n)
	}
	if n, err := strconv.ParseInt(h.Get(expectedHeader), 10, 64); err == nil {
		req.Expected = n
	}
	if n, err := strconv.ParseInt(h.Get(limitHeader), 10, 64); err == nil {
		req.Pace.LimitBytesPerSecond = n
	}
	req.Pace.Slow = h.Get(slowHeader) != ""
	req.NoHandoff = h.Get(noHandoffHeader) != ""
	req.Class, err = url.QueryUnescape(h.Get(storageClassHeader))
	return err
}

func (h *bytesHandler) read(in *incoming) error {
	var req ReadRequest
	ctx, err := in.request(func(c *codec) { c.readRequest(&req) })
	if err != nil {
		return err
	}
	body, err := h.cfg.Stripes.ReadStripes(ctx, req)
	if err != nil {
		return err
	}
	defer body.Close()
	return in.Stream(body, req.Length)
}

func (h *bytesHandler) drop(in *incoming) error {
	var bucket ashlar.BucketID
	var key string
	var extents []ashlar.Extent
	return in.respond(func(c *codec) {
		c.raw(bucket[:])
		c.string(&key)
		list(c, &extents, extentBytesMin, c.extent)
	}, func(ctx context.Context) ([]byte, error) {
		in.Prolong() // there may be many stripes
		return nil, h.cfg.Stripes.DeleteStripes(ctx, bucket, key, extents)
	})
}
