package census

import (
	"testing"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestPiecesOnReadOnlyDisksAreReadableButNoRedundancy(t *testing.T) {
	for readOnly, want := range []int{6, 5, 4, 4, 4, 4, 4} {
		c := memdisks.New(6, []topology.DiskNum{0, 1, 2, 3, 4, 5})
		c.SetLastResort(topology.DiskFailed, []int{0, 1, 2, 3, 4, 5}[:readOnly]...)
		id := ashlar.StripeID{1}
		var lists []placed
		for i, d := range c.Disks {
			piece := wire.ListedPiece{PieceID: wire.PieceID{Stripe: id, Index: uint8(i)}, Code: ashlar.Code{K: 4, M: 2}}
			lists = append(lists, placed{DiskList: wire.DiskList{Disk: d.ID, Pieces: []wire.ListedPiece{piece}}})
		}
		f := join(c.Map(), lists, ashlar.StripeID{})[id]
		if f.usable() != want || f.intact() != (readOnly == 0) || f.at.Live != (readOnly < 6) {
			t.Errorf("with %d read-only disks, %d pieces count: %+v", readOnly, f.usable(), f)
		}
	}
}
