// Package signedtest connects a command to a gateway in the same process, without a socket.
//
// A test with it can run in virtual time, and can drop a request or its response by wrapping the
// transport. Requests pass through their wire format, so signatures are checked as usual.
// A response is complete before it is returned, so it does not suit a feed that is followed.
package signedtest

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"testing/iotest"
	"time"
)

// Transport is an http.RoundTripper that calls a handler.
type Transport struct{ Handler http.Handler }

// RoundTrip implements http.RoundTripper.
func (t Transport) RoundTrip(sent *http.Request) (*http.Response, error) {
	ctx := sent.Context()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	var wire bytes.Buffer
	if err := sent.Write(&wire); err != nil {
		return nil, err
	}
	r, err := http.ReadRequest(bufio.NewReader(&wire))
	if err != nil {
		return nil, err
	}
	r.RemoteAddr = "127.0.0.1:1"
	if sent.URL.Scheme == "https" {
		r.TLS = &tls.ConnectionState{Version: tls.VersionTLS13, HandshakeComplete: true}
	}
	w := httptest.NewRecorder()
	var body io.Reader = w.Body
	aborted := t.serve(w, r.WithContext(ctx))
	if ctx.Err() != nil {
		return nil, ctx.Err()
	} else if aborted {
		body = io.MultiReader(body, iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	header := http.Header{"Date": {time.Now().UTC().Format(http.TimeFormat)}}
	for name, values := range w.Header() {
		header[http.CanonicalHeaderKey(name)] = values
	}
	return &http.Response{StatusCode: w.Code, Status: http.StatusText(w.Code), Header: header, Body: io.NopCloser(body), Request: sent}, nil
}

// serve reports whether the handler has aborted its response, for which a server cuts the connection.
func (t Transport) serve(w http.ResponseWriter, r *http.Request) (aborted bool) {
	defer func() {
		cause := recover()
		if aborted = cause == http.ErrAbortHandler; cause != nil && !aborted {
			panic(cause)
		}
	}()
	t.Handler.ServeHTTP(w, r)
	return false
}
