package transport

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

// queuedConns is a listener of the connections that it is sent.
type queuedConns chan net.Conn

func (q queuedConns) Addr() net.Addr { return &net.UnixAddr{} }
func (q queuedConns) Close() error   { close(q); return nil }

func (q queuedConns) Accept() (net.Conn, error) {
	if c, ok := <-q; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// pause is an empty body that takes its time.
type pause time.Duration

func (p pause) Read([]byte) (int, error) {
	time.Sleep(time.Duration(p))
	return 0, io.EOF
}

func TestOnlyTheBodyOfASparseUploadMayPause(t *testing.T) {
	const long = 10 * stallMax
	for _, c := range []struct {
		sparse, succeeds bool
		body, host       pause
	}{
		{sparse: true, body: pause(long), succeeds: true},
		{sparse: true, host: pause(long)},
		{body: pause(long)},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := NewServer(func(in *Incoming) error {
				_, _, body, err := in.Upload()
				if err == nil {
					_, err = io.Copy(io.Discard, io.MultiReader(io.LimitReader(body, 1), c.host, body))
				}
				if err != nil {
					return err
				}
				return in.Respond(nil, Sum(nil))
			}, slog.New(slog.DiscardHandler))
			conns := make(queuedConns)
			go server.Serve(conns)
			l := NewLink(Host{Addr: "host:1", Dial: func(context.Context) (net.Conn, error) {
				near, far := net.Pipe()
				conns <- far
				return near, nil
			}})
			half := make([]byte, ashlar.MiB)
			body := io.MultiReader(bytes.NewReader(half), c.body, bytes.NewReader(half))
			if _, err := l.Upload(t.Context(), Call{Name: "upload", Sparse: c.sparse}, body, -1); (err == nil) != c.succeeds {
				t.Errorf("%+v: %v", c, err)
			}
			l.Close()
			server.Close()
			time.Sleep(2 * long) // until the pauses have ended
		})
	}
}
