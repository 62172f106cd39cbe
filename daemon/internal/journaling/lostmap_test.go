package journaling

import (
	"testing"

	"ashlar"
	"ashlar/daemon/meta/journal"
)

// An attempt that is forgotten is repeated with another time, and its stripe would mix two contents.
func TestALostMapKeepsTheAttemptAtTheCurrentEpoch(t *testing.T) {
	lost := &extent{Stream: journal.Stream{Kind: journal.Map, Number: 7}}
	later := &extent{Stream: journal.Stream{Kind: journal.Map, Number: 8}}
	for _, c := range []struct {
		current         ashlar.Epoch
		attempted, want *extent
	}{
		{7, nil, lost}, {7, lost, lost},
		{8, nil, nil}, {8, lost, nil}, {8, later, later},
		{9, later, later}, // startMap retires it
	} {
		s := &session{head: head{Map: lost}}
		s.epoch, s.attempted = 7, c.attempted
		s.writeMapAgain(c.current)
		if s.epoch != 0 || s.attempted != c.want {
			t.Errorf("epoch %d after the attempt %v: epoch %d and attempt %v, want 0 and %v", c.current, c.attempted, s.epoch, s.attempted, c.want)
		}
	}
}
