package rebuildtest

import (
	"bytes"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/clocktest"
	"ashlar/segment/format"
)

// The host has lost its state directory, and the drive all writes to a segment that is not its newest.
func TestThePiecesOfASegmentThatLooksFreeAreRepaired(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		const pieces, segmentBytes = 30, 128 * ashlar.KiB
		r := newServer(t, 1, segmentBytes)
		r.fill(pieces, copies, 5000, true)
		d := r.drives[0]
		d.log.Close()
		d.Rot(format.SegmentOffset(0, segmentBytes), segmentBytes, true)
		r.open(0, d.Device, vfs.NewMem())
		reopened := r.drives[0].log
		lost := pieces - int(reopened.Usage().Records)
		if lost == 0 || reopened.Sequence() < d.log.Sequence() {
			t.Fatalf("the case shows too little: %d pieces are lost, and the sequence is %d", lost, reopened.Sequence())
		}
		r.start()
		r.await(lost)
		for _, s := range r.stripes {
			_, g := r.Map().Group(s.ID)
			i := slices.Index(g.Disks, 0)
			got := make([]byte, len(s.pieces[i]))
			if err := reopened.ReadAt(t.Context(), s.Key(i), got, 0); err != nil || !bytes.Equal(got, s.pieces[i]) {
				t.Errorf("piece %v is missing or wrong: %v", s.Key(i), err)
			}
		}
	})
}
