package replicator

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"ashlar/s3gw/textfile"
	"ashlar/s3gw/trust"
)

// caFileEvery is how often a target's ca-file is read while requests are sent.
const caFileEvery = time.Second

// caTransport trusts what a file has now, so that a renewed certificate needs no restart.
type caTransport struct {
	path string
	mu   struct {
		sync.Mutex
		transport *http.Transport
		text      []byte
		read      time.Time
		problem   error // why the file is not loaded; the earlier certificates stay in force
	}
}

// followCAFile makes a client of s3client.NewHTTP reload a file. An empty path changes nothing.
func followCAFile(client *http.Client, path string) {
	if path == "" {
		return
	}
	t := &caTransport{path: path}
	t.mu.transport = client.Transport.(*http.Transport)
	client.Transport = t
}

func (t *caTransport) current() (_ *http.Transport, problem error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.mu.read) >= caFileEvery {
		t.mu.read, t.mu.problem = time.Now(), t.reloadLocked()
	}
	return t.mu.transport, t.mu.problem
}

func (t *caTransport) reloadLocked() error {
	text, err := textfile.Read(t.path)
	if err != nil || bytes.Equal(text, t.mu.text) {
		return err
	}
	roots, err := trust.TLS(t.path)
	if err != nil {
		return err
	}
	t.mu.transport.CloseIdleConnections()
	t.mu.transport = t.mu.transport.Clone()
	t.mu.transport.TLSClientConfig, t.mu.text = roots, text
	return nil
}

// RoundTrip implements http.RoundTripper.
func (t *caTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	transport, problem := t.current()
	resp, err := transport.RoundTrip(r)
	switch {
	case !errors.As(err, new(*tls.CertificateVerificationError)):
		return resp, err
	case problem != nil:
		return nil, fmt.Errorf("%w; correct ca-file: %v", err, problem)
	}
	return nil, fmt.Errorf("%w; renew that certificate, or add its CA to %s", err, t.path)
}

// CloseIdleConnections is called by that of http.Client.
func (t *caTransport) CloseIdleConnections() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.transport.CloseIdleConnections()
}
