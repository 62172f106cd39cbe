package transport

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ashlar"
)

// request is a call in HTTP.
type request struct {
	lane        lane
	wantsWindow bool
	sum         uint32 // of the timeout and the arguments
	inHeader    []byte // those two, if they are not in head

	// The body is head and payload, or stream.
	head    []byte // is copied, and written with the header
	payload []byte // is written from the caller's memory
	stream  *framedBody
}

// newRequest returns the request of any call but an Upload.
func newRequest(ctx context.Context, call Call, lane lane, payload []byte) *request {
	head := make([]byte, 4, 4+binary.MaxVarintLen64+len(call.Args))
	head = append(appendTimeout(head, ctx), call.Args...)
	binary.LittleEndian.PutUint32(head, uint32(len(head)-4))
	return &request{lane: lane, sum: Sum(head[4:]), head: head, payload: payload}
}

// length is that of the body, -1 if it is not known.
func (r *request) length() int64 {
	if r.stream != nil {
		return r.stream.length()
	}
	return int64(len(r.head) + len(r.payload))
}

// format writes the header and all of the body that is worth a copy. It returns the rest of the payload.
func (r *request) format(ctx context.Context, out *bytes.Buffer, addr string, call Call) (rest []byte) {
	field := func(name, value string) {
		for _, s := range [...]string{name, ": ", value, "\r\n"} {
			out.WriteString(s)
		}
	}
	out.WriteString("POST " + pathPrefix + call.Name + " HTTP/1.1\r\n")
	field("Host", addr)
	field(sumHeader, formatSum(r.sum))
	if n := r.length(); n >= 0 {
		field("Content-Length", strconv.FormatInt(n, 10))
	} else {
		field("Transfer-Encoding", "chunked")
	}
	if r.stream != nil {
		field("Expect", "100-continue")
	}
	if r.inHeader != nil {
		field(requestHeader, base64.StdEncoding.EncodeToString(r.inHeader))
	}
	if class := classOf(ctx); class != 0 {
		field(classHeader, strconv.Itoa(int(class)))
	}
	if call.Sparse {
		field(sparseHeader, "1")
	}
	_ = call.Header.Write(out) // a Buffer does not fail
	out.WriteString("\r\n")
	out.Write(r.head)
	if len(r.payload) > connBufBytes {
		return r.payload
	}
	out.Write(r.payload)
	return nil
}

// exchange sends a request and returns its response, which the caller closes. A status other than 200
// is an error.
func (l *link) exchange(ctx context.Context, call Call, r *request) (*response, error) {
	text := newScratch()
	defer scratches.Put(text)
	rest := r.format(ctx, text, l.host.Addr, call)
	started := time.Now()
	resp, err := l.pool.exchange(ctx, &outgoing{lane: r.lane, wantsWindow: r.wantsWindow, text: text.Bytes(), rest: rest, stream: r.stream})
	if err != nil {
		if r.stream != nil && r.stream.failed() {
			return nil, r.stream.err // which says nothing about the host
		}
		l.host.seenCall(ctx, time.Since(started), max(0, r.length()), err)
		if l.host.Explain != nil {
			err = l.host.Explain(err)
		}
		return nil, l.fail(call, ashlar.Unavailable, err)
	}
	if call.Heard != nil {
		call.Heard(resp.Header)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Close()
	cause, _ := io.ReadAll(io.LimitReader(resp, textBytesMax)) // a part of the text is better than none
	kind, err := strconv.ParseUint(resp.Header.Get(kindHeader), 10, 8)
	if err != nil {
		return nil, l.fail(call, ashlar.Internal, fmt.Errorf("HTTP status %s", resp.Status))
	}
	return nil, l.fail(call, ashlar.Kind(kind), errors.New(strings.TrimSpace(string(cause))))
}

// readResult reads, verifies and closes a response.
func (l *link) readResult(call Call, resp *response, resultMax int) (result []byte, err error) {
	defer resp.Close()
	if resp.ContentLength != 0 {
		result, err = io.ReadAll(io.LimitReader(resp, int64(resultMax)+1))
	}
	if err != nil || len(result) > resultMax {
		return nil, l.fail(call, ashlar.Unavailable, errors.Join(errTorn, err))
	}
	if changed(resp.Header, result) {
		return nil, l.fail(call, ashlar.Unavailable, errSum)
	}
	return result, nil
}

func (l *link) sendHTTP(ctx context.Context, call Call, payload []byte, resultMax int) ([]byte, error) {
	lane := shortCalls
	if len(call.Args)+len(payload) > connBufBytes {
		lane = longCalls
	}
	started := time.Now()
	resp, err := l.exchange(ctx, call, newRequest(ctx, call, lane, payload))
	if err != nil {
		return nil, err
	}
	l.host.seenCall(ctx, time.Since(started), int64(len(payload)), nil)
	return l.readResult(call, resp, resultMax)
}

func (l *link) fetchHTTP(ctx context.Context, call Call, dst []byte, borrow Borrow) error {
	r, started := newRequest(ctx, call, shortCalls, nil), time.Now()
	r.wantsWindow = true
	resp, err := l.exchange(ctx, call, r)
	if err != nil {
		return err
	}
	defer resp.Close()
	inWindow := resp.Header.Get(windowHeader) != ""
	var sum uint32
	switch {
	case inWindow:
		err = resp.takeFromWindow(dst, borrow)
	case resp.Header.Get(sumHeader) == "" || resp.ContentLength != int64(len(dst)):
		return l.fail(call, ashlar.Internal, fmt.Errorf("a response of %d bytes, not %d with their sum", resp.ContentLength, len(dst)))
	default:
		sum, err = readSummed(resp, dst)
	}
	l.host.seenCall(ctx, time.Since(started), int64(len(dst)), err)
	if err != nil {
		return l.fail(call, ashlar.Unavailable, errors.Join(errTorn, err))
	}
	if !inWindow && formatSum(sum) != resp.Header.Get(sumHeader) {
		return l.fail(call, ashlar.Corrupt, errSum)
	}
	return nil
}

// uploadHTTP completes and sends a request that has the body of an Upload.
func (l *link) uploadHTTP(ctx context.Context, call Call, r *request) ([]byte, error) {
	r.inHeader = append(appendTimeout(nil, ctx), call.Args...)
	r.sum = Sum(r.inHeader)
	resp, err := l.exchange(ctx, call, r)
	if err != nil {
		return nil, err
	}
	// Only the time of writing counts: the rest was spent waiting for the body, or by the host for other hosts.
	l.host.seen(resp.writing, resp.written, nil)
	return l.readResult(call, resp, textBytesMax)
}

// download is the caller's end of a Download.
type download struct {
	frames frameReader
	resp   *response
	stop   context.CancelFunc
	heard  func(http.Header) // may be nil
	left   uint64
	ended  bool
}

// Read yields verified bytes, exactly as many as were asked for.
func (d *download) Read(p []byte) (int, error) {
	n, err := d.frames.Read(p)
	switch {
	case uint64(n) > d.left:
		d.frames.err = d.tooMany()
		return 0, d.frames.err
	case err == io.EOF && d.left > 0:
		d.frames.err = ashlar.E(d.frames.op, "", ashlar.Unavailable, fmt.Errorf("%w: %d bytes are missing", errTorn, d.left))
		return 0, d.frames.err
	}
	d.left -= uint64(n)
	if (d.left == 0 || err != nil) && !d.ended {
		d.end()
	}
	return n, err
}

func (d *download) tooMany() error {
	return ashlar.E(d.frames.op, "", ashlar.Internal, errors.New("more bytes than were asked for"))
}

// end reads what follows the last byte, because the consumer may stop there, and the connection serves
// another call only after the end of the response.
func (d *download) end() {
	d.ended = true
	var past [1]byte
	if n, _ := d.frames.Read(past[:]); n > 0 {
		d.frames.err = d.tooMany()
	}
	_, _ = d.resp.Read(past[:]) // this reads the trailer
	if d.heard != nil {
		d.heard(d.resp.Trailer)
	}
}

// Close drops the connection unless the stream was read to its end.
func (d *download) Close() error {
	d.stop()
	return d.resp.Close()
}
