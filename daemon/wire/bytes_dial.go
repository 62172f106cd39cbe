package wire

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
)

// Bounds of a connection pool to one host. Each connection keeps two buffers.
const (
	idleConnsMax  = 64
	connsMax      = 256
	streamsMax    = 1024
	connBufBytes  = 16 * ashlar.KiB
	keepAliveEach = 15 * time.Second
)

// BytesConn reaches the Pieces and Stripes of another process.
type BytesConn interface {
	Pieces
	Stripes
	io.Closer
}

// DialBytes returns a pool of connections to the bytes listener at addr
// (host:port). It does not connect: calls do, within their deadlines. A failure
// of the transport is of kind Unavailable. Close drops the idle connections.
func DialBytes(addr string) BytesConn { return DialPeer(addr, Peer{}) }

// DialPeer is DialBytes to a host of which more is known.
func DialPeer(addr string, peer Peer) BytesConn { return dialPeer(addr, peer) }

func dialPeer(addr string, peer Peer) *bytesConn {
	calls, streams := newTransport(connsMax, peer), newTransport(streamsMax, peer)
	return &bytesConn{addr: addr, peer: peer, calls: calls, streams: streams, shortCalls: newInline(calls), shortStreams: newInline(streams), longCalls: newInline(calls)}
}

func newTransport(connections int, peer Peer) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			conn, err := peer.connect(ctx, addr)
			if err != nil {
				return nil, err
			}
			return bulkConn{conn}, nil
		},
		DisableCompression:    true,
		MaxIdleConnsPerHost:   idleConnsMax,
		MaxConnsPerHost:       connections,
		IdleConnTimeout:       idleMax,
		ExpectContinueTimeout: stallMax,
		WriteBufferSize:       connBufBytes,
		ReadBufferSize:        connBufBytes,
	}
}

// bulkConn sends what the transport copies to it in large writes; by itself the
// transport makes one system call for every 32 KiB.
type bulkConn struct{ net.Conn }

const bulkBytes = 4 * (frameHeader + frameBytes)

var bulks = sync.Pool{New: func() any { return new([bulkBytes]byte) }}

// ReadFrom implements io.ReaderFrom.
func (c bulkConn) ReadFrom(r io.Reader) (sum int64, err error) {
	buf := bulks.Get().(*[bulkBytes]byte)
	defer bulks.Put(buf)
	for {
		n, errR := r.Read(buf[:])
		if n > 0 {
			m, errW := c.Conn.Write(buf[:n])
			if sum += int64(m); errW != nil {
				return sum, errW
			}
		}
		if errR == io.EOF {
			return sum, nil
		}
		if errR != nil {
			return sum, errR
		}
	}
}

// bytesConn keeps the connections of streams, whose pace clients set, apart from
// those of calls about pieces.
type bytesConn struct {
	addr           string
	peer           Peer
	calls, streams *http.Transport
	// These send the requests of up to connBufBytes, and shortStreams also reads of many extents.
	shortCalls, shortStreams *inline
	longCalls                *inline     // sends the other lent bodies
	pipes                    *pipeDialer // nil: none is opened
}

// Close drops the idle connections; calls under way go on.
func (b *bytesConn) Close() error {
	b.calls.CloseIdleConnections()
	b.streams.CloseIdleConnections()
	b.shortCalls.closeIdle(0)
	b.shortStreams.closeIdle(0)
	b.longCalls.closeIdle(0)
	if b.pipes != nil {
		b.pipes.stop()
	}
	return nil
}

// call sends a request with a payload and returns the answer, whose body the
// caller closes. The context must have a deadline.
func (b *bytesConn) call(ctx context.Context, name string, m message, payload []byte) (*http.Response, error) {
	head := encode(func(c *codec) { d := left(ctx); c.timeout(&d); m(c) }, 0)
	if len(head)+len(payload) <= connBufBytes {
		return b.send(ctx, name, inMemory(append(head, payload...)), int64(len(head)+len(payload)))
	}
	return b.send(ctx, name, &lent{head: head, data: payload}, int64(len(head)+len(payload)))
}

// inMemory is a body that the transport sends in one write with the header. It keeps b.
func inMemory(b []byte) io.ReadCloser { return io.NopCloser(bytes.NewReader(b)) }

func left(ctx context.Context) time.Duration {
	end, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return max(time.Millisecond, time.Until(end))
}

// send does one exchange, with header fields in pairs. An answer other than 200
// is an error.
func (b *bytesConn) send(ctx context.Context, name string, body io.ReadCloser, length int64, header ...string) (*http.Response, error) {
	op := "wire: " + name
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+b.addr+bytesPath+name, body)
	if err != nil {
		return nil, ashlar.E(op, "host="+b.addr, ashlar.Invalid, err)
	}
	req.ContentLength = length
	req.Header["User-Agent"] = nil
	sendClass(ctx, req.Header)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	transport, short, long := http.RoundTripper(b.calls), b.shortCalls, b.longCalls
	var rec *Recorder
	if name == callRead || name == callWrite {
		transport, short, long = b.streams, b.shortStreams, b.shortStreams
		if rec = RecorderOf(ctx); rec != nil {
			req.Header.Set(traceHeader, rec.id)
		}
	}
	if _, isLent := body.(*lent); isLent {
		transport = long
	} else if length >= 0 && length <= connBufBytes {
		transport = short
	}
	started := time.Now()
	resp, err := transport.RoundTrip(req)
	if err != nil {
		b.peer.seenCall(ctx, time.Since(started), max(0, length), err)
		return nil, ashlar.E(op, "host="+b.addr, ashlar.Unavailable, b.peer.Identity.Explain(err))
	}
	rec.hear(resp.Header)
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		return nil, readError(op, b.addr, resp)
	}
	return resp, nil
}

// simple does a call whose answer is short, within the context's deadline or callMax.
func (b *bytesConn) simple(ctx context.Context, name string, m message, payload []byte, answerMax int) ([]byte, error) {
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	started := time.Now()
	resp, err := b.call(ctx, name, m, payload)
	if err != nil {
		return nil, err
	}
	b.peer.seenCall(ctx, time.Since(started), int64(len(payload)), nil)
	defer resp.Body.Close()
	if resp.ContentLength == 0 {
		return nil, nil
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, int64(answerMax)+1))
	if err != nil || len(answer) > answerMax {
		return nil, ashlar.E("wire: "+name, "host="+b.addr, ashlar.Unavailable, errors.Join(errTorn, err))
	}
	return answer, nil
}

func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, callMax)
}

// PutPiece implements Pieces.
func (b *bytesConn) PutPiece(ctx context.Context, p *Piece) error {
	n := uint32(len(p.Data))
	m := func(c *codec) { c.piece(p); integer(c, &n) }
	result, err := b.piped(ctx, packetPutPiece, uint64(n), func(c *codec) { m(c); c.raw(p.Data) })
	if result != nil {
		result.release()
	} else if err == nil {
		_, err = b.simple(ctx, callPut, m, p.Data, 0)
	}
	return err
}

// GetPiece implements Pieces.
func (b *bytesConn) GetPiece(ctx context.Context, r PieceRange, dst []byte) error {
	return b.fetchAnyWay(ctx, packetGetPiece, func(c *codec) { c.pieceRange(&r) }, dst, nil)
}

// fetch does a call whose response is bytes of a piece.
func (b *bytesConn) fetch(ctx context.Context, name string, m message, dst []byte, into *buffer.Buf) error {
	op := "wire: " + name
	ctx, cancel := withDeadline(ctx)
	defer cancel()
	n := uint32(len(dst))
	started := time.Now()
	resp, err := b.call(ctx, name, func(c *codec) { m(c); integer(c, &n) }, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.Header.Get(windowHeader) != "" {
		if err = takeFromWindow(resp, dst, into); err != nil {
			err = ashlar.E(op, "host="+b.addr, ashlar.Unavailable, err)
		}
		b.peer.seenCall(ctx, time.Since(started), int64(len(dst)), err)
		return err
	}
	sum, err := strconv.ParseUint(resp.Header.Get(sumHeader), 16, 32)
	if err != nil || resp.ContentLength != int64(len(dst)) {
		return ashlar.E(op, "host="+b.addr, ashlar.Internal, fmt.Errorf("a response of %d bytes, not %d", resp.ContentLength, len(dst)))
	}
	got, err := readSummed(resp.Body, dst)
	if err != nil {
		b.peer.seenCall(ctx, time.Since(started), int64(len(dst)), err)
		return ashlar.E(op, "host="+b.addr, ashlar.Unavailable, errors.Join(errTorn, err))
	}
	b.peer.seenCall(ctx, time.Since(started), int64(len(dst)), nil)
	if got != uint32(sum) {
		return ashlar.E(op, "host="+b.addr, ashlar.Corrupt, errSum)
	}
	return nil
}

// DescribePiece implements Pieces.
func (b *bytesConn) DescribePiece(ctx context.Context, r PieceRange) (Piece, error) {
	var p Piece
	answer, err := b.simple(ctx, callTell, func(c *codec) { c.pieceRange(&r) }, nil, describedBytesMax)
	if err == nil {
		err = decode("wire: "+callTell, answer, func(c *codec) { c.piece(&p) })
	}
	return p, err
}

// DeletePiece implements Pieces.
func (b *bytesConn) DeletePiece(ctx context.Context, disk ashlar.DiskID, epoch ashlar.Epoch, id PieceID) error {
	_, err := b.simple(ctx, callDelete, func(c *codec) { c.pieceID(&id); c.raw(disk[:]); integer(c, &epoch) }, nil, 0)
	return err
}

// HasPieces implements Pieces.
func (b *bytesConn) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []PieceID) ([]bool, error) {
	const op = "wire: " + callHas
	if len(ids) > HasPiecesMax {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d ids, at most %d", len(ids), HasPiecesMax))
	}
	answer, err := b.simple(ctx, callHas, func(c *codec) { c.raw(disk[:]); list(c, &ids, pieceIDBytes, c.pieceID) }, nil, len(ids))
	if err != nil {
		return nil, err
	}
	if len(answer) != len(ids) {
		return nil, ashlar.E(op, "host="+b.addr, ashlar.Internal, fmt.Errorf("%d responses for %d pieces", len(answer), len(ids)))
	}
	has := make([]bool, len(ids))
	for i, v := range answer {
		has[i] = v != 0
	}
	return has, nil
}

// WriteStripes implements Stripes. A body longer than one frame is not read
// before the host asked for it, so that a host that refuses leaves it untouched.
func (b *bytesConn) WriteStripes(ctx context.Context, req WriteRequest, body io.Reader) (ashlar.Extent, error) {
	const op = "wire: " + callWrite
	ctx, tick, stop := b.peer.watch(ctx)
	defer stop()
	if req.Bytes >= 0 && b.pipes.pipe(uint64(req.Bytes)) != nil {
		ext, again, err := b.writeBrief(ctx, req, body)
		if body = again; body == nil {
			return ext, err
		}
	}
	head := encode(func(c *codec) { d := left(ctx); c.timeout(&d); c.writeRequest(&req) }, 0)
	framed := newFramedBody(body, req.Bytes, tick)
	guard := &guarded{r: framed}
	header := []string{requestHeader, base64.StdEncoding.EncodeToString(head[4:])}
	if req.Ack != AckQuorum {
		header = append(header, ackHeader, req.Ack.String())
	}
	if req.Class != "" {
		header = append(header, storageClassHeader, url.QueryEscape(req.Class))
	}
	if req.NoHandoff {
		header = append(header, noHandoffHeader, "1")
	}
	if req.TagBytes != 0 {
		header = append(header, tagsHeader, strconv.Itoa(int(req.TagBytes)))
	}
	if req.Bytes < 0 || req.Bytes > frameBytes {
		header = append(header, "Expect", "100-continue") // one frame is not worth asking for
	}
	payload := io.ReadCloser(guard)
	if n := framed.length(); n >= 0 && n <= connBufBytes {
		frames := make([]byte, n)
		if _, err := io.ReadFull(framed, frames); err != nil {
			return ashlar.Extent{}, err
		}
		payload = inMemory(frames)
	}
	resp, err := b.send(ctx, callWrite, payload, framed.length(), header...)
	sending := guard.takeBack() // the caller's body is its own again
	if err == nil {
		b.peer.seen(sending, framed.got, nil)
	}
	var ext ashlar.Extent
	if err != nil {
		if framed.err != nil && framed.err != io.EOF {
			return ext, framed.err // the body's own error is the cause
		}
		return ext, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, textBytesMax))
	if err != nil {
		return ext, ashlar.E(op, "host="+b.addr, ashlar.Unavailable, errors.Join(errTorn, err))
	}
	return ext, decode(op, answer, func(c *codec) { c.extent(&ext) })
}

var errOver = errors.New("the call is over")

// guarded lets the transport read a body only until the call is over, and waits
// for a read that is under way.
type guarded struct {
	mu   sync.Mutex
	r    *framedBody
	over bool
	// sending is how long the transport took for what it had read, since the last read at last.
	sending time.Duration
	last    time.Time
}

func (g *guarded) Read(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.last.IsZero() {
		g.sending += time.Since(g.last)
	}
	defer func() { g.last = time.Now() }()
	if g.over && !g.r.end { // what is behind the end needs no body
		return 0, errOver
	}
	return g.r.Read(p)
}

func (g *guarded) Close() error { return nil }

// takeBack returns the time of sending so far: the transport may still call Read, which adds to it.
func (g *guarded) takeBack() (sending time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.over = true
	return g.sending
}

// ReadStripes implements Stripes.
func (b *bytesConn) ReadStripes(ctx context.Context, req ReadRequest) (io.ReadCloser, error) {
	ctx, tick, stop := b.peer.watch(ctx)
	m := func(c *codec) { c.readRequest(&req) }
	result, err := b.pipedRead(ctx, packetReadStripes, req.Length, m)
	if result != nil {
		stop()
		return newResultReader(result), nil
	}
	var resp *http.Response
	if err == nil {
		resp, err = b.call(ctx, callRead, m, nil)
	}
	if err != nil {
		stop()
		return nil, err
	}
	return &readStream{
		frames: frameReader{r: resp.Body, op: "wire: " + callRead, tick: tick},
		body:   resp.Body, stop: stop, left: req.Length, rec: RecorderOf(ctx), resp: resp,
	}, nil
}

// readStream is the caller's end of read-stripes.
type readStream struct {
	frames frameReader
	body   io.ReadCloser
	stop   context.CancelFunc
	left   uint64
	ended  bool
	rec    *Recorder // nil if nobody watches
	resp   *http.Response
}

// Read yields verified bytes, exactly as many as were asked for.
func (r *readStream) Read(p []byte) (int, error) {
	n, err := r.frames.Read(p)
	switch {
	case uint64(n) > r.left:
		r.frames.err = r.tooMany()
		return 0, r.frames.err
	case err == io.EOF && r.left > 0:
		r.frames.err = ashlar.E(r.frames.op, "", ashlar.Unavailable, fmt.Errorf("%w: %d bytes are missing", errTorn, r.left))
		return 0, r.frames.err
	}
	r.left -= uint64(n)
	if (r.left == 0 || err != nil) && !r.ended {
		r.end()
	}
	return n, err
}

func (r *readStream) tooMany() error {
	return ashlar.E(r.frames.op, "", ashlar.Internal, errors.New("more bytes than were asked for"))
}

// end reads what follows the last byte, for its consumer need not get there: the
// connection serves another call only after the end of the answer.
func (r *readStream) end() {
	r.ended = true
	var past [1]byte
	if n, _ := r.frames.Read(past[:]); n > 0 {
		r.frames.err = r.tooMany()
	}
	_, _ = r.body.Read(past[:]) // at the end of the answer the trailer is there
	r.rec.hear(r.resp.Trailer)
}

// Close drops the connection unless the stream was read to its end.
func (r *readStream) Close() error {
	r.stop()
	return r.body.Close()
}

// DeleteStripes implements Stripes.
func (b *bytesConn) DeleteStripes(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) error {
	_, err := b.simple(ctx, callDrop, func(c *codec) {
		c.raw(bucket[:])
		c.string(&key)
		list(c, &extents, extentBytesMin, c.extent)
	}, nil, 0)
	return err
}
