package ec

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"ashlar"
)

// Stored pieces depend on these numbers.
func TestWideLayoutIsFixed(t *testing.T) {
	l := LayoutOf(ashlar.Stripe{Code: ashlar.Code{K: 2, M: 1}, Bytes: 600_000, WideCells: true})
	want := []Span{{0, 0, 0, 131136}, {1, 0, 131136, 131136}, {0, 131136, 262272, 168896}, {1, 131136, 431168, 168832}}
	if got := slices.Collect(l.Spans(0, l.Bytes())); !slices.Equal(got, want) {
		t.Errorf("spans %v, want %v", got, want)
	}
}

func TestWideCellsFillPiecesOfTheSameLength(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		code := ashlar.Code{K: rapid.Uint8Range(2, 28).Draw(t, "k"), M: 4}
		size := max(1, rapid.IntRange(0, 9).Draw(t, "rows")*int(code.K)*WideCell/2+rapid.IntRange(-3000, 3000).Draw(t, "more"))
		l := LayoutOf(ashlar.Stripe{Code: code, Bytes: uint32(size), WideCells: true})
		piece, ends := NewLayout(code, size).PieceBytes(), make([]int, code.K)
		for s := range l.Spans(0, l.Capacity()) {
			if s.Off != ends[s.Piece] || s.Bytes < min(WideCell, piece) || s.Bytes >= 2*WideCell {
				t.Fatalf("span %+v after %v", s, ends)
			}
			ends[s.Piece] += s.Bytes
		}
		if l.PieceBytes() != piece || slices.Min(ends) != piece || slices.Max(ends) != piece {
			t.Fatalf("pieces of %v bytes, want %d", ends, piece)
		}
	})
}
