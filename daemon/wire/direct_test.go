package wire

import (
	"bytes"
	"context"
	"net"
	"testing"

	"ashlar"
	"ashlar/daemon/buffer"
)

type pieceServer struct {
	recorder
	asked chan PieceRead
}

func (s *pieceServer) ReadPiece(_ context.Context, r PieceRead, dst []byte) error {
	s.asked <- r
	copy(dst, s.data[r.Off:])
	return nil
}

func TestPieceReadsTravel(t *testing.T) {
	s := &pieceServer{recorder: recorder{data: randomBytes(300_000, 1)}, asked: make(chan PieceRead, 1)}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Pieces: s, Stripes: s, Memory: buffer.NewPool().Share(ashlar.MiB)})
	go server.Serve(l)
	defer server.Close()
	conn := DialBytes(l.Addr().String())
	defer conn.Close()
	r := PieceRead{Bucket: ashlar.BucketID{1}, Key: "k", Extent: anExtent(1 << 30), Stripe: 3, Index: 5, Disk: ashlar.DiskID{2}, Epoch: 9, Off: 7}
	dst := make([]byte, len(s.data)-7)
	if err := conn.(PieceReader).ReadPiece(t.Context(), r, dst); err != nil || <-s.asked != r || !bytes.Equal(dst, s.data[7:]) {
		t.Errorf("a wrong request or wrong bytes arrived, or %v", err)
	}
	if err := serve(t, &recorder{}).(PieceReader).ReadPiece(t.Context(), r, dst); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a host without the call: %v", err)
	}
}
