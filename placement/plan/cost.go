package plan

import (
	"time"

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
}

// Took is the time as people write it.
func (c Cost) Took() time.Duration { return time.Duration(c.Seconds * float64(time.Second)) }

// cost adds up what changes take.
func cost(m *topology.Map, f health.Facts, changes []layout.Change) Cost {
	c := Cost{Seats: len(changes), BudgetBytes: Budget(m)}
	has, all := Positions(m), 0
	var used uint64
	for n, positions := range has {
		if positions > 0 {
			used += f.Disks[topology.DiskNum(n)].UsedBytes
			all += positions
		}
	}
	perPosition := used / uint64(max(all, 1))
	size := func(n topology.DiskNum) uint64 { // of one position on the disk
		if d, ok := f.Disks[n]; ok && d.UsedBytes > 0 && has[n] > 0 {
			return d.UsedBytes / uint64(has[n])
		}
		return perPosition
	}
	gets, zoneGets := map[topology.DiskNum]int{}, map[string]int{}
	traffic := NewTraffic(m)
	for _, ch := range changes {
		bytes := size(ch.From)
		c.Bytes += bytes
		gets[ch.From]--
		gets[ch.To]++
		// A replaced disk has no zone any more.
		if from, to := m.Zone(ch.From), m.Zone(ch.To); from != to && from != "" {
			c.BetweenZones += bytes
			zoneGets[from]--
			zoneGets[to]++
		}
		traffic.Add(ch, bytes)
	}
	mean := c.Bytes / uint64(max(c.Seats, 1))
	c.Least, c.LeastBetweenZones = positive(gets)*mean, positive(zoneGets)*mean
	if last := traffic.Time(Rates{Budget: m.MoveBudget}); last.Took > 0 {
		c.BudgetBytes, c.Seconds = m.MoveBudget(last.Host), seconds(last.Took)
	}
	return c
}

func positive[K comparable](counts map[K]int) (sum uint64) {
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
