package piece

import (
	"context"
	"slices"
	"testing"

	"ashlar/daemon/wire"
	"ashlar/segment"
)

// shortcutLog notes how it is asked, and stores nothing.
type shortcutLog struct {
	Log
	calls []string
}

func (l *shortcutLog) Has(segment.Key) bool {
	l.calls = append(l.calls, "Has")
	return true
}

func (l *shortcutLog) HasEach(keys []segment.Key) []bool {
	l.calls = append(l.calls, "HasEach")
	return make([]bool, len(keys))
}

func (l *shortcutLog) ReadSummed(context.Context, segment.Key, []byte, int64) (uint32, error) {
	l.calls = append(l.calls, "ReadSummed")
	return 0, nil
}

func TestTheFasterMethodsOfALogAreUsed(t *testing.T) {
	s, _, _ := newStore(t)
	p, log := aPiece(1, 100), &shortcutLog{}
	s.Add(disk, log)
	if _, err := s.get(t, p, 0, 100, p.Epoch); err != nil {
		t.Error(err)
	}
	for _, n := range []int{1, 2} {
		if _, err := s.HasPieces(t.Context(), disk, make([]wire.PieceID, n)); err != nil {
			t.Error(err)
		}
	}
	if !slices.Equal(log.calls, []string{"ReadSummed", "Has", "HasEach"}) {
		t.Errorf("calls: %v", log.calls)
	}
}
