package layout

import "ashlar/placement/topology"

// Evenness says how evenly the positions of the group table are spread over the disks that are not
// marked out. It is the load of a disk relative to its size, and 1 is the mean.
type Evenness struct {
	Fullest  float64 `json:"fullest"`
	Emptiest float64 `json:"emptiest"`
}

// Even measures the tables of a map, each on the disks of its medium; it is zero without one.
func Even(m *topology.Map) Evenness {
	e := evenTable(m.View(0))
	for t := 1; t < m.TableCount(); t++ {
		of := evenTable(m.View(t))
		e = Evenness{max(e.Fullest, of.Fullest), min(e.Emptiest, of.Emptiest)}
	}
	return e
}

func evenTable(m *topology.Map) (e Evenness) {
	positions, all, capacity := make([]int, len(m.Disks)), 0, uint64(0)
	for _, g := range m.Groups {
		for _, n := range g.Disks {
			positions[n]++
			all++
		}
	}
	disks := OfMedium(m, Disks(m), m.Table(0).Medium)
	for _, d := range disks {
		capacity += d.Weight
	}
	if all == 0 || capacity == 0 {
		return e
	}
	perByte := float64(all) / float64(capacity)
	for i, d := range disks {
		load := float64(positions[d.Num]) / float64(d.Weight) / perByte
		e.Fullest = max(e.Fullest, load)
		if i == 0 || load < e.Emptiest {
			e.Emptiest = load
		}
	}
	return e
}
