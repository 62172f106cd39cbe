package ageing

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/segment"
)

// writeStripe has a real log write one piece of a 4+2 stripe to each of six drives.
func writeStripe(t *testing.T, o *object) (drives []*Drive) {
	for i := range 6 {
		d := newDrive(i, 0, smallDrive, nil)
		area, err := blockdev.NewRange(d, label.AreaBytes, d.dataEnd()-label.AreaBytes, blockBytes)
		if err != nil {
			t.Fatal(err)
		}
		log, err := segment.Open(t.Context(), area, segment.Options{
			Disk: ashlar.DiskID{1}, IndexDir: "index", IndexFS: vfs.NewMem(), SegmentBytes: segmentBytes, Unused: true,
		})
		if err != nil {
			t.Fatal(err)
		}
		err = log.Append(t.Context(), &segment.Record{
			Key: segment.Key{Stripe: ashlar.StripeID{1}, Piece: uint8(i)}, Code: ashlar.Code{K: 4, M: 2},
			StripeBytes: StripeBytes, Owner: ashlar.Owner{Key: o.key}, Data: o.content[:StripeBytes/4],
		})
		if err != nil {
			t.Error(err)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		drives = append(drives, d)
	}
	return drives
}

func TestOracleCountsPiecesAtEachPlace(t *testing.T) {
	for _, c := range []struct {
		name  string
		cells []int // the damaged one of each piece
		dead  bool  // the last drive
		spare int
	}{
		{"intact", nil, false, 2},
		{"three pieces at three places", []int{0, 1, 2}, false, 1},
		{"all pieces", []int{0, 1, 2, 0, 1, 2}, false, 0},
		{"three pieces at one place", []int{1, 1, 1}, false, -1},
		{"two pieces at one place and a dead drive", []int{2, 2}, true, -1},
	} {
		o := &object{key: "k", content: make([]byte, StripeBytes)}
		drives := writeStripe(t, o)
		for i, cell := range c.cells {
			drives[i].spoil(drives[i].pieces()[0].cells[cell].middle(), pending, pathBadData)
		}
		if c.dead {
			drives[5].setMode(dead)
		}
		s := takeSurvey(drives)
		if got := s.objects[o.key][0].spare(anywhere); got != c.spare {
			t.Errorf("%s: %d spare pieces, want %d", c.name, got, c.spare)
		}
		if got := s.readable(o, anywhere); got != (c.spare >= 0) {
			t.Errorf("%s: readable is %t", c.name, got)
		}
	}
}

func TestOracleCountsADriveUntilItsLastLabelIsGone(t *testing.T) {
	d := writeStripe(t, &object{key: "k", content: make([]byte, StripeBytes)})[0]
	for i, want := range []int{1, 1, 1, 0} {
		d.spoil(d.labels()[i], zeroed, "")
		if got := len(d.pieces()); got != want {
			t.Errorf("%d pieces after the loss of %d labels, want %d", got, i+1, want)
		}
	}
}

func TestOracleDoubtsOnlyABatchAfterTheErasure(t *testing.T) {
	d := writeStripe(t, &object{key: "k", content: make([]byte, StripeBytes)})[0]
	d.erase(d.labels()[0])
	if d.pieces()[0].mayBeRejected {
		t.Error("a batch from before the erasure is not relied on")
	}
	d.erasedAt = d.contents.lastBatch - 1
	if !d.pieces()[0].mayBeRejected {
		t.Error("the last batch after the erasure is relied on")
	}
}
