package census

import (
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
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

// The stripe lacks its last piece, so it needs four of the other five.
func TestPiecesOnMostlyLostDisksAreTriedButNotCounted(t *testing.T) {
	for failed := range 6 {
		for mostlyLost := range failed + 1 {
			synctest.Test(t, func(t *testing.T) {
				o := newObjects(t)
				_, group := o.m.Group(o.add("key", 5))
				for i, n := range group.Disks[:failed] {
					d := &o.m.Disks[n]
					d.State, d.LastResort, d.MostlyLost = topology.DiskFailed, true, i < mostlyLost
				}
				result := o.heartbeats(10, &health.CheckRequest{Epoch: 1})
				if result.Epoch != 1 || (result.Unreadable == 1) != (mostlyLost > 1) || len(o.repairs()) == 0 {
					t.Errorf("%d of %d failed disks are mostly lost: %d repairs, %+v", mostlyLost, failed, len(o.repairs()), result)
				}
			})
		}
	}
}
