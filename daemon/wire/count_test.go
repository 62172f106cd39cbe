package wire

import (
	"context"
	"net"
	"reflect"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
)

// abacus is a host that counts.
type abacus struct {
	*recorder
	lists []DiskList
	list  ListRequest
	count CountRequest
}

func (a *abacus) ListPieces(_ context.Context, req ListRequest) ([]DiskList, error) {
	a.list = req
	return a.lists, nil
}

func (a *abacus) CountStripes(_ context.Context, req CountRequest) (Count, error) {
	a.count = req
	return Count{ID: req.ID, Stripes: 7, Codes: []CodeCount{{"4+2", []uint64{0, 1}}}}, nil
}

func (a *abacus) CheckStripes(_ context.Context, request []byte) ([]byte, error) {
	return append([]byte("re: "), request...), nil
}

// TestCountingCalls carries lists and counts over the network, and tells a host of the first
// version from one that fails.
func TestCountingCalls(t *testing.T) {
	written := time.Unix(0, 1_700_000_000_000_000_123)
	a := &abacus{recorder: &recorder{}, lists: []DiskList{
		{Disk: ashlar.DiskID{1}, More: true, Pieces: []ListedPiece{
			{PieceID: PieceID{ashlar.StripeID{1, 2}, 3}, Code: ashlar.Code{K: 4, M: 2}, Bytes: 1 << 20, Written: written},
			{PieceID: PieceID{ashlar.StripeID{9}, 0}, Code: ashlar.Code{K: 1, M: 2}},
		}},
		{Disk: ashlar.DiskID{2}},
	}}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Pieces: a, Stripes: a, Memory: buffer.NewPool().Share(ashlar.MiB)})
	done := make(chan struct{})
	go func() { defer close(done); server.Serve(l) }()
	defer func() { server.Close(); <-done }()
	conn := DialBytes(l.Addr().String())
	defer conn.Close()

	list := ListRequest{From: ashlar.StripeID{1}, To: ashlar.StripeID{0xff}, Max: 100}
	got, err := conn.(Counter).ListPieces(t.Context(), list)
	if err != nil || a.list != list || len(got) != 2 || !reflect.DeepEqual(got[0], a.lists[0]) || got[1].Disk != a.lists[1].Disk || len(got[1].Pieces) != 0 {
		t.Errorf("%v: %+v, asked for %+v", err, got, a.list)
	}
	req := CountRequest{ID: ashlar.ID{5}, Part: 2, Parts: 3, Bits: 12}
	count, err := conn.(Counter).CountStripes(t.Context(), req)
	if err != nil || a.count != req || count.ID != req.ID || count.Stripes != 7 || count.Codes[0].Have[1] != 1 {
		t.Errorf("%v: %+v, asked for %+v", err, count, a.count)
	}
	if reply, err := conn.(Checker).CheckStripes(t.Context(), []byte("sort")); err != nil || string(reply) != "re: sort" {
		t.Errorf("%q, %v", reply, err)
	}
	old := serve(t, &recorder{})
	if _, err := old.(Checker).CheckStripes(t.Context(), nil); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a host that does not check: %v", err)
	}
	if _, err := old.(Counter).ListPieces(t.Context(), list); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a host that does not count: %v", err)
	}
}
