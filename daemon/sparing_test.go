package daemon

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// suspectedShelf has all its pieces in a suspected area.
type suspectedShelf struct{ *shelf }

func skipUnlessFull(ctx context.Context) error {
	if diskstate.EffortOf(ctx) != diskstate.FullEffort {
		return ashlar.E("get", "", ashlar.Corrupt, diskstate.ErrBadBlock)
	}
	return nil
}

func (s suspectedShelf) GetPiece(ctx context.Context, r wire.PieceRange, dst []byte) error {
	if err := skipUnlessFull(ctx); err != nil {
		return err
	}
	return s.shelf.GetPiece(ctx, r, dst)
}

func TestALookupEntersASuspectedAreaOnlyIfItMust(t *testing.T) {
	for _, othersSuffice := range []bool{true, false} {
		m, hosts := fourHosts(), []*shelf{{}, {}, {}}
		m.Level = topology.Level7
		s := ashlar.Stripe{Code: m.Settings.Large, Bytes: 2 * shelfPiece}
		hosts[1].damaged = map[ashlar.StripeID]bool{s.ID: !othersSuffice}
		holders := map[wire.PieceID][]topology.Seat{}
		for i := range hosts {
			holders[wire.PieceID{Index: uint8(i)}] = []topology.Seat{m.Seat(s.ID, i)}
		}
		l := pieceLookup{m: m, dial: func(id ashlar.HostID) (wire.Pieces, error) {
			if id == 0 {
				return suspectedShelf{hosts[0]}, nil
			}
			return hosts[id], nil
		}}
		if readable := l.verify(t.Context(), s, holders); !readable || (hosts[0].read == 0) != othersSuffice {
			t.Errorf("the others suffice: %t; readable: %t, after %d suspected bytes", othersSuffice, readable, hosts[0].read)
		}
	}
}

func TestASkippedRecordIsDescribedWithFullEffort(t *testing.T) {
	m, calls := &topology.Map{Level: topology.Level7}, 0
	_, err := describeSparingly(t.Context(), m, func(ctx context.Context) (wire.Piece, error) {
		calls++
		return wire.Piece{}, skipUnlessFull(ctx)
	})
	if err != nil || calls != 2 {
		t.Errorf("%d calls end with %v", calls, err)
	}
}

func TestASampleCondemnsADiskOnlyWithFullEffort(t *testing.T) {
	for _, c := range []struct{ intact, lost, want int }{{0, 0, sampleRecords}, {1, 5, sampleRecords}, {40, 1, 40}, {0, sampleRecords, 0}} {
		intact, _, _ := sampleSparingly(t.Context(), func(ctx context.Context, n int) (int, int, error) {
			if diskstate.EffortOf(ctx) == diskstate.FullEffort {
				return n, 0, nil
			}
			return c.intact, c.lost, nil
		})
		if intact != c.want {
			t.Errorf("%+v: %d records count as intact", c, intact)
		}
	}
}
