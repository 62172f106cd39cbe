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
	if t.Handler.ServeHTTP(w, r.WithContext(ctx)); ctx.Err() != nil {
		return nil, ctx.Err()
	}
	header := http.Header{"Date": {time.Now().UTC().Format(http.TimeFormat)}}
	for name, values := range w.Header() {
		header[http.CanonicalHeaderKey(name)] = values
	}
	return &http.Response{StatusCode: w.Code, Status: http.StatusText(w.Code), Header: header, Body: io.NopCloser(w.Body), Request: sent}, nil
}
