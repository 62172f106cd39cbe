package wire

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	secure "ashlar/placement/wire"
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
	return &http.Server{
		Handler:           &bytesHandler{cfg: cfg},
		ConnContext:       secure.ConnContext,
		ReadHeaderTimeout: headMax,
		IdleTimeout:       idleMax + 10*time.Second, // the client gives up first
		MaxHeaderBytes:    16 * ashlar.KiB,
		ErrorLog:          slog.NewLogLogger(cfg.Log.Handler(), slog.LevelWarn),
	}
}

type bytesHandler struct {
	cfg         BytesConfig
	windowBytes atomic.Int64 // of cfg.Memory
}

// ServeHTTP implements http.Handler.
func (h *bytesHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	call, ok := strings.CutPrefix(r.URL.Path, bytesPath)
	if !ok || r.Method != http.MethodPost {
		call = ""
	}
	in := &incoming{w: w, r: r, op: "wire: " + call, control: http.NewResponseController(w)}
	if id := r.Header.Get(traceHeader); id != "" {
		in.rec = NewRecorder(id)
	}
	if err := h.serve(call, in); err != nil {
		if in.answered { // too late for a status: only a broken connection tells
			panic(http.ErrAbortHandler)
		}
		in.rec.tell(w.Header(), traceHeader)
		writeError(w, err)
	}
}

func (h *bytesHandler) serve(call string, in *incoming) error {
	if err := bytesRules.Check(call, secure.StateOf(in.r.Context())); err != nil {
		return err
	}
	switch call {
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
	return ashlar.E("wire: serve", in.r.URL.Path, ashlar.Invalid, fmt.Errorf("no such call"))
}

// incoming is one call on its way through a handler.
type incoming struct {
	w        http.ResponseWriter
	r        *http.Request
	op       string
	control  *http.ResponseController
	rec      *Recorder // nil unless the caller asked for what this call does
	answered bool
}

// request reads and decodes the request, and returns a context with the
// caller's deadline. The request's timeout comes first in every message.
func (in *incoming) request(m message) (context.Context, context.CancelFunc, error) {
	in.moving()
	var head [4]byte
	if _, err := io.ReadFull(in.r.Body, head[:]); err != nil {
		return nil, nil, ashlar.E(in.op, "", ashlar.Unavailable, errTorn)
	}
	n := binary.LittleEndian.Uint32(head[:])
	if n > requestBytesMax {
		return nil, nil, ashlar.E(in.op, "", ashlar.Invalid, fmt.Errorf("a request of %d bytes", n))
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(in.r.Body, b); err != nil {
		return nil, nil, ashlar.E(in.op, "", ashlar.Unavailable, errTorn)
	}
	return in.decode(b, m)
}

func (in *incoming) decode(b []byte, m message) (context.Context, context.CancelFunc, error) {
	var timeout time.Duration
	if err := decode(in.op, b, func(c *codec) { c.timeout(&timeout); m(c) }); err != nil {
		return nil, nil, err
	}
	ctx := withSentClass(in.r.Context(), in.r.Header)
	if in.rec != nil {
		ctx = WithRecorder(ctx, in.rec)
	}
	if timeout == 0 {
		ctx, cancel := context.WithCancel(ctx)
		return ctx, cancel, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return ctx, cancel, nil
}

// respond serves a call whose request is m and whose response is what do returns.
func (in *incoming) respond(m message, do func(context.Context) ([]byte, error)) error {
	ctx, cancel, err := in.request(m)
	if err != nil {
		return err
	}
	defer cancel()
	b, err := do(ctx)
	if err != nil {
		return err
	}
	return in.ok(b)
}

// moving pushes the connection's deadlines out: a peer that stalls loses it.
func (in *incoming) moving() {
	end := time.Now().Add(stallMax)
	_ = in.control.SetReadDeadline(end) // a connection that is gone says so itself
	_ = in.control.SetWriteDeadline(end)
}

// ok answers with b.
func (in *incoming) ok(b []byte) error {
	in.moving()
	in.answered = true
	in.w.Header().Set("Content-Length", strconv.Itoa(len(b)))
	write := func() error { _, err := in.w.Write(b); return err }
	if len(b) <= unsplitBytes {
		return write()
	}
	return in.gathered(write)
}

// unsplitBytes is a body that net/http sends with its header in one write.
const unsplitBytes = 2 * ashlar.KiB

// gathered sends what write writes in few system calls. By itself net/http makes one for the
// first 4 KiB after each small write, and another for the rest.
func (in *incoming) gathered(write func() error) error {
	return secure.Gather(in.r.Context(), func() error { return errors.Join(write(), in.control.Flush()) })
}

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
	ctx, cancel, err := in.request(func(c *codec) { c.piece(&p); integer(c, &n) })
	if err != nil {
		return err
	}
	defer cancel()
	return in.receive(ctx, h.cfg.Memory, n, p.Sum, func(data []byte) error {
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
	in.moving()
	sum, err := readSummed(in.r.Body, buf.B)
	if err != nil {
		return ashlar.E(in.op, "", ashlar.Unavailable, errTorn)
	}
	if sum != want {
		return ashlar.E(in.op, "", ashlar.Corrupt, errSum)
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
	ctx, cancel, err := in.request(func(c *codec) { m(c); integer(c, &n) })
	if err != nil {
		return err
	}
	defer cancel()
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
	in.w.Header().Set(sumHeader, strconv.FormatUint(uint64(sum), 16))
	return in.ok(buf.B)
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
		return encode(func(c *codec) { c.piece(&p) }, 0)[4:], nil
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
	var req WriteRequest
	in.moving()
	head, err := base64.StdEncoding.DecodeString(in.r.Header.Get(requestHeader))
	if err != nil {
		return ashlar.E(in.op, "", ashlar.Invalid, err)
	}
	ctx, cancel, err := in.decode(head, func(c *codec) { c.writeRequest(&req) })
	if err != nil {
		return err
	}
	defer cancel()
	if req.Ack, err = ParseAck(in.r.Header.Get(ackHeader)); err != nil {
		req.Ack = AckQuorum // none, or one of a later version
	}
	if n, err := strconv.ParseUint(in.r.Header.Get(tagsHeader), 10, 8); err == nil {
		req.TagBytes = uint8(n)
	}
	req.NoHandoff = in.r.Header.Get(noHandoffHeader) != ""
	if req.Class, err = url.QueryUnescape(in.r.Header.Get(storageClassHeader)); err != nil {
		return ashlar.E(in.op, "", ashlar.Invalid, err)
	}
	body := &interruptible{frameReader: frameReader{r: in.r.Body, op: in.op}, in: in}
	body.tick = body.moving
	ext, err := h.cfg.Stripes.WriteStripes(ctx, req, body)
	if err != nil {
		return err
	}
	c := &codec{}
	c.extent(&ext)
	in.rec.tell(in.w.Header(), traceHeader)
	return in.ok(c.b)
}

// interruptible is a body that can be given up while it is read.
type interruptible struct {
	frameReader
	in *incoming

	mu   sync.Mutex
	over bool
}

// moving is incoming.moving until the body is given up.
func (b *interruptible) moving() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.over {
		b.in.moving()
	}
}

// Interrupt implements Interrupter.
func (b *interruptible) Interrupt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.over = true
	_ = b.in.control.SetReadDeadline(time.Now()) // a connection that is gone needs none
}

func (h *bytesHandler) read(in *incoming) error {
	var req ReadRequest
	ctx, cancel, err := in.request(func(c *codec) { c.readRequest(&req) })
	if err != nil {
		return err
	}
	defer cancel()
	body, err := h.cfg.Stripes.ReadStripes(ctx, req)
	if err != nil {
		return err
	}
	defer body.Close()
	send := func(to io.Writer) error {
		out := &frameWriter{w: to}
		_, err := io.Copy(onlyWriter{out}, body)
		return out.end(err)
	}
	if req.Length <= BriefBytesMax { // with a Content-Length it needs no last chunk, and is one write
		frames := briefs.Get().(*bytes.Buffer)
		defer briefs.Put(frames)
		frames.Reset()
		_ = send(frames) // a failure is in the last frame
		in.rec.tell(in.w.Header(), traceHeader)
		return in.ok(frames.Bytes())
	}
	in.answered = true
	err = in.gathered(func() error { return send(movingWriter{in}) })
	in.rec.tell(in.w.Header(), http.TrailerPrefix+traceHeader)
	return err
}

var briefs = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// movingWriter pushes the deadline out whenever a frame is written.
type movingWriter struct{ in *incoming }

func (m movingWriter) Write(p []byte) (int, error) {
	if len(p) == frameHeader {
		_ = m.in.control.SetWriteDeadline(time.Now().Add(takeMax)) // a connection that is gone says so itself
	}
	return m.in.w.Write(p)
}

// onlyWriter hides every other method, so that io.Copy asks the source.
type onlyWriter struct{ io.Writer }

func (h *bytesHandler) drop(in *incoming) error {
	var bucket ashlar.BucketID
	var key string
	var extents []ashlar.Extent
	return in.respond(func(c *codec) {
		c.raw(bucket[:])
		c.string(&key)
		list(c, &extents, extentBytesMin, c.extent)
	}, func(ctx context.Context) ([]byte, error) {
		_ = in.control.SetReadDeadline(time.Time{}) // deleting many stripes is bounded by the caller's deadline
		_ = in.control.SetWriteDeadline(time.Time{})
		return nil, h.cfg.Stripes.DeleteStripes(ctx, bucket, key, extents)
	})
}
