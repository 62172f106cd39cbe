package daemon

import (
	"testing"
	"time"

	placement "ashlar/placement/client"
)

func TestASetBackIsReportedUntilItIsHeard(t *testing.T) {
	s := setBacks{}
	for i, step := range []struct {
		sequence, heard, want uint64
	}{
		{10, 1, 10},
		{50, 1, 50}, // the quorum does not respond from here on
		{20, 1, 50},
		{60, 1, 50},
		{61, 2, 20}, // it has heard 50
		{62, 2, 20},
		{63, 3, 63},
	} {
		got := s.replay([]placement.Disk{{Sequence: step.sequence}}, time.Unix(int64(step.heard), 0))
		if got[0].Sequence != step.want {
			t.Fatalf("report %d says %d, want %d", i, got[0].Sequence, step.want)
		}
		if heard := s.takeHeard(); (heard[got[0].ID] == 50) != (step.heard == 3) {
			t.Fatalf("after report %d, these count as heard: %v", i, heard)
		}
	}
}

func TestAFailedDiskIsNotSetBackByItsLackOfASequence(t *testing.T) {
	s := setBacks{}
	for i, step := range []struct {
		disk      placement.Disk
		replaying bool
	}{{placement.Disk{Sequence: 50}, false}, {placement.Disk{Failed: true}, false}, {placement.Disk{Sequence: 50}, false}, {placement.Disk{Sequence: 49}, true}} {
		s.replay([]placement.Disk{step.disk}, time.Time{})
		if s.replaying() != step.replaying {
			t.Errorf("after report %d, replaying is %t", i, !step.replaying)
		}
	}
}

// A log with a segment that was set aside names a number far beyond its own.
func TestASetBackFoundByOpenIsReportedOnceDespiteAppends(t *testing.T) {
	d := testDisks(t, 1)
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	disk, sequences := d.slots[0], setBacks{}
	disk.setBackFrom = 1 << 37
	if err := d.pieces.PutPiece(t.Context(), aPiece(disk.id)); err != nil {
		t.Fatal(err)
	}
	high, low := disk.setBackFrom, disk.wal.Sequence()
	for i, want := range []uint64{high, high, low, low, low} {
		if got := sequences.replay(d.report(), time.Unix(int64(i), 0)); got[0].Sequence != want {
			t.Fatalf("report %d says %d, want %d", i, got[0].Sequence, want)
		}
	}
	if sequences.replaying() {
		t.Error("the set-back is still being reported")
	}
}
