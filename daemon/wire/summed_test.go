package wire

import (
	"context"
	"net"
	"testing"

	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"

	"ashlar"
)

// summingDisk reports the checksum of what it read, and then calls after.
type summingDisk struct {
	recorder
	after func(ctx context.Context, dst []byte)
}

func (d *summingDisk) GetPiece(ctx context.Context, _ PieceRange, dst []byte) error {
	copy(dst, d.data)
	ReportSum(ctx, dst, transport.Sum(dst))
	d.after(ctx, dst)
	return nil
}

func TestTheChecksumOfTheDiskIsSent(t *testing.T) {
	for name, c := range map[string]struct {
		after   func(context.Context, []byte)
		corrupt bool
	}{
		"unchanged":              {func(context.Context, []byte) {}, false},
		"changed in memory":      {func(_ context.Context, dst []byte) { dst[7] ^= 1 }, true},
		"sum of another buffer":  {func(ctx context.Context, dst []byte) { ReportSum(ctx, make([]byte, len(dst)), 1) }, false},
		"sum of a part of bytes": {func(ctx context.Context, dst []byte) { ReportSum(ctx, dst[:5], 1) }, false},
	} {
		d := &summingDisk{recorder: recorder{data: randomBytes(300_000, 1)}, after: c.after}
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := NewBytesServer(BytesConfig{Pieces: d, Stripes: d, Memory: buffer.NewPool().Share(ashlar.MiB)})
		go server.Serve(l)
		conn := DialBytes(l.Addr().String())
		err = conn.GetPiece(t.Context(), PieceRange{}, make([]byte, len(d.data)))
		if c.corrupt && !ashlar.Is(err, ashlar.Corrupt) || !c.corrupt && err != nil {
			t.Errorf("%s: %v", name, err)
		}
		conn.Close()
		server.Close()
	}
}
