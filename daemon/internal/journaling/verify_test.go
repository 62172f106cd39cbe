package journaling

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// disks has a letter for each: y has its piece, n does not, and s does not respond.
type disks struct {
	wire.Pieces
	states string
}

func (d disks) HasPieces(_ context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	if d.states[disk[0]-1] == 's' {
		return nil, errors.New("no response")
	}
	return slices.Repeat([]bool{d.states[disk[0]-1] == 'y'}, len(ids)), nil
}

func (disks) DescribePiece(context.Context, wire.PieceRange) (wire.Piece, error) {
	return wire.Piece{StripeBytes: 99}, nil
}

func TestCheckReliesOnResponses(t *testing.T) {
	m := &topology.Map{
		Hosts: []topology.Host{{ID: 1, State: topology.HostUp}}, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}}},
	}
	for i := range byte(3) {
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{i + 1}, Host: 1, State: topology.DiskUp})
	}
	type result struct {
		short, lost, open bool
		repaired          int
	}
	for states, want := range map[string]result{
		"yyy": {},
		"yny": {open: true, repaired: 1},
		"snn": {short: true, open: true},
		"sny": {open: true, repaired: 1},
		"nnn": {short: true, lost: true},
	} {
		var got result
		w := &Writer{cfg: Config{
			Maps: func() *topology.Map { return m },
			Dial: func(ashlar.HostID) (wire.Pieces, error) { return disks{states: states}, nil },
			Missing: func(miss stripe.Missed) {
				got.repaired++
				if miss.Index != 1 || miss.StripeBytes != 99 {
					t.Errorf("%s: %+v is queued", states, miss)
				}
			},
		}}
		c := w.newCheck()
		c.look(t.Context(), slices.Values([]ashlar.Stripe{{Code: ashlar.Code{K: 1, M: 2}}}))
		got.short, got.lost, got.open = c.short, c.lost, c.open
		if got != want {
			t.Errorf("%s: %+v, want %+v", states, got, want)
		}
		var v verification
		v.ended(time.Now(), c.open)
		if (time.Until(v.latest) < time.Minute) != want.open {
			t.Errorf("%s: the next check is in %v", states, time.Until(v.latest))
		}
	}
}

func TestStripesOfChangesAreBounded(t *testing.T) {
	for _, c := range []struct {
		age     time.Duration
		stripes uint32
		due     bool
	}{{5 * time.Hour, stripesMax, true}, {5 * time.Hour, stripesMax - 1, false}, {time.Hour, 10 * stripesMax, false}} {
		h := head{
			Checkpoint: &extent{Extent: ashlar.Extent{Bytes: 10 * ashlar.GiB}, Written: time.Now().Add(-c.age)},
			Changes:    []span{{From: 5, End: 6}, {End: c.stripes - 1}}, Weight: uint64(c.stripes) * stripeWeight,
		}
		if h.checkpointDue() != c.due {
			t.Errorf("%+v", c)
		}
	}
}
