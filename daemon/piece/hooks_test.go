package piece

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
)

func TestStoredIsToldOfDurablePiecesOnly(t *testing.T) {
	s, dev, _ := newStore(t)
	var told []wire.PieceID
	s.Stored = func(p *wire.Piece) { told = append(told, p.PieceID) }
	p := aPiece(1, 100)
	if err := s.PutPiece(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	dev.Kill()
	if err := s.PutPiece(t.Context(), aPiece(2, 100)); err == nil || len(told) != 1 || told[0] != p.PieceID {
		t.Errorf("told of %v; the second put: %v", told, err)
	}
}

func TestDeletingCanStillReadThePiece(t *testing.T) {
	s, _, _ := newStore(t)
	p, owner := aPiece(1, 100), ashlar.Owner{}
	s.Deleting = func(ctx context.Context, host wire.Pieces, at wire.PieceRange) {
		told, _ := host.DescribePiece(ctx, at)
		owner = told.Owner
	}
	if err := s.PutPiece(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if err := s.DeletePiece(t.Context(), disk, p.Epoch, p.PieceID); err != nil || owner != p.Owner {
		t.Errorf("owner %+v, %v", owner, err)
	}
	if _, err := s.DescribePiece(t.Context(), wire.PieceRange{PieceID: p.PieceID, Disk: disk, Epoch: p.Epoch}); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("the record of a deleted piece: %v", err)
	}
}

// None of these may sound like a piece that is absent.
func TestAHostThatCannotLookSaysSo(t *testing.T) {
	s, _, m := newStore(t)
	p := aPiece(1, 100)
	want := func(when string, kind ashlar.Kind, err error) {
		t.Helper()
		if !ashlar.Is(err, kind) {
			t.Errorf("%s: %v, want %v", when, err, kind)
		}
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.HasPieces(cancelled, disk, []wire.PieceID{p.PieceID})
	want("a caller that is gone", ashlar.Unavailable, err)

	formed := m.Swap(nil)
	_, err = s.get(t, p, 0, 1, p.Epoch)
	want("without a map", ashlar.Unavailable, err)
	m.Store(formed)

	s.Remove(disk)
	_, err = s.HasPieces(t.Context(), disk, []wire.PieceID{p.PieceID})
	want("a disk that is out of service", ashlar.Unavailable, err)
	_, err = s.get(t, p, 0, 1, p.Epoch-1)
	want("that disk under an old map", ashlar.Stale, err)
}
