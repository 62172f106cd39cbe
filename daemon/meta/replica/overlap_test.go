package replica

import (
	"encoding/binary"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
)

func TestWhenRoundsOverlap(t *testing.T) {
	const trip, now = 160 * time.Millisecond, time.Minute
	for name, c := range map[string]struct {
		times      roundTimes
		inProgress int
		sinceLast  time.Duration
		want       bool
	}{
		"no round has ended":  {roundTimes{}, 1, trip, false},
		"busy hosts":          {roundTimes{took: trip, quickAt: now - time.Second}, 1, trip, false},
		"distant hosts":       {roundTimes{took: trip}, 1, 0, true},
		"after a burst":       {roundTimes{took: trip}, burstRounds, 0, false},
		"later after a burst": {roundTimes{took: trip}, burstRounds, trip / spreadRounds, true},
		"no responses":        {roundTimes{took: trip}, roundsMax, trip, false},
	} {
		if got := c.times.mayOverlap(c.inProgress, now-c.sinceLast, now); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// A response ends the reads of its round and of the earlier ones, whose responses may be lost, but of no later one.
func TestAResponseConfirmsNoLaterRound(t *testing.T) {
	for _, leads := range []bool{true, false} {
		c := newStepped(t, 3, 3)
		h := c.begin()
		begin := h.read
		if !leads {
			h = c.on(2)
			begin = h.follow
		}
		h.cut = true
		h.r().core.rounds = roundTimes{took: time.Second, quickAt: -distantAfter}
		reads := []chan error{begin(), begin(), begin()}
		second := binary.LittleEndian.AppendUint64(nil, h.core.seq-1)
		if !leads {
			second = binary.LittleEndian.AppendUint64(second, uint64(h.r().id))
		}
		for range 2 { // a repeated response changes nothing
			h.core.confirmReads(h.r(), raft.ReadState{RequestCtx: second})
			h.core.mark(h.r())
			c.settle()
		}
		if len(reads[0]) != 1 || len(reads[1]) != 1 || len(reads[2]) != 0 {
			t.Errorf("leads %t: %d, %d and %d results", leads, len(reads[0]), len(reads[1]), len(reads[2]))
		}
		h.core.halt(h.r())
		if len(reads[2]) != 1 || <-reads[2] == nil {
			t.Errorf("leads %t: the last read does not fail with its replica", leads)
		}
	}
}
