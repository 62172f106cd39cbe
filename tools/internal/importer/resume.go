package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
)

// How an import outlasts cuts of its link: it waits for their end, and continues its downloads.

const (
	// outageMax is how long a side that has responded before is waited for.
	outageMax                = 5 * time.Minute
	probeEvery, probeTimeout = 2 * time.Second, 15 * time.Second
)

// contact is what the responses of an endpoint have shown.
type contact struct {
	responds, assembles atomic.Bool
	// announce, unless it is nil, is called once for each outage.
	announce  func(Notice)
	announced atomic.Bool
}

func (c *contact) note(response http.Header) {
	c.responds.Store(true)
	if response.Get(replicator.AssemblesHeader) != "" {
		c.assembles.Store(true)
	}
}

// awaitResponse returns when the endpoint responds again, so that an outage costs a request one attempt.
func (e *endpoint) awaitResponse(ctx context.Context, bucket string) {
	for began := time.Now(); e.contact.responds.Load() && ctx.Err() == nil; {
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		resp, err := e.Open(probe, s3client.Call{Method: http.MethodHead, Bucket: bucket})
		cancel()
		if err == nil {
			resp.Body.Close()
			e.contact.announced.Store(false)
			return
		}
		if ctx.Err() == nil && e.contact.announce != nil && !e.contact.announced.Swap(true) {
			e.contact.announce(Notice{Type: Note, Reason: fmt.Sprintf("the %s does not respond, and the import waits up to %.0f minutes for it: %v", e.side, outageMax.Minutes(), err)})
		}
		if time.Since(began) > outageMax {
			e.contact.responds.Store(false)
		}
		_ = ashlar.Sleep(ctx, probeEvery)
	}
}

// download is open for the content of a version. Its body continues after an interruption.
func (e *endpoint) download(ctx context.Context, get s3client.Call) (*http.Response, error) {
	ctx, cancel := context.WithCancel(ctx)
	resp, err := e.open(ctx, get)
	if err != nil {
		cancel()
		return nil, err
	}
	first := firstByte(resp)
	resp.Body = &resumingBody{ctx: ctx, cancel: cancel, from: e, get: get, etag: resp.Header.Get("Etag"),
		body: resp.Body, opened: first, next: first, end: first + resp.ContentLength}
	return resp, nil
}

// firstByte returns where the content of a response begins in its object.
func firstByte(resp *http.Response) (first int64) {
	_, _ = fmt.Sscanf(resp.Header.Get("Content-Range"), "bytes %d-", &first) // a complete object has no such header
	return first
}

// resumingBody asks for the rest of a response for as long as that makes progress.
type resumingBody struct {
	ctx    context.Context
	cancel context.CancelFunc
	from   *endpoint
	get    s3client.Call
	etag   string
	body   io.ReadCloser
	// These are offsets in the object: where body began, where it is, and where it ends.
	opened, next, end int64
	// fruitless counts the responses in a row that ended without a byte.
	fruitless int
}

func (r *resumingBody) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	r.next += int64(n)
	if err == nil || err == io.EOF || r.next >= r.end || r.etag == "" {
		return n, err
	}
	r.fruitless++
	if r.next > r.opened {
		r.fruitless = 0
	}
	if r.fruitless >= attempts || retry(r.ctx, r.reopen) != nil {
		return n, cmp.Or(r.ctx.Err(), err) // the caller starts again, and then meets any lasting cause
	}
	return n, nil
}

func (r *resumingBody) reopen() error {
	get := r.get
	get.Query = maps.Clone(get.Query)
	get.Query.Del("partNumber")
	get.Header = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", r.next, r.end-1)}}
	resp, err := r.from.open(r.ctx, get)
	if err != nil {
		return err
	}
	if resp.Header.Get("Etag") != r.etag || firstByte(resp) != r.next || resp.ContentLength != r.end-r.next {
		resp.Body.Close()
		return errors.New("the response is not the rest of the same content")
	}
	r.body.Close()
	r.body, r.opened = resp.Body, r.next
	return nil
}

// Close releases the response through its context, because net/http may still be in Read.
func (r *resumingBody) Close() error {
	r.cancel()
	return nil
}
