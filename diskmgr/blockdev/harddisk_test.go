package blockdev

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHardDiskTiming(t *testing.T) {
	const mb, ms = 1_000_000, time.Millisecond
	all := func(waits ...func()) {
		for _, wait := range waits {
			wait()
		}
	}
	for name, c := range map[string]struct {
		do    func(*HardDisk)
		took  time.Duration
		seeks uint64
	}{
		"a read":             {func(h *HardDisk) { h.Read(0, mb)() }, 13 * ms, 1},
		"sequential reads":   {func(h *HardDisk) { h.Read(0, mb)(); h.Read(mb, mb)() }, 18 * ms, 1},
		"one head":           {func(h *HardDisk) { all(h.Read(0, mb), h.Read(50*mb, mb)) }, 26 * ms, 2},
		"parts out of order": {func(h *HardDisk) { all(h.Read(mb, mb), h.Read(50*mb, mb), h.Read(0, mb)) }, 31 * ms, 2},
		"a cached write":     {func(h *HardDisk) { h.Write(0, mb)() }, 0, 1},
		"a full cache":       {func(h *HardDisk) { h.Write(0, 60*mb)(); h.Write(60*mb, 20*mb)() }, 408 * ms, 1},
		"flushed appends":    {func(h *HardDisk) { all(h.Write(0, mb), h.Flush()); all(h.Write(mb, mb), h.Flush()) }, 26 * ms, 2},
		"an empty flush":     {func(h *HardDisk) { h.Flush()() }, 0, 0},
		"untimed":            {func(h *HardDisk) { h.SetUntimed(true); h.Read(0, mb)() }, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var h HardDisk
			began := time.Now()
			c.do(&h)
			took := time.Since(began)
			time.Sleep(time.Second)
			if seeks := h.Counts().Seeks; took != c.took || seeks != c.seeks {
				t.Errorf("%s: %v and %d seeks, want %v and %d", name, took, seeks, c.took, c.seeks)
			}
		})
	}
}
