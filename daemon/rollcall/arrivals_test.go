package rollcall

import (
	"maps"
	"testing"
	"time"

	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestStripeOfALatePieceIsAskedAbout(t *testing.T) {
	r := newRig(t)
	now := time.Now()
	r.quiet(t, now)
	r.put(t, 1, now, 2) // its coordinator is still at work
	late := r.put(t, 2, now.Add(-time.Hour), 3)
	ask := func() map[wire.PieceID]int {
		for _, roll := range r.rolls {
			roll.compareLate(t.Context(), r.m.Load(), now)
		}
		return r.take()
	}
	r.away[3].Store(true)
	if got := ask(); len(got) != 0 {
		t.Errorf("reported %v while the disk does not respond", got)
	}
	r.away[3].Store(false)
	if got, want := ask(), (map[wire.PieceID]int{{Stripe: late, Index: 3}: 1}); !maps.Equal(got, want) {
		t.Errorf("reported %v, want %v", got, want)
	}
	if got := ask(); len(got) != 0 {
		t.Errorf("reported %v again", got)
	}
}

func TestLatePieceOfAMovingPositionIsAskedAbout(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	r := newRig(t)
	now := time.Now()
	r.quiet(t, now)
	r.edit(func(m *topology.Map) {
		for g := range m.Groups {
			m.Groups[g].Fills = []topology.Fill{{Position: 0, From: 1, Since: m.Epoch}}
		}
	})
	late := r.put(t, 1, now.Add(-time.Hour), 3)
	r.rolls[0].compareLate(t.Context(), r.m.Load(), now)
	if got, want := r.take(), (map[wire.PieceID]int{{Stripe: late, Index: 3}: 1}); !maps.Equal(got, want) {
		t.Errorf("reported %v, want %v", got, want)
	}
}
