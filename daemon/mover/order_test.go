package mover

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

func TestPiecesMoveInDiskOrder(t *testing.T) {
	r := newRig(t)
	var want, got []ashlar.StripeID
	for n := range 20 {
		id := ashlar.StripeID{byte(n * 37 % 128)} // all in the first group
		want = append(want, id)
		p := &wire.Piece{PieceID: wire.PieceID{Stripe: id}, Disk: r.m.Disks[0].ID, Epoch: 1, Code: code, StripeBytes: 5, Written: time.Now(), Data: []byte("piece")}
		if err := r.stores[0].PutPiece(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	r.before = func(p wire.Piece) { got = append(got, p.Stripe) }
	r.movers[0].cfg.Yields = func() bool { return true } // one piece at a time
	r.move(0, 0, 3)
	r.work()
	if !slices.Equal(got, want) {
		t.Errorf("moved %v, stored %v", got, want)
	}
}
