package cpuload

import (
	"testing"
	"time"
)

func TestOnlyAllowedCPUsCount(t *testing.T) {
	const stat = "cpu  9 9 9 9 9 9 9 9 9 9\ncpu0 1 2 4 8 16 32 64 128 256 512\ncpu1 1000 0 0 0 0 0 0 0 0 0\ncpu2 0 0 0 1000\nintr 5 5\n"
	if busy, total := ticks(stat, func(cpu int) bool { return cpu != 1 }); busy != 1+4+32+64+128 || total != 255+1000 {
		t.Errorf("%d of %d ticks", busy, total)
	}
}

func TestTheBusierOfProcessAndMachineCounts(t *testing.T) {
	before := sample{at: time.Unix(1, 0), own: time.Hour, busy: 500, total: 1000}
	for _, c := range []struct {
		own           time.Duration
		busy, total   int64
		want, wantOwn float64
	}{{time.Second, 75, 100, 0.75, 0.25}, {3 * time.Second, 3, 6400, 0.75, 0.75}, {time.Second, 0, 0, 0.25, 0.25}, {5 * time.Second, 0, 0, 1, 1}} {
		now := sample{time.Unix(2, 0), before.own + c.own, before.busy + c.busy, before.total + c.total}
		if got, own := now.since(before, 4); got != c.want || own != c.wantOwn {
			t.Errorf("%+v: %v and %v", c, got, own)
		}
	}
}

func TestThisMachineCanBeRead(t *testing.T) {
	var m Meter
	if load, own := m.Load(); own <= 0 || load < own || load > 1 || m.last.total == 0 {
		t.Errorf("load %v from %+v", load, m.last)
	}
}
