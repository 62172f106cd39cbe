package wire

import (
	"context"
	"net"
	"reflect"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"
)

type creatingServer struct {
	recorder
	got chan any
}

func (s *creatingServer) CreatePiece(_ context.Context, p *NewPiece) error {
	kept := *p
	kept.Data = slices.Clone(p.Data)
	s.got <- &kept
	return nil
}

func (s *creatingServer) ReportUpload(_ context.Context, r *UploadReport) error {
	s.got <- r
	return nil
}

func TestDirectWritesTravel(t *testing.T) {
	s := &creatingServer{got: make(chan any, 1)}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Pieces: s, Stripes: s, Memory: buffer.NewPool().Share(ashlar.MiB)})
	go server.Serve(l)
	defer server.Close()
	conn := DialBytes(l.Addr().String())
	defer conn.Close()
	host, data, written := conn.(PieceCreator), randomBytes(300_000, 1), time.Unix(5, 6)
	grant := *NewGrant(ashlar.BucketID{1}, "k", anExtent(1<<30))
	grant.Began = time.Unix(0, grant.Began.UnixNano())
	p := &NewPiece{Grant: grant, Stripe: 3, Index: 5, Route: RouteToDisk, Disk: ashlar.DiskID{2}, Epoch: 9, Written: written, Data: data, Sum: transport.Sum(data)}
	if err := host.CreatePiece(t.Context(), p); err != nil || !reflect.DeepEqual(<-s.got, p) || !grant.Valid() {
		t.Errorf("another piece arrived, or %v", err)
	}
	p.Unawaited = true
	if err := host.CreatePiece(t.Context(), p); err != nil || !reflect.DeepEqual(<-s.got, p) {
		t.Errorf("an unawaited piece arrived as another, or %v", err)
	}
	r := &UploadReport{Grant: grant, State: UploadStored, Epoch: 9, Stripes: 4, Pieces: []ReportedPiece{{}, {3, 5, PieceInFlight, written, p.Disk}}}
	if err := host.ReportUpload(t.Context(), r); err != nil || !reflect.DeepEqual(<-s.got, r) {
		t.Errorf("another report arrived, or %v", err)
	}
	p.Sum++
	if !ashlar.Is(host.CreatePiece(t.Context(), p), ashlar.Corrupt) {
		t.Error("a piece with a wrong checksum was accepted")
	}
	if err := serve(t, &recorder{}).(PieceCreator).ReportUpload(t.Context(), r); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("a host without the call: %v", err)
	}
}
