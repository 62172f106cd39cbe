package wire

import (
	"context"
	"net"
	"testing"

	"ashlar"
	"ashlar/daemon/buffer"
)

// classSeer tells the class of each piece request.
type classSeer struct {
	recorder
	seen chan ashlar.IOClass
}

func (s *classSeer) PutPiece(ctx context.Context, _ *Piece) error {
	s.seen <- ashlar.IOClassOf(ctx)
	return nil
}

func (s *classSeer) GetPiece(ctx context.Context, _ PieceRange, _ []byte) error {
	s.seen <- ashlar.IOClassOf(ctx)
	return nil
}

func TestIOClassTravels(t *testing.T) {
	s := &classSeer{seen: make(chan ashlar.IOClass, 2)}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Pieces: s, Stripes: s, Memory: buffer.NewPool().Share(ashlar.MiB)})
	go server.Serve(l)
	defer server.Close()
	conn := DialBytes(l.Addr().String())
	defer conn.Close()
	for _, class := range []ashlar.IOClass{ashlar.IOScrub, ashlar.IOClient, ashlar.IOUrgentRepair, ashlar.IORepair} {
		ctx := ashlar.WithIOClass(t.Context(), class)
		if err := conn.PutPiece(ctx, aPiece([]byte("x"))); err != nil {
			t.Fatal(err)
		}
		if err := conn.GetPiece(ctx, PieceRange{}, make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if put, get := <-s.seen, <-s.seen; put != class || get != class {
			t.Errorf("sent %v, the host saw %v for the put and %v for the get", class, put, get)
		}
	}
}
