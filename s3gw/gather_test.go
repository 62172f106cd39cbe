package s3gw

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"ashlar/s3gw/internal/https/certfile/certfiletest"
	"ashlar/s3gw/internal/https/tlsgather"
)

// writeCounter counts the writes to the connections that it accepts.
type writeCounter struct {
	net.Listener
	writes atomic.Int64
}

type countedConn struct {
	net.Conn
	by *writeCounter
}

func (l *writeCounter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countedConn{conn, l}, err
}

func (c countedConn) Write(p []byte) (int, error) {
	c.by.writes.Add(1)
	return c.Conn.Write(p)
}

func TestAShortBodyLeavesWithItsHead(t *testing.T) {
	g := start(t).withBucket(t, "bucket")
	sizes := []int{0, 100, 3<<10 - 1, 3 << 10, 4 << 10, 16 << 10}
	for _, size := range sizes {
		g.do(t, testCall{method: "PUT", target: fmt.Sprint("/bucket/", size), body: strings.Repeat("x", size)}).want(t, 200, "")
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	counter := &writeCounter{Listener: ln}
	g.server = New(Options{Backend: g.memory, Credentials: keyring{testKey: testSecret}, Region: testRegion, Operator: testAccount})
	g.addr, g.url = ln.Addr().String(), "http://"+ln.Addr().String()
	done := make(chan error, 1)
	go func(s *Server) { done <- s.Serve(t.Context(), Door{Listener: counter}) }(g.server)
	t.Cleanup(func() { <-done })
	for _, size := range sizes {
		counter.writes.Store(0)
		got := g.do(t, testCall{method: "GET", target: fmt.Sprint("/bucket/", size)}).want(t, 200, "")
		if n := counter.writes.Load(); n != 1 || got.body != strings.Repeat("x", size) {
			t.Errorf("%d bytes: %d writes, and %d bytes have arrived", size, n, len(got.body))
		}
	}
}

func TestTLSRecordsLeaveTogether(t *testing.T) {
	const records = 256
	g, body := start(t).withBucket(t, "bucket"), strings.Repeat("0123456789abcdef", records*tlsgather.RecordBytes/16)+"end"
	g.do(t, testCall{method: "PUT", target: "/bucket/key", body: body}).want(t, 200, "")

	cert, key := filepath.Join(t.TempDir(), "crt"), filepath.Join(t.TempDir(), "key")
	certfiletest.WritePair(t, cert, key, 1)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	counter := &writeCounter{Listener: ln}
	listener, err := Secure(counter, cert, key, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	g.server = New(Options{Backend: g.memory, Credentials: keyring{testKey: testSecret}, Region: testRegion, Operator: testAccount})
	g.addr, g.url = ln.Addr().String(), "https://"+ln.Addr().String()
	g.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	done := make(chan error, 1)
	go func(s *Server) { done <- s.Serve(t.Context(), listener) }(g.server)
	t.Cleanup(func() { <-done })

	writes := func() int64 {
		counter.writes.Store(0)
		if got := g.do(t, testCall{method: "GET", target: "/bucket/key"}).want(t, 200, ""); got.body != body {
			t.Fatalf("%d wrong bytes", len(got.body))
		}
		return counter.writes.Load()
	}
	if n := writes(); n > records/4 {
		t.Errorf("%d writes for %d records", n, records)
	}
	g.server.gathers.InUse.Add(tlsgather.BuffersMax) // as if slow clients held all the memory
	if n := writes(); n < records {
		t.Errorf("beyond the limit: %d writes for %d records", n, records)
	}
}
