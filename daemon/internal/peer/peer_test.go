package peer

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// disks has every second piece on disk 1. Disk 2 hangs, and disk 3 responds with too little.
type disks struct{ wire.Pieces }

func (disks) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []wire.PieceID) (has []bool, _ error) {
	if disk[0] == 2 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for _, id := range ids {
		has = append(has, id.Index == 1)
	}
	return has[disk[0]/3:], nil
}

func dial(ashlar.HostID) (wire.Pieces, error) { return disks{}, nil }

func TestADiskThatFailsIsSilentAndLacksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var queries []Query[int]
		for n := range 3 * (askMax + 1) {
			at := topology.Seat{Disk: ashlar.DiskID{byte(1 + n%3)}}
			queries = append(queries, Query[int]{wire.PieceID{Index: uint8(n % 2)}, at, n})
		}
		began, replies := time.Now(), 0
		silent := Ask(t.Context(), dial, 2, time.Second, queries, func(q Query[int], has bool) {
			replies++
			if q.For%3 != 0 || has != (q.For%2 == 1) {
				t.Errorf("query %d: %t", q.For, has)
			}
		})
		if replies != askMax+1 || !slices.Equal(silent, []ashlar.DiskID{{3}, {2}}) || time.Since(began) != time.Second {
			t.Errorf("%d replies after %v, and none from %v", replies, time.Since(began), silent)
		}
	})
}

func TestAHostThatLacksACallIsInvalid(t *testing.T) {
	_, err := Call(t.Context(), dial, 1, time.Second, wire.Counter.ListPieces, wire.ListRequest{})
	if !ashlar.Is(err, ashlar.Invalid) {
		t.Error(err)
	}
}
