package journaling

// The map in the journal of shard 0 may be the only copy of the newest one. A placement quorum that
// was restored from a snapshot must not replace it, so the head keeps its mark.

import (
	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// savedMap describes the map in the journal. It is zero for the other shards.
type savedMap struct {
	epoch ashlar.Epoch
	mark  topology.Mark
}

func (h *head) savedMap() savedMap {
	if h.Map == nil {
		return savedMap{}
	}
	return savedMap{ashlar.Epoch(h.Map.Stream.Number), h.MapMark}
}

// newerThan reports whether m lacks changes of the saved map, and no operator has accepted that since.
func (saved savedMap) newerThan(m *topology.Map) bool {
	accepted := len(m.Shards) > 0 && m.Shards[0].Overridden > saved.epoch // early in a restore, a map has no shards
	return saved.epoch != 0 && m.Lacks(saved.mark) && !accepted
}

// describe adds to a report how the saved map compares with the host's current one.
func (saved savedMap) describe(report *health.Journal, m *topology.Map) {
	if report.State.Held() {
		return
	}
	report.MapEpoch, report.PartitionsMoved = saved.epoch, saved.mark.PartitionsMoved
	if saved.newerThan(m) {
		report.State = health.JournalMapNewer
	}
}
