package simulation

// The figures of "survives" besides that of all reads: those of classes, of writes and of plans.

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
)

// pathPlanCompared counts the plans and drains whose figures were compared with the map.
const pathPlanCompared = "plan whose failure tolerance is compared"

func best(a, b health.Survival) health.Survival {
	return health.Survival{Disks: max(a.Disks, b.Disks), Hosts: max(a.Hosts, b.Hosts), Zones: max(a.Zones, b.Zones)}
}

// claimedFor returns the most that any figure of the status promises for the pieces of a table.
func claimedFor(m *topology.Map, st *health.Status, table uint8) health.Survival {
	most := best(st.Reads, health.Survival{Disks: st.PiecesSurviveDisks})
	for _, c := range st.Classes {
		if class, known := m.Class(c.Name); known && (class.Table == table || class.SmallTable == table) {
			most = best(most, c.Reads)
		}
	}
	return most
}

// claimedOfRows is the same for the metadata, which all classes and all writes need.
func claimedOfRows(st *health.Status) health.Survival {
	most := best(st.Reads, st.Writes)
	for _, c := range st.Classes {
		most = best(most, c.Reads)
	}
	return most
}

// doubtZones requires that the metadata survives a zone if the status says so. The caller holds mu.
func (w *world) doubtZones(m *topology.Map, st *health.Status) (all []doubt) {
	if claimedOfRows(st).Zones <= 0 {
		return nil
	}
	for _, zone := range m.Zones() {
		if _, spare := w.metadata(m, func(h *host) bool { return h.runs() && h.zone != zone }); spare < 0 {
			all = append(all, doubt{HonestStatus, "zone " + zone, searchLag, func() string {
				return fmt.Sprintf("status says that it survives a zone, but a metadata shard has no majority without %s", zone)
			}})
		}
	}
	return all
}

// doubtWrites requires that the losses which PUTs are said to survive leave a disk for each piece of a quorum.
// The caller holds mu.
func (w *world) doubtWrites(st *health.Status) (all []doubt) {
	need := 0
	for _, c := range st.Classes {
		need = max(need, promisedPieces(wire.AckQuorum, c.Large), promisedPieces(wire.AckQuorum, c.Small))
	}
	for _, domain := range domains {
		writable := map[string]int{}
		for _, d := range w.disks {
			if d.serves() && d.readOnly == 0 {
				writable[domain.of(d)]++
			}
		}
		n, left := domain.claimed(st.Writes), 0
		for _, disks := range slices.Sorted(maps.Values(writable))[:max(0, len(writable)-max(n, 0))] {
			left += disks
		}
		if n > 0 && left < need {
			all = append(all, doubt{HonestStatus, "writes without " + domain.name, searchLag, func() string {
				return fmt.Sprintf("status says that writes survive any %d %s, but %d disks would be left for %d pieces", n, domain.name, left, need)
			}})
		}
	}
	return all
}

// appliedPlan is what a plan or a drain has promised.
type appliedPlan struct {
	// before is the map that it was made for. Its changes begin at the epoch applied.
	before   *topology.Map
	applied  ashlar.Epoch
	drained  []topology.DiskNum
	survives plan.Change
	during   *health.Survival
}

func (w *world) applyPlan(p plan.Plan) error {
	before := w.operator.Map()
	epoch, err := w.operator.Apply(w.ctx, p.ID)
	w.plan = nil
	if err == nil && before.Epoch == p.Epoch {
		w.plan = &appliedPlan{before, epoch, nil, p.Survives, p.During}
	}
	return err
}

func (w *world) startDrain(disks []topology.DiskNum, acceptLess bool) (ashlar.Epoch, error) {
	before := w.operator.Map()
	d, epoch, err := w.operator.Drain(w.ctx, disks, acceptLess)
	w.plan = nil
	if err == nil && epoch != 0 {
		w.plan = &appliedPlan{before, epoch, disks, d.Survives, d.During}
	}
	return epoch, err
}

// checkLastPlan compares the last plan with each map, up to the first that has all its changes.
func (w *world) checkLastPlan(m *topology.Map) {
	p := w.plan
	if p == nil || m.Epoch < p.applied {
		return
	}
	if !w.stillHolds(p, m) {
		w.plan = nil
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	// Otherwise the plan starts from the changes that were due anyway.
	if !hasPosition(p.before, func(n topology.DiskNum) bool { return p.before.Disks[n].Drain || !p.before.Live(n) }) {
		w.checkPositions("before", p.survives.Now, p.before)
		w.checkPositions("during", *cmp.Or(p.during, new(p.survives.Now.Worst(p.survives.After))), m, beforeMoves(m, p.applied))
	}
	if !hasPosition(m, func(n topology.DiskNum) bool { return m.Disks[n].Drain }) {
		w.plan = nil
		w.count(pathPlanCompared, nil)
		w.checkPositions("after", p.survives.After, m)
	}
}

// beforeMoves returns a map in which the positions that have been moving since an epoch have their previous disks.
func beforeMoves(m *topology.Map, since ashlar.Epoch) *topology.Map {
	m = m.Clone()
	for _, g := range m.Groups {
		for _, fill := range g.Fills {
			if fill.Since >= since {
				g.Disks[fill.Position] = fill.From
			}
		}
	}
	return m
}

func hasPosition(m *topology.Map, on func(topology.DiskNum) bool) bool {
	return slices.ContainsFunc(m.Groups, func(g topology.Group) bool { return slices.ContainsFunc(g.Disks, on) })
}

// stillHolds reports whether a map has the disks and classes that a plan was made for. Nobody knows what an offline
// disk shares.
func (w *world) stillHolds(p *appliedPlan, m *topology.Map) bool {
	if len(m.Disks) != len(p.before.Disks) || len(m.Groups) != len(p.before.Groups) || !slices.Equal(m.Classes(), p.before.Classes()) {
		return false
	}
	for i, d := range m.Disks {
		n, was := topology.DiskNum(i), p.before.Disks[i]
		if d.ID != was.ID || d.State != was.State || m.Live(n) != p.before.Live(n) || d.Drain != (was.Drain || slices.Contains(p.drained, n)) {
			return false
		}
	}
	return w.shape.Hardware == (Hardware{}) || !hasPosition(m, func(n topology.DiskNum) bool { return !m.Live(n) })
}

// checkPositions requires a failure tolerance of stripes that may have each piece where any of the maps puts it.
func (w *world) checkPositions(when string, claimed health.Survival, layouts ...*topology.Map) {
	m := layouts[0]
	for g := range m.Groups {
		table := m.Table(m.TableOf(ashlar.GroupID(g)))
		for _, code := range []ashlar.Code{table.Large, table.Small} {
			at := make(holders, min(code.Pieces(), len(m.Groups[g].Disks)))
			for _, layout := range layouts {
				for i, n := range layout.Groups[g].Disks[:len(at)] {
					at[i] = append(at[i], w.diskWith(layout.Disks[n]))
				}
			}
			for _, d := range domains {
				if n := d.claimed(claimed); n > 0 && len(at)-at.mostTouched(n, d.of) < int(code.K) {
					w.failLocked(HonestStatus, "a plan says that the cluster survives any %d %s %s it, but group %d (%v) is on %v", n, d.name, when, g, code, at)
				}
			}
		}
	}
}

// mostTouched returns of how many pieces any n failure domains have a disk.
func (h holders) mostTouched(n int, domain func(*disk) string) int {
	pieces := map[string]uint64{}
	for i, disks := range h {
		for _, d := range disks {
			pieces[domain(d)] |= 1 << i
		}
	}
	return largestUnion(slices.Compact(slices.Sorted(maps.Values(pieces))), 0, n)
}

// largestUnion returns the most bits that n more of the masks can set.
func largestUnion(masks []uint64, set uint64, n int) int {
	most := bits.OnesCount64(set)
	for i := 0; n > 0 && i < len(masks); i++ {
		most = max(most, largestUnion(masks[i+1:], set|masks[i], n-1))
	}
	return most
}
