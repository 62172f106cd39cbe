package plan

import (
	"cmp"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Cost is the data that moves when positions get other disks, and how long that takes.
type Cost struct {
	Seats int `json:"seats"`
	// Bytes is the total, and BetweenZones the part that leaves its zone.
	Bytes        uint64 `json:"bytes"`
	BetweenZones uint64 `json:"bytes_between_zones"`
	// Least is the fewest bytes that would have to move to give the disks the same load.
	Least             uint64 `json:"least_bytes"`
	LeastBetweenZones uint64 `json:"least_bytes_between_zones"`
	// BudgetBytes is the budget per second of the host that finishes last, and Seconds the time that it needs.
	BudgetBytes uint64  `json:"budget_bytes"`
	Seconds     float64 `json:"seconds"`
	// Limit is what takes that long: a "disk", or a host's "network" or "budget".
	Limit string `json:"limit,omitempty"`
}

// startAndEnd is the time for the maps and heartbeats before the first piece and after the last.
const startAndEnd = 2 * time.Second

// Took is the time as people write it.
func (c Cost) Took() time.Duration { return time.Duration(c.Seconds * float64(time.Second)) }

// cost adds up what changes take.
func cost(m *topology.Map, f health.Facts, changes []layout.Change) Cost {
	c := Cost{Seats: len(changes), BudgetBytes: Budget(m)}
	sizeOf := changeSizes(m, f)
	gets, zoneGets := map[topology.DiskNum]int64{}, map[string]int64{}
	traffic := NewTraffic(m)
	traffic.Stored = f.Stored
	for _, ch := range changes {
		size := sizeOf(ch)
		bytes := size.Bytes
		c.Bytes += bytes
		gets[ch.From] -= int64(bytes)
		gets[ch.To] += int64(bytes)
		// A replaced disk has no zone any more.
		if from, to := m.Zone(ch.From), m.Zone(ch.To); from != to && from != "" {
			c.BetweenZones += bytes
			zoneGets[from] -= int64(bytes)
			zoneGets[to] += int64(bytes)
		}
		traffic.AddWork(ch, size)
	}
	c.Least, c.LeastBetweenZones = positive(gets), positive(zoneGets)
	if last := traffic.Time(IdleRates(m)); last.Took > 0 {
		c.BudgetBytes, c.Seconds, c.Limit = m.MoveBudget(last.Host), seconds(last.Took+startAndEnd), last.What
	}
	return c
}

// costWithFills adds the positions that are being filled, as if none of their pieces had arrived.
func costWithFills(m *topology.Map, f health.Facts, changes []layout.Change) *Cost {
	before, all := m.Clone(), slices.Clone(changes)
	for g, group := range m.Groups {
		for _, fill := range group.Fills {
			all = append(all, layout.Change{Group: ashlar.GroupID(g), Position: int(fill.Position), From: fill.From, To: group.Disks[fill.Position]})
			before.Groups[g].Disks[fill.Position] = fill.From
		}
		before.Groups[g].Fills = nil
	}
	c := cost(before, f, all)
	return &c
}

// changeSizes returns a function that says what a change moves.
func changeSizes(m *topology.Map, f health.Facts) func(layout.Change) health.Work {
	if sizes := health.NewPositionSizes(m, f); sizes != nil {
		return func(c layout.Change) health.Work { return sizes.Of(c.Group, c.Position, c.From) }
	}
	sizes := positionSizes(m, f)
	return func(c layout.Change) health.Work { return sizes[c.From] }
}

// positionSizes is for hosts of version 6. It returns what each disk holds for one position.
// One that reports nothing counts as an average one.
func positionSizes(m *topology.Map, f health.Facts) []health.Work {
	divide := func(w health.Work, by int) health.Work {
		n := uint64(max(by, 1))
		return health.Work{Bytes: w.Bytes / n, Pieces: (w.Pieces + n/2) / n}
	}
	sizes := make([]health.Work, len(m.Disks))
	var sum health.Work
	all := 0
	for n, positions := range Positions(m) {
		if d := f.Disks[topology.DiskNum(n)]; d.UsedBytes > 0 && positions > 0 {
			stored := health.Work{Bytes: d.UsedBytes, Pieces: d.Pieces}
			sizes[n] = divide(stored, positions)
			sum, all = sum.Plus(stored), all+positions
		}
	}
	for n := range sizes {
		sizes[n] = cmp.Or(sizes[n], divide(sum, all))
	}
	return sizes
}

func positive[K comparable](counts map[K]int64) (sum uint64) {
	for _, n := range counts {
		sum += uint64(max(n, 0))
	}
	return sum
}

// Budget returns the lowest budget of any host, in bytes per second.
func Budget(m *topology.Map) uint64 {
	least := uint64(0)
	for _, h := range m.Hosts {
		if b := m.MoveBudget(h.ID); h.State == topology.HostUp && (least == 0 || b < least) {
			least = b
		}
	}
	return least
}
