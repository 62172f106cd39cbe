package wire

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/buffer"
)

// traffic counts what a BytesConn does with its sockets.
type traffic struct{ dials, writes atomic.Int64 }

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func serveCounted(t *testing.T, r *recorder) (BytesConn, *traffic) {
	seen := &traffic{}
	c := DialPeer(listen(t, r), Peer{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := DialTCP(ctx, addr)
		if err != nil {
			return nil, err
		}
		seen.dials.Add(1)
		return countedConn{conn, &seen.writes}, nil
	}})
	t.Cleanup(func() { c.Close() })
	return c, seen
}

// Who decrypts knows the length, and stops at the last byte without asking for io.EOF.
func TestReadToTheLastByteKeepsTheConnection(t *testing.T) {
	const reads = 20
	for _, n := range []int{1, 4112, BriefBytesMax, 300_000} {
		r := &recorder{body: randomBytes(n, 1)}
		c, seen := serveCounted(t, r)
		for range reads {
			body, err := c.ReadStripes(t.Context(), ReadRequest{Length: uint64(n)})
			if err != nil {
				t.Fatal(err)
			}
			got := make([]byte, n)
			if _, err := io.ReadFull(body, got); err != nil || !bytes.Equal(got, r.body) {
				t.Fatalf("%d bytes: wrong ones, or %v", n, err)
			}
			body.Close()
		}
		if dials := seen.dials.Load(); dials != 1 {
			t.Errorf("%d connections for %d reads of %d bytes", dials, reads, n)
		}
	}
}

func TestShortRequestIsOneWrite(t *testing.T) {
	data := randomBytes(4112, 2)
	c, seen := serveCounted(t, &recorder{data: data})
	for name, call := range map[string]func() error{
		callPut: func() error { return c.PutPiece(t.Context(), aPiece(data)) },
		callGet: func() error { return c.GetPiece(t.Context(), PieceRange{}, make([]byte, len(data))) },
		callWrite: func() error {
			_, err := c.WriteStripes(t.Context(), WriteRequest{Bytes: int64(len(data))}, bytes.NewReader(data))
			return err
		},
	} {
		if err := call(); err != nil {
			t.Fatal(err)
		}
		if n := seen.writes.Swap(0); n != 1 {
			t.Errorf("%s: %d writes", name, n)
		}
	}
}

func TestShortBodyThatEndsBadlyIsNotSent(t *testing.T) {
	c, seen := serveCounted(t, &recorder{})
	digest := errors.New("digest differs")
	write := func(n int, end error) error {
		_, err := c.WriteStripes(t.Context(), WriteRequest{Bytes: 100}, io.MultiReader(bytes.NewReader(make([]byte, n)), failing{end}))
		return err
	}
	for _, n := range []int{0, 99, 100} {
		if err := write(n, digest); err != digest {
			t.Errorf("%d bytes and an error: %v", n, err)
		}
	}
	for _, n := range []int{0, 99, 101, 200} {
		if err := write(n, io.EOF); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("%d bytes of 100: %v", n, err)
		}
	}
	if n := seen.writes.Load(); n != 0 {
		t.Errorf("%d writes", n)
	}
}

func BenchmarkGetSmallPiece(b *testing.B) {
	r := &recorder{data: make([]byte, 4112)}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Pieces: r, Stripes: r, Memory: buffer.NewPool().Share(ashlar.MiB)})
	go server.Serve(l)
	defer server.Close()
	c := DialBytes(l.Addr().String())
	defer c.Close()
	dst := make([]byte, len(r.data))
	for b.Loop() {
		if err := c.GetPiece(b.Context(), PieceRange{}, dst); err != nil {
			b.Fatal(err)
		}
	}
}
