package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"ashlar"
)

// testHost responds to a call by its name.
type testHost struct {
	content []byte
	dials   atomic.Int32
	late    atomic.Int32 // calls that were seen to fail or lag
}

func (h *testHost) serve(in *Incoming) error {
	if in.Name == "upload" {
		_, _, body, err := in.Upload()
		if err == nil {
			_, err = io.Copy(io.Discard, body)
		}
		if err != nil {
			return err
		}
		return in.Respond(nil, 0)
	}
	ctx, args, err := in.Args()
	switch {
	case err != nil:
		return err
	case in.Name == "download":
		return in.Stream(bytes.NewReader(h.content[args[0]:]), uint64(len(h.content)))
	case in.Name == "window":
		window := WindowOf(ctx)
		defer window.Release()
		copy(window.Bytes(len(h.content)), h.content)
		return in.RespondInWindow(ashlar.GiB)
	}
	return in.Respond(h.content, Sum(h.content))
}

// startHost returns a host with so many bytes of content, and a link to its Unix socket.
func startHost(t *testing.T, bytes int) (*testHost, *link) {
	h, log := &testHost{content: make([]byte, bytes)}, slog.New(slog.DiscardHandler)
	rand.NewChaCha8([32]byte{}).Read(h.content)
	addr := t.TempDir() // makes the socket's name unique
	ln, err := ListenLocal(addr, LocalHost{}, func(c net.Conn) (net.Conn, *tls.ConnectionState, error) { return c, nil, nil }, log)
	if err != nil {
		t.Fatal(err)
	}
	server := NewServer(h.serve, log)
	go server.Serve(ln)
	dial := func(ctx context.Context) (net.Conn, error) {
		h.dials.Add(1)
		return DialLocal(ctx, addr, LocalHost{}, nil)
	}
	l := NewLink(Host{Addr: "host:1", Dial: dial, Seen: func(timely bool) {
		if !timely {
			h.late.Add(1)
		}
	}})
	t.Cleanup(func() { l.Close(); server.Close() })
	return h, l.(*link)
}

func (p *pool) underWay() (n int) {
	for _, slots := range p.slots {
		n += len(slots)
	}
	return n
}

func TestCallsShareAConnectionAndSurviveItsEnd(t *testing.T) {
	h, l := startHost(t, 3*frameBytes)
	upload := func(length int) func() error {
		return func() error {
			_, err := l.Upload(t.Context(), Call{Name: "upload"}, bytes.NewReader(h.content[:length]), int64(length))
			return err
		}
	}
	calls := []func() error{
		upload(5), upload(len(h.content)),
		func() error { return l.Fetch(t.Context(), Call{Name: "fetch"}, make([]byte, len(h.content)), nil) },
	}
	for i, call := range calls {
		if err := errors.Join(calls[0](), calls[1](), calls[2]()); err != nil {
			t.Fatal(err)
		}
		here, there := net.Pipe()
		there.Close() // as by a host that restarted
		l.pool.mu.idle[0].Close()
		l.pool.mu.idle[0].Conn = here
		if err := call(); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
		if dials := int(h.dials.Load()); dials != i+2 || len(l.pool.mu.idle) != 1 || l.pool.underWay() != 0 {
			t.Errorf("call %d: %d dials, %d idle connections, %d in use", i, dials, len(l.pool.mu.idle), l.pool.underWay())
		}
	}
}

func TestAbandonedResponseIsNotGivenToTheNextCall(t *testing.T) {
	h, l := startHost(t, 8*ashlar.MiB)
	for off := range 4 {
		ctx, cancel := context.WithCancel(t.Context())
		body, err := l.Download(ctx, Call{Name: "download", Args: []byte{byte(off)}}, uint64(len(h.content)-off))
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 100)
		if _, err := io.ReadFull(body, got); err != nil || !bytes.Equal(got, h.content[off:][:100]) {
			t.Fatalf("wrong bytes, or %v", err)
		}
		if off%2 == 0 {
			cancel()
		}
		body.Close()
		cancel()
	}
	if len(l.pool.mu.idle)+l.pool.underWay() != 0 {
		t.Errorf("%d idle connections, %d in use", len(l.pool.mu.idle), l.pool.underWay())
	}
}

// A client sets the pace of a download, so it must not hold a connection that pieces wait for.
func TestDownloadWithLongArgumentsCountsAsAStream(t *testing.T) {
	h, l := startHost(t, ashlar.MiB)
	body, err := l.Download(t.Context(), Call{Name: "download", Args: make([]byte, 90_000)}, ashlar.MiB)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if all, n := l.pool.underWay(), len(l.pool.slots[streams]); all != 1 || n != 1 {
		t.Errorf("it counts as %d exchanges, and as %d streams", all, n)
	}
	if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, h.content) {
		t.Errorf("wrong bytes, or %v", err)
	}
}

func TestStalledClientsDoNotDelayAShortUpload(t *testing.T) {
	h, l := startHost(t, frameBytes)
	for _, stalled := range []lane{streams, uploads} {
		for range exchangesMax[stalled] {
			l.pool.slots[stalled] <- struct{}{}
		}
	}
	if _, err := l.Upload(t.Context(), Call{Name: "upload"}, bytes.NewReader(h.content), frameBytes); err != nil {
		t.Fatal(err)
	}
}

func TestWindowsAreKeptForFetches(t *testing.T) {
	h, l := startHost(t, borrowMin)
	var giveBack func()
	fetch := func() {
		t.Helper()
		if err := l.Fetch(t.Context(), Call{Name: "window"}, make([]byte, borrowMin), func(_ []byte, f func()) { giveBack = f }); err != nil {
			t.Fatal(err)
		}
		if n := l.pool.underWay(); n != 0 {
			t.Errorf("a borrowed window counts as %d calls", n)
		}
		giveBack()
	}
	fetch()
	if _, err := l.Send(t.Context(), Call{Name: "send"}, nil, borrowMin); err != nil {
		t.Fatal(err)
	}
	fetch()
	if idle := l.pool.mu.idle; h.dials.Load() != 2 || idle[0].windowBytes != 0 || idle[1].windowBytes != borrowMin {
		t.Errorf("%d connections, or both have a window", h.dials.Load())
	}
}

func TestFailedBodySaysNothingAboutTheHost(t *testing.T) {
	h, l := startHost(t, 3*frameBytes)
	gone := errors.New("the client has hung up")
	body := io.MultiReader(bytes.NewReader(h.content), iotest.ErrReader(gone))
	if _, err := l.Upload(t.Context(), Call{Name: "upload"}, body, ashlar.MiB); err != gone || h.late.Load() != 0 {
		t.Errorf("%v, and %d calls count against the host", err, h.late.Load())
	}
}

// The host stops reading in the middle of a stream, and does not close the connection.
func TestUploadToAStalledHostEndsAtOnce(t *testing.T) {
	certified := httptest.NewTLSServer(nil)
	config := &tls.Config{Certificates: certified.TLS.Certificates, SessionTicketsDisabled: true}
	certified.Close()
	const full = "HTTP/1.1 507 Insufficient Storage\r\n" + kindHeader + ": 5\r\nContent-Length: 0\r\n\r\n"
	for response, want := range map[string]ashlar.Kind{"": ashlar.Unavailable, full: ashlar.Kind(5)} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			near, far := net.Pipe()
			go func() {
				host := tls.Server(far, config)
				host.Read(make([]byte, connBufBytes))
				io.WriteString(host, "HTTP/1.1 100 Continue\r\n\r\n")
				host.Read(make([]byte, connBufBytes))
				synctest.Wait()
				if response == "" {
					cancel()
				} else {
					io.WriteString(host, response)
				}
			}()
			l := NewLink(Host{Addr: "host:1", Dial: func(context.Context) (net.Conn, error) {
				return TLSClient(near, &tls.Config{InsecureSkipVerify: true}), nil
			}})
			began := time.Now()
			_, err := l.Upload(ctx, Call{Name: "upload"}, bytes.NewReader(make([]byte, ashlar.MiB)), ashlar.MiB)
			if took := time.Since(began); !ashlar.Is(err, want) || took > 0 {
				t.Errorf("%v after %v, want %v", err, took, want)
			}
		})
	}
}
