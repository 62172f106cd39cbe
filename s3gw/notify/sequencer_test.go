package notify

import "testing"

func TestSequencerGrowsAcrossRecoveries(t *testing.T) {
	const early, late = "18c0000000000001ffffffffffffffff", "18c00000000000020000000000000000"
	events := []Event{
		{Sequence: 0x13B, ID: late},
		{Sequence: 3<<48 | 5, ID: late},
		{Generation: 1 << 50, Sequence: 0xC, ID: early},
		{Generation: 1 << 50, Sequence: 0xC, ID: late},
		{Generation: 1 << 50, Sequence: 1<<48 | 2, ID: early},
		{Generation: 1<<50 + 1, Sequence: 1, ID: early},
	}
	if got := events[0].sequencer(); got != "000000000000013B" {
		t.Errorf("without a recovery: %s", got)
	}
	for i := range events[1:] {
		if a, b := events[i].sequencer(), events[i+1].sequencer(); a >= b || len(a) > len(b) {
			t.Errorf("%s is followed by %s", a, b)
		}
	}
}
