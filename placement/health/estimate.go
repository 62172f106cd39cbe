package health

// The work and the time that rebuilds and moves have left.
//
// Most positions are complete only near the end, so their number says little. Hosts report the pieces that they
// have listed and not yet stored, which holds through restarts and for a new leader. The rest is estimated from
// what the disks hold.

import (
	"math"

	"ashlar"
	"ashlar/placement/topology"
)

// endSeconds pass between the last piece and the map that says so.
const endSeconds = 1

// unlisted estimates the remaining work that no host has counted.
func (t *seats) unlisted(m *topology.Map, f Facts) Work {
	bytes := t.perPosition(m, func(n topology.DiskNum) uint64 { return f.Disks[n].UsedBytes })
	pieces := t.perPosition(m, func(n topology.DiskNum) uint64 { return f.Disks[n].Pieces })
	if m.TableCount() > 1 && f.reportsContent() { // the positions of a new table are empty
		bytes, pieces = NewPositionSizes(m, f).filling()
	}
	if bytes == 0 {
		return Work{}
	}
	empty := float64(t.filling - f.Moves.Returned)
	accounted := float64(f.Moves.Bytes+f.Moves.Listed.Left.Bytes) / bytes
	positions := min(empty, float64(t.filling)-f.Moves.Listed.Positions, empty+float64(f.Moves.Filled)-accounted)
	if positions > 0 {
		return Work{uint64(positions * bytes), uint64(positions * pieces)}
	}
	return Work{}
}

// diskWork is one disk's part of the rebuilds and moves.
type diskWork struct {
	bytesLeft uint64
	paused    bool
}

// workByDisk divides the work that no host has counted equally among the positions that it belongs to.
func (t *seats) workByDisk(m *topology.Map, f Facts) []diskWork {
	all := make([]diskWork, len(m.Disks))
	if t.filling == 0 {
		return all
	}
	var perUnlisted float64
	if unlisted := float64(t.filling) - f.Moves.Listed.Positions; unlisted > 0 {
		perUnlisted = float64(t.unlisted(m, f).Bytes) / unlisted
	}
	for i := range all {
		positions, listed := float64(t.from[i]+t.to[i]), f.Moves.Listed.Disks[topology.DiskNum(i)]
		if positions > 0 {
			all[i] = diskWork{listed.Bytes + uint64(max(positions-listed.Positions, 0)*perUnlisted), m.Settings.MovesPaused}
		}
	}
	for _, g := range m.Groups {
		for _, fill := range g.Fills {
			if !m.Live(fill.From) { // a pause stops no rebuild
				all[fill.From].paused = false
				all[g.Disks[fill.Position]].paused = false
			}
		}
	}
	return all
}

// arriving estimates the raw bytes that rebuilds and moves have yet to write to each disk. It is nil if none runs.
func (t *seats) arriving(m *topology.Map, f Facts) []float64 {
	if t.filling == 0 {
		return nil
	}
	all, sizes := make([]float64, len(m.Disks)), NewPositionSizes(m, f)
	average := t.perPosition(m, func(n topology.DiskNum) uint64 { return f.Disks[n].UsedBytes })
	for g, group := range m.Groups {
		for _, fill := range group.Fills {
			raw := average
			if sizes != nil {
				size := sizes.Of(ashlar.GroupID(g), int(fill.Position), fill.From)
				raw = float64(size.Bytes + size.Pieces*footerEntry)
			}
			all[group.Disks[fill.Position]] += raw
		}
	}
	withHeaders := rawPerPieceByte(f)
	for n, listed := range f.Moves.Listed.Disks {
		if int(n) < len(all) && t.to[n] > 0 { // the count has what leaves the disk too
			positions := float64(t.from[n] + t.to[n])
			all[n] = all[n]*max(0, 1-listed.Positions/positions) + float64(listed.Bytes)*withHeaders*float64(t.to[n])/positions
		}
	}
	return all
}

// perPosition estimates how much of what the disks hold belongs to one position that is being filled. A previous
// disk that is offline counts as an average one.
func (t *seats) perPosition(m *topology.Map, holds func(topology.DiskNum) uint64) float64 {
	var stored, moving float64
	complete, rebuilding := -t.filling, t.filling
	for i := range m.Disks {
		n, positions := topology.DiskNum(i), t.has[i]+t.from[i]
		if !m.Live(n) || positions == 0 {
			continue
		}
		stored += float64(holds(n))
		moving += float64(holds(n)) * float64(t.from[i]) / float64(positions)
		complete += positions
		rebuilding -= t.from[i]
	}
	return (moving + float64(rebuilding)*stored/float64(max(complete, 1))) / float64(t.filling)
}

// pastSlowStart reports whether so many seconds of work give a rate for the remaining ones. The reports lag
// behind the work, and there must be an estimate after a tenth of that.
func pastSlowStart(done, left float64) bool {
	share := done / (done + left)
	return share >= 0.04 || share >= 0.02 && done >= 2 || done >= 60
}

// estimate returns the seconds left, or 0.
func (p *Progress) estimate(f MoveFacts, unlisted Work) int64 {
	if p.BytesLeft == 0 || p.BytesPerSecond == 0 {
		return 0
	}
	seconds := float64(p.BytesLeft) / float64(p.BytesPerSecond)
	if f.EffortRate > 0 {
		seconds = float64(f.Listed.Left.Plus(unlisted).Effort()) / float64(f.EffortRate)
	}
	if !pastSlowStart(float64(p.BytesDone)/float64(p.BytesPerSecond), seconds) {
		return 0
	}
	return int64(math.Round(seconds)) + endSeconds
}
