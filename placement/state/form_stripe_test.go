package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

func TestNewClusterFitsItsStripesToTheDisks(t *testing.T) {
	for segment, want := range map[uint64]uint32{256 * ashlar.MiB: 16 * ashlar.MiB, 8 * ashlar.MiB: 16 * ashlar.MiB, 4 * ashlar.MiB: 2 * ashlar.MiB} {
		c := newCrew(t) // 4+2
		c.cfg.Settings.StripeBytes, c.cfg.Settings.SmallMax = 16*ashlar.MiB, ashlar.MiB
		c.s = New(c.cfg, nil, c.now)
		for h := range c.beats {
			for d := range c.beats[h].Disks {
				c.beats[h].Disks[d].Room = health.DiskRoom{Segments: 30, SegmentBytes: segment}
			}
		}
		c.pass(time.Second)
		if got := c.m().Settings.StripeBytes; !c.m().Formed() || got != want {
			t.Errorf("segments of %d: stripes of %d, want %d", segment, got, want)
		}
	}
}
