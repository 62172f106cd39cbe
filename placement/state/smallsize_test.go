package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// formOnSSDs forms a cluster whose disks are SSDs, except that the first has the given medium.
func formOnSSDs(t *testing.T, first topology.Medium, large ashlar.Code, configured bool) *crew {
	c := newCrew(t)
	c.cfg.Settings.Large, c.cfg.Settings.SmallMax, c.cfg.Settings.StripeBytes = large, ashlar.MiB, 16*ashlar.MiB
	c.cfg.DefaultSmallMax = !configured
	c.s = New(c.cfg, nil, c.now)
	for h := range c.beats {
		b := &c.beats[h]
		b.Host, b.Seen, b.Cluster = 0, 0, ashlar.ClusterID{}
		for d := range b.Disks {
			b.Disks[d].Drive.Medium = topology.MediumSSD
		}
	}
	c.beats[0].Disks[0].Drive.Medium = first
	c.pass(time.Second)
	return c
}

func TestSmallSizeOfANewCluster(t *testing.T) {
	for name, tc := range map[string]struct {
		first      topology.Medium
		large      ashlar.Code
		configured bool
		want       uint32
	}{
		"SSDs":           {topology.MediumSSD, code(4, 2), false, smallMaxSSD},
		"configured":     {topology.MediumSSD, code(4, 2), true, ashlar.MiB},
		"one hard disk":  {topology.MediumHDD, code(4, 2), false, ashlar.MiB},
		"unknown medium": {topology.MediumAny, code(4, 2), false, ashlar.MiB},
		"weaker code":    {topology.MediumSSD, code(2, 1), false, ashlar.MiB},
		"loses a zone":   {topology.MediumSSD, code(10, 2), false, ashlar.MiB},
		"no saving":      {topology.MediumSSD, code(1, 3), false, ashlar.MiB},
	} {
		m := formOnSSDs(t, tc.first, tc.large, tc.configured).m()
		if !m.Formed() || m.Settings.SmallMax != tc.want || len(m.Tables) > 0 {
			t.Errorf("%s: formed %v with %d tables and a limit of %d, want %d", name, m.Formed(), len(m.Tables), m.Settings.SmallMax, tc.want)
		}
	}
}

func TestSmallSizeOfANewClass(t *testing.T) {
	c, ssd, hdd := newMixedCrew(t), new(topology.MediumSSD), new(topology.MediumHDD)
	for _, step := range []struct {
		change ClassChange
		want   uint32
	}{
		{ClassChange{Name: "A", Create: true, Medium: ssd}, ashlar.KiB},
		{ClassChange{Name: topology.Standard, StripeBytes: 16 * ashlar.MiB, SmallMax: ashlar.MiB}, ashlar.MiB},
		{ClassChange{Name: "B", Create: true, Medium: ssd}, smallMaxSSD},
		{ClassChange{Name: "B", Create: true, Medium: ssd}, smallMaxSSD},
		{ClassChange{Name: "C", Create: true, Medium: ssd, SmallMax: ashlar.MiB}, ashlar.MiB},
		{ClassChange{Name: "D", Create: true, Medium: hdd, SmallMedium: ssd}, ashlar.MiB},
		{ClassChange{Name: topology.Standard, Medium: ssd}, ashlar.MiB},
		{ClassChange{Name: topology.Standard, SmallMax: smallMaxSSD, AcceptLess: true}, smallMaxSSD},
		{ClassChange{Name: "E", Create: true, Medium: hdd}, smallMaxHDD},
	} {
		c.must(c.setClass(step.change))
		if got, _ := c.m().Class(step.change.Name); got.SmallMax != step.want {
			t.Errorf("%s with %v: the limit is %d, want %d", step.change.Name, step.change, got.SmallMax, step.want)
		}
	}
}
