package plan

import (
	"math"
	"testing"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// One server fills a seventh disk with what the first had. The rates of hard disks are those of
// daemon/internal/rebuildtest, after the slow start.
func TestTimeOfAReplacement(t *testing.T) {
	const stored, large, small = 1 << 40, 4 * ashlar.MiB, 64 * ashlar.KiB
	for name, c := range map[string]struct {
		pieceBytes, budget uint64
		drained            bool
		counted            []health.Stored
		medium             topology.Medium
		limit              string
		rate               float64
	}{
		"large pieces":           {pieceBytes: large, limit: "disk", rate: 163e6},
		"small pieces":           {pieceBytes: small, limit: "disk", rate: 106e6},
		"a drain":                {pieceBytes: small, drained: true, limit: "disk", rate: 68e6},
		"SSDs":                   {pieceBytes: large, medium: topology.MediumSSD, limit: "disk", rate: ssdRate},
		"a budget":               {pieceBytes: large, budget: 10e6, limit: "budget", rate: 2e6},
		"a budget, small pieces": {pieceBytes: small, budget: 10e6, limit: "budget", rate: 5e6},
		"a budget, few large objects with most bytes": {pieceBytes: small, budget: 10e6, limit: "budget", rate: 2e6, counted: []health.Stored{
			{Code: ashlar.Code{K: 4, M: 2}, Bytes: 95e9}, {Code: ashlar.Code{K: 1, M: 2}, Bytes: 5e9}, {Table: 1, Code: ashlar.Code{K: 1, M: 2}, Bytes: 1e12},
		}},
	} {
		m := &topology.Map{
			Settings: topology.Settings{Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, SmallMax: ashlar.MiB, MoveBytes: c.budget},
			Hosts:    []topology.Host{{ID: 1}},
			Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3, 4, 5}}},
		}
		f := health.Facts{Disks: map[topology.DiskNum]health.DiskFacts{}, Stored: c.counted}
		for n := range topology.DiskNum(7) {
			m.Disks = append(m.Disks, topology.Disk{Host: 1, Medium: c.medium})
			f.Disks[n] = health.DiskFacts{UsedBytes: stored, Pieces: stored / c.pieceBytes}
		}
		if !c.drained {
			m.Disks[0].State = topology.DiskOut
			delete(f.Disks, 0)
		}
		got := cost(m, f, []layout.Change{{From: 0, To: 6}})
		if rate := stored / got.Seconds; got.Bytes != stored || got.Limit != c.limit || math.Abs(rate/c.rate-1) > 0.1 {
			t.Errorf("%s: %.0f MB/s, %+v", name, rate/1e6, got)
		}
		m.Groups[0].Disks[0], m.Groups[0].Fills = 6, []topology.Fill{{From: 0}}
		if begun := costWithFills(m, f, nil); *begun != got {
			t.Errorf("%s: once it has begun, the cost is %+v", name, begun)
		}
	}
}
