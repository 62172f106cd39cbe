package health

import (
	"math"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestStoredBytesFollowTheMixOfCodes(t *testing.T) {
	m := &topology.Map{Settings: topology.Settings{Large: ashlar.Code{K: 8, M: 4}}}
	small := Stored{Code: ashlar.Code{K: 1, M: 2}, Stripes: 1000, Bytes: 1e8}
	large := Stored{Code: m.Settings.Large, Stripes: 10, Bytes: 1e8}
	for name, c := range map[string]struct {
		counted    []Stored
		used, want uint64
	}{
		"no check yet":     {nil, 3e8, 2e8},
		"small objects":    {[]Stored{small}, 3e8, 1e8},
		"both":             {[]Stored{small, large}, 45e7, 2e8},
		"half are deleted": {[]Stored{small}, 15e7, 5e7},
		"a tiny sample":    {[]Stored{small}, 15e16, 1e17},
		"another class":    {[]Stored{large, {Table: 1, Code: small.Code, Bytes: 1e9}}, 15e7, 1e8},
	} {
		if got := storedBytes(m, 0, c.used, c.counted); math.Abs(float64(got)/float64(c.want)-1) > 0.01 {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

// Short objects fill the end of a segment, which pieces of whole stripes leave empty.
func TestUsableBytesIncludeAllThatShortObjectsFill(t *testing.T) {
	m, f := cluster(t, 3, 1, 1, ashlar.Code{K: 1, M: 2}), facts("p2")
	segments := m.Disks[0].Bytes / testSegment
	for _, used := range []uint64{0, segments / 2, segments} {
		for i := range m.Disks {
			f.Disks[topology.DiskNum(i)] = DiskFacts{UsedBytes: used * testSegment}
		}
		roomy(m, &f, func(int) uint32 { return uint32(segments - used) })
		stored, free := used*testSegment, (segments-used)*(testSegment-testStripe)
		if c := Judge(m, f).Capacity; c.StoredBytes != stored || c.UsableBytes != stored+free {
			t.Errorf("%d segments used: %+v, want %d stored of %d usable", used, c, stored, stored+free)
		}
	}
}
