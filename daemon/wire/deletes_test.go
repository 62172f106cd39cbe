package wire

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/buffer"
)

// deleter fails to delete piece 3.
type deleter struct {
	recorder
	gone sync.Map
}

func (d *deleter) DeletePiece(_ context.Context, disk ashlar.DiskID, epoch ashlar.Epoch, id PieceID) error {
	if id.Index == 3 || disk != (ashlar.DiskID{7}) || epoch != 9 {
		return ashlar.E("test", "", ashlar.Stale, nil)
	}
	d.gone.Store(id, true)
	return nil
}

func TestDeletePiecesRepeatsOnlyTheFailedOnes(t *testing.T) {
	d := &deleter{}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Pieces: d, Stripes: d, Memory: buffer.NewPool().Share(ashlar.MiB)})
	go server.Serve(l)
	defer server.Close()
	host := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Addr().String()})
	var calls atomic.Int32
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		host.ServeHTTP(w, r)
	}))
	conn := DialBytes(front.Listener.Addr().String())
	ids := make([]PieceID, 10)
	for i := range ids {
		ids[i].Index = uint8(i)
	}
	for i, err := range DeletePieces(t.Context(), conn, ashlar.DiskID{7}, 9, ids) {
		if _, gone := d.gone.Load(ids[i]); gone != (err == nil) || ashlar.Is(err, ashlar.Stale) != (i == 3) || gone == (i == 3) {
			t.Errorf("piece %d: deleted %v, %v", i, gone, err)
		}
	}
	if calls.Load() != 2 {
		t.Errorf("%d calls, want 2", calls.Load())
	}
	conn.Close()
	front.Close()
}
