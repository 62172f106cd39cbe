package wire

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"

	"ashlar"
	"ashlar/daemon/buffer"
)

func TestShortCallsSurviveClosedIdleConnections(t *testing.T) {
	c := serve(t, &recorder{data: []byte("piece")})
	seen, calls := trafficOf(c), c.(*bytesConn).shortCalls
	get := func() {
		t.Helper()
		dst := make([]byte, 5)
		if err := c.GetPiece(t.Context(), PieceRange{}, dst); err != nil || string(dst) != "piece" {
			t.Fatalf("%q, %v", dst, err)
		}
	}
	for range 3 {
		get()
	}
	here, there := net.Pipe()
	there.Close() // as by a host that restarted
	calls.idle[0].Close()
	calls.idle[0].Conn = here
	get()
	if dials := seen.dials.Load(); dials != 2 || len(calls.idle) != 1 || len(calls.slots) != 0 {
		t.Errorf("%d dials, %d idle connections, %d in use", dials, len(calls.idle), len(calls.slots))
	}
}

func TestAbandonedResponseIsNotGivenToTheNextCall(t *testing.T) {
	r := &recorder{body: randomBytes(8*ashlar.MiB, 1)}
	c := serve(t, r)
	for off := range uint64(4) {
		ctx, cancel := context.WithCancel(t.Context())
		body, err := c.ReadStripes(ctx, ReadRequest{Off: off, Length: uint64(len(r.body)) - off})
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 100)
		if _, err := io.ReadFull(body, got); err != nil || !bytes.Equal(got, r.body[off:][:100]) {
			t.Fatalf("wrong bytes, or %v", err)
		}
		if off%2 == 0 {
			cancel()
		}
		body.Close()
		cancel()
	}
	if streams := c.(*bytesConn).shortStreams; len(streams.idle)+len(streams.slots) != 0 {
		t.Errorf("%d idle connections, %d in use", len(streams.idle), len(streams.slots))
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

// A client sets the pace of a download, so it must not hold a connection that pieces wait for.
func TestReadOfManyPartsUsesTheConnectionsOfStreams(t *testing.T) {
	r := &recorder{body: randomBytes(ashlar.MiB, 1)}
	c := serve(t, r).(*bytesConn)
	body, err := c.ReadStripes(t.Context(), ReadRequest{Extents: make([]ashlar.Extent, 10_000), Length: ashlar.MiB})
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	if calls, streams := len(c.longCalls.slots), len(c.shortStreams.slots); calls != 0 || streams != 1 {
		t.Errorf("it holds %d connections of calls and %d of streams", calls, streams)
	}
	if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, r.body) {
		t.Errorf("wrong bytes, or %v", err)
	}
}
