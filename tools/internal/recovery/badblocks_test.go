package recovery

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
)

// Each of three disks has a piece of one stripe. A piece is good, lost, or fails in its header or its data.
func TestAFailedPieceCountsOnlyIfItsStripeNeedsIt(t *testing.T) {
	const good, lost, badHeader, badData, states = 0, 1, 2, 3, 4
	for _, code := range []ashlar.Code{{K: 1, M: 2}, {K: 2, M: 1}} {
		for n := range states * states * states {
			var disks []Disk
			var count [states]int
			for index, state := range []int{n % states, n / states % states, n / states / states} {
				count[state]++
				failure := map[int]error{lost: hostError(ashlar.NotFound), badData: hostError(ashlar.Unavailable)}[state]
				d := Disk{read: func(context.Context, int) ([]byte, error) { return nil, failure }}
				if state == badHeader {
					d.undescribed = []undescribed{{err: hostError(ashlar.Unavailable)}}
				} else {
					d.Pieces = []Piece{{PieceID: wire.PieceID{Index: uint8(index)}, Code: code}}
				}
				disks = append(disks, d)
			}
			r, f := &Run{}, &Findings{}
			disks = r.tolerateBadBlocks(t.Context(), disks)
			f.noteUndescribed(disks)
			for _, d := range disks {
				for i := range d.Pieces {
					_, _ = d.read(t.Context(), i) // r.failed has what counts
				}
			}
			needed := count[good] < int(code.K)
			if err := r.failed.check(); (err != nil) != (needed && count[badData] > 0) || (len(f.Losses) > 0) != (needed && count[badHeader] > 0) {
				t.Errorf("code %v with %v pieces in each state: the losses are %q, and the error is %v", code, count, f.Losses, err)
			}
		}
	}
}

// The reader has had no piece, although each can be read when another has failed.
func TestPiecesThatFailOnceDoNotReplaceEachOther(t *testing.T) {
	var disks []Disk
	reading := 0
	for index := range 3 {
		disks = append(disks, Disk{
			Pieces: []Piece{{PieceID: wire.PieceID{Index: uint8(index)}, Code: ashlar.Code{K: 1, M: 2}}},
			read: func(context.Context, int) ([]byte, error) {
				if index == reading {
					return nil, hostError(ashlar.Unavailable)
				}
				return nil, nil
			},
		})
	}
	r := &Run{}
	disks = r.tolerateBadBlocks(t.Context(), disks)
	for reading = range disks {
		_, _ = disks[reading].read(t.Context(), 0) // r.failed has what counts
	}
	if r.failed.check() == nil {
		t.Error("the stripe passes for lost")
	}
}
