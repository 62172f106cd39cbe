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
	}
}

func TestAFailedDiskIsNotSetBackByItsLackOfASequence(t *testing.T) {
	s := setBacks{}
	for i, step := range []struct {
		disk      placement.Disk
		replaying bool
	}{{placement.Disk{Sequence: 50}, false}, {placement.Disk{Failed: true}, false}, {placement.Disk{Sequence: 50}, false}, {placement.Disk{Sequence: 49}, true}} {
		if s.replay([]placement.Disk{step.disk}, time.Time{}); s.replaying() != step.replaying {
			t.Errorf("after report %d, replaying is %t", i, !step.replaying)
		}
	}
}
