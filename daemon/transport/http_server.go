package transport

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"ashlar"
)

// NewServer returns an HTTP server that passes each call to serve. That reads the arguments with Args or
// Upload, and then responds once or returns an error.
func NewServer(serve func(*Incoming) error, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           handler(serve),
		ConnContext:       ConnContext,
		ReadHeaderTimeout: headMax,
		IdleTimeout:       idleMax + 10*time.Second, // the client gives up first
		MaxHeaderBytes:    16 * ashlar.KiB,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

type handler func(*Incoming) error

func (serve handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	in := &Incoming{Request: r, w: w, control: http.NewResponseController(w), cancel: func() {}}
	if name, ok := strings.CutPrefix(r.URL.Path, pathPrefix); ok && r.Method == http.MethodPost {
		in.Name = name
	}
	defer func() { in.cancel() }()
	if err := serve(in); err != nil {
		if in.responded { // too late for a status: only a broken connection tells
			panic(http.ErrAbortHandler)
		}
		in.respondError(err)
	}
}

// Incoming is the host's end of a call in HTTP.
type Incoming struct {
	// Name is that of the Call, and empty if the request is none.
	Name string
	// Request is for the header and the connection's context. Its body belongs to the methods.
	Request *http.Request
	// Report, if set, adds fields to the response when the call's work is done. It puts the prefix before their names.
	Report func(h http.Header, prefix string)

	w         http.ResponseWriter
	control   *http.ResponseController
	cancel    context.CancelFunc
	responded bool
}

// Args returns the arguments, and a context with the caller's deadline and class that ends with the call.
func (in *Incoming) Args() (context.Context, []byte, error) {
	in.moving()
	var head [4]byte
	if _, err := io.ReadFull(in.Request.Body, head[:]); err != nil {
		return nil, nil, in.fail(ashlar.Unavailable, errTorn)
	}
	n := binary.LittleEndian.Uint32(head[:])
	if n > requestBytesMax {
		return nil, nil, in.fail(ashlar.Invalid, fmt.Errorf("a request of %d bytes", n))
	}
	request := make([]byte, n)
	if _, err := io.ReadFull(in.Request.Body, request); err != nil {
		return nil, nil, in.fail(ashlar.Unavailable, errTorn)
	}
	return in.begin(request)
}

// Upload is Args for an Upload. The body yields only verified bytes. It has a method Interrupt, which makes a
// Read under way and all later ones fail.
func (in *Incoming) Upload() (_ context.Context, args []byte, body io.Reader, _ error) {
	in.moving()
	request, err := base64.StdEncoding.DecodeString(in.Request.Header.Get(requestHeader))
	if err != nil {
		return nil, nil, nil, in.fail(ashlar.Invalid, err)
	}
	frames := &interruptible{frameReader: frameReader{r: in.Request.Body, op: in.op()}, in: in}
	frames.tick = frames.moving
	ctx, args, err := in.begin(request)
	return ctx, args, frames, err
}

func (in *Incoming) begin(request []byte) (context.Context, []byte, error) {
	if changed(in.Request.Header, request) {
		return nil, nil, in.fail(ashlar.Unavailable, errSum)
	}
	timeout, args, err := cutTimeout(request)
	if err != nil {
		return nil, nil, in.fail(ashlar.Invalid, err)
	}
	ctx := in.Request.Context()
	if sent := in.Request.Header.Get(classHeader); sent != "" {
		if class, err := strconv.ParseUint(sent, 10, 8); err == nil {
			ctx = withClass(ctx, class)
		}
	}
	if timeout > 0 {
		ctx, in.cancel = context.WithTimeout(ctx, timeout)
	}
	return ctx, args, nil
}

// Receive fills dst with the payload of a Send, and verifies it.
func (in *Incoming) Receive(dst []byte, want uint32) error {
	in.moving()
	sum, err := readSummed(in.Request.Body, dst)
	if err != nil {
		return in.fail(ashlar.Unavailable, errTorn)
	}
	if sum != want {
		return in.fail(ashlar.Corrupt, errSum)
	}
	return nil
}

// Prolong lets the call's work take longer than a connection may stall. Only the caller's deadline bounds it then.
func (in *Incoming) Prolong() { in.setDeadlines(time.Time{}) }

// Respond sends the result of a Send, a Fetch or an Upload. Sum is its CRC-32C.
func (in *Incoming) Respond(result []byte, sum uint32) error {
	in.w.Header().Set(sumHeader, formatSum(sum))
	return in.respond(result)
}

// Stream responds to a Download of so many bytes. An error of the body reaches the caller in the last frame.
func (in *Incoming) Stream(body io.Reader, length uint64) error {
	send := func(to io.Writer) error {
		out := &frameWriter{w: to}
		_, err := io.Copy(out, body)
		return out.end(err)
	}
	if length <= frameBytes { // with a Content-Length it needs no last chunk, and is one write
		frames := newScratch()
		defer scratches.Put(frames)
		_ = send(frames) // a Buffer does not fail
		return in.respond(frames.Bytes())
	}
	in.responded = true
	err := in.gathered(func() error { return send(movingWriter{in}) })
	in.report(http.TrailerPrefix)
	return err
}

// unsplitBytes is a body that net/http sends with its header in one write.
const unsplitBytes = 2 * ashlar.KiB

func (in *Incoming) respond(body []byte) error {
	in.report("")
	in.moving()
	in.responded = true
	in.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	write := func() error { _, err := in.w.Write(body); return err }
	if len(body) <= unsplitBytes {
		return write()
	}
	return in.gathered(write)
}

func (in *Incoming) respondError(err error) {
	in.report("")
	kind, text := ashlar.KindOf(err), err.Error()
	text = text[:min(len(text), textBytesMax)]
	h := in.w.Header()
	h.Set(kindHeader, strconv.Itoa(int(kind)))
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("Content-Length", strconv.Itoa(len(text)))
	in.w.WriteHeader(statusOf(kind))
	_, _ = io.WriteString(in.w, text) // a caller that is gone needs no response
}

func (in *Incoming) report(prefix string) {
	if in.Report != nil {
		in.Report(in.w.Header(), prefix)
	}
}

// gathered sends what write writes in few system calls. By itself net/http makes one for the
// first 4 KiB after each small write, and another for the rest.
func (in *Incoming) gathered(write func() error) error {
	return Gather(in.Request.Context(), func() error { return errors.Join(write(), in.control.Flush()) })
}

// moving pushes the connection's deadlines out: a peer that stalls loses it.
func (in *Incoming) moving() {
	limit := stallMax
	if in.Request.Header.Get(sparseHeader) != "" {
		limit = sparseStallMax
	}
	in.setDeadlines(time.Now().Add(limit))
}

func (in *Incoming) setDeadlines(end time.Time) {
	_ = in.control.SetReadDeadline(end) // a connection that is gone says so itself
	_ = in.control.SetWriteDeadline(end)
}

func (in *Incoming) op() string { return Call{Name: in.Name}.op() }

func (in *Incoming) fail(kind ashlar.Kind, cause error) error {
	return ashlar.E(in.op(), "", kind, cause)
}

// interruptible is a body that can be abandoned while it is read.
type interruptible struct {
	frameReader
	in *Incoming

	mu          sync.Mutex
	interrupted bool
}

func (b *interruptible) Read(p []byte) (int, error) {
	n, err := b.frameReader.Read(p)
	if err == io.EOF {
		// Only after the last chunk does net/http notice a caller that hangs up, and keep the connection.
		_, _ = b.r.Read(make([]byte, 1)) // the frames are complete whatever follows
	}
	return n, err
}

// moving is Incoming.moving until the body is interrupted.
func (b *interruptible) moving() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.interrupted {
		b.in.moving()
	}
}

func (b *interruptible) Interrupt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.interrupted = true
	_ = b.in.control.SetReadDeadline(time.Now()) // a connection that is gone needs none
}

// movingWriter pushes the deadline out whenever a frame is written.
type movingWriter struct{ in *Incoming }

func (m movingWriter) Write(p []byte) (int, error) {
	if len(p) == frameHeader {
		_ = m.in.control.SetWriteDeadline(time.Now().Add(takeMax)) // a connection that is gone says so itself
	}
	return m.in.w.Write(p)
}
