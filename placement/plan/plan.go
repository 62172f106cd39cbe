// Package plan predicts the effect of a rebalance or a drain before it is carried out: what moves,
// how long that takes, and what the cluster can store and survive afterwards.
//
// It is pure. The leader calls it with the map and the facts that it publishes, and never on the
// scheduler's goroutine, because a large table takes seconds:
//
//	map, facts ──► Make  ──► Plan  (even out over all disks)  ──► Machine.Give
//	           └─► Empty ──► Drain (empty some of the disks)  ──► Machine.Drain
//
// A plan is not stored. Its ID is a hash of the positions that change, and the same cluster gives
// the same plan again. So whoever applies a plan computes it again and compares the IDs.
//
// Package health evaluates what a cluster survives and can store, as if every disk that is not
// marked out were online and empty, and every position filled. So the states before and after a
// plan differ only in what it does. Bytes are estimates: like positions of a disk count the same.
package plan

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// Plan is what would move if the data were spread evenly. Fields are only ever added.
type Plan struct {
	// ID is empty if there is nothing to move.
	ID    string       `json:"id"`
	Epoch ashlar.Epoch `json:"epoch"`
	Zones []Zone       `json:"zones"`
	// UsableBytes and Survives have the values before and after the plan.
	UsableBytes Usable `json:"usable_bytes"`
	Survives    Change `json:"survives"`
	// During is what the cluster survives until the move ends; nil unless that is less than before and after.
	During *health.Survival `json:"survives_during,omitempty"`
	Cost
	// Limits are the zones whose disks fill first, after the plan; none if they all fill alike.
	Limits []string `json:"limiting_zones,omitempty"`
	// Nothing: the plan adds neither capacity nor failure tolerance.
	Nothing bool `json:"buys_nothing"`
	// Filling counts the positions that stay where they are, because they are still being filled.
	Filling int `json:"seats_being_filled"`
	// WithFilling is the cost of those positions and of the plan together, if there are any.
	WithFilling *Cost `json:"with_filling,omitempty"`
	// Twins are the placement groups that share their disks with their other half, now and after it.
	Twins      int `json:"twin_groups,omitempty"`
	TwinsAfter int `json:"twin_groups_after,omitempty"`

	Changes []layout.Change `json:"-"`
}

// Usable is the capacity for user data, in bytes.
type Usable struct {
	Now   uint64 `json:"now"`
	After uint64 `json:"after"`
}

// Change is what the cluster survives before and after, once all positions are filled.
type Change struct {
	Now   health.Survival `json:"now"`
	After health.Survival `json:"after"`
}

// Less reports whether the cluster tolerates fewer failures afterwards.
func (c Change) Less() bool { return c.Now.Worst(c.After) != c.Now }

// Zone is what holds data in a zone, now and after the plan.
type Zone struct {
	Name  string `json:"name"`
	Now   Share  `json:"now"`
	After Share  `json:"after"`
}

// Share counts hosts and disks that have positions, and the bytes of these disks.
type Share struct {
	Hosts    int    `json:"hosts"`
	Disks    int    `json:"disks"`
	RawBytes uint64 `json:"raw_bytes"`
}

// Make plans an even spread over all disks that there are. Slow and failing ones get no further positions.
func Make(m *topology.Map, f health.Facts) (Plan, error) {
	p := Plan{Epoch: m.Epoch}
	for g := range m.Groups {
		p.Filling += len(m.Groups[g].Fills)
	}
	var err error
	if p.Changes, err = state.Rebalance(m, state.CloseFaulty(m, places(m, f)), state.Pinned(m)); err != nil && len(p.Changes) == 0 {
		return p, err
	}
	p.ID = ID(p.Changes)
	after := with(m, p.Changes)
	p.UsableBytes, p.Survives = compare(m, after, f)
	p.Cost = cost(m, f, p.Changes)
	if p.Filling > 0 {
		p.WithFilling = costWithFills(m, f, p.Changes)
	}
	p.Zones = zones(m, after)
	p.Limits = limits(after)
	gains := func(u Usable, c Change) bool { return u.After > u.Now+u.Now/100 || c.After.Worst(c.Now) != c.After }
	some := gains(p.UsableBytes, p.Survives)
	for t := range m.TableCount() {
		disks := len(layout.OfMedium(m, places(m, f), m.Table(t).Medium))
		p.Twins += layout.Twins(disks, state.Table(m.View(t)))
		p.TwinsAfter += layout.Twins(disks, state.Table(after.View(t)))
		some = some || m.TableCount() > 1 && gains(compare(m.View(t), after.View(t), f))
	}
	p.Nothing = p.ID != "" && p.TwinsAfter >= p.Twins && !some && len(layout.Check(after)) >= len(layout.Check(m))
	p.UsableBytes, p.During = p.UsableBytes.forContent(m, after, f), p.Survives.during(m, f, p.Changes, after)
	return p, nil
}

func places(m *topology.Map, f health.Facts) []layout.Disk {
	return state.Places(m, usedBytes(f))
}

func usedBytes(f health.Facts) func(topology.DiskNum) uint64 {
	return func(n topology.DiskNum) uint64 { return f.Disks[n].UsedBytes }
}

// ID returns a hash of the changes; it is empty for none.
func ID(changes []layout.Change) string {
	if len(changes) == 0 {
		return ""
	}
	h := sha256.New()
	for _, c := range changes {
		var b [16]byte
		for i, v := range []uint32{uint32(c.Group), uint32(c.Position), uint32(c.From), uint32(c.To)} {
			binary.BigEndian.PutUint32(b[4*i:], v)
		}
		h.Write(b[:])
	}
	return "plan-" + hex.EncodeToString(h.Sum(nil)[:idBytes])
}

const idBytes = 4

// Applied returns the epoch in which the plan with an ID was carried out. It is 0 if the positions
// that are being filled show no such plan.
func Applied(m *topology.Map, id string) ashlar.Epoch {
	by := map[ashlar.Epoch][]layout.Change{}
	for g := range m.Groups {
		for _, f := range m.Groups[g].Fills {
			by[f.Since] = append(by[f.Since], layout.Change{
				Group: ashlar.GroupID(g), Position: int(f.Position), From: f.From, To: m.Groups[g].Disks[f.Position],
			})
		}
	}
	for epoch, changes := range by {
		if ID(changes) == id {
			return epoch
		}
	}
	return 0
}

// with returns the map as it is when the changes are done.
func with(m *topology.Map, changes []layout.Change) *topology.Map {
	after := m.Clone()
	for _, c := range changes {
		after.Groups[c.Group].Disks[c.Position] = c.To
	}
	return after
}

// forContent replaces the capacity for whole stripes by that for what is stored, if anything is.
func (u Usable) forContent(m, after *topology.Map, f health.Facts) Usable {
	now, known := health.UsableForContent(m, f)
	if !known {
		return u
	}
	then, _ := health.UsableForContent(after, f)
	return Usable{now, then}
}

// during returns what the cluster survives during changes, which pass through some layouts, or nil if Now or After says as much.
func (c Change) during(m *topology.Map, f health.Facts, changes []layout.Change, layouts ...*topology.Map) *health.Survival {
	if len(changes) == 0 {
		return nil
	}
	ends := c.Now.Worst(c.After)
	least := ends
	for _, next := range layouts {
		least = least.Worst(health.DuringMove(m, next, f))
	}
	if least != ends {
		return &least
	}
	return nil
}

// compare says what both maps can store in whole stripes, and survive.
func compare(m, after *topology.Map, f health.Facts) (u Usable, c Change) {
	u.Now, c.Now = health.Potential(m, f)
	u.After, c.After = health.Potential(after, f)
	return u, c
}

// zones compares what holds data in each zone.
func zones(m, after *topology.Map) []Zone {
	now, then := shares(m), shares(after)
	var all []Zone
	for _, z := range m.Zones() {
		if now[z] != (Share{}) || then[z] != (Share{}) {
			all = append(all, Zone{Name: z, Now: now[z], After: then[z]})
		}
	}
	return all
}

func shares(m *topology.Map) map[string]Share {
	positions := Positions(m)
	hosts := map[ashlar.HostID]bool{}
	all := map[string]Share{}
	for i := range m.Disks {
		if positions[i] == 0 {
			continue
		}
		d := &m.Disks[i]
		s := all[m.Zone(topology.DiskNum(i))]
		if !hosts[d.Host] {
			hosts[d.Host] = true
			s.Hosts++
		}
		s.Disks++
		s.RawBytes += d.Bytes
		all[m.Zone(topology.DiskNum(i))] = s
	}
	return all
}

// Positions counts the positions of each disk.
func Positions(m *topology.Map) []int {
	positions := make([]int, len(m.Disks))
	for g := range m.Groups {
		for _, n := range m.Groups[g].Disks {
			positions[n]++
		}
	}
	return positions
}

// fuller is by how much the load of one zone exceeds that of another before it counts.
const fuller = 1.05

// limits returns the zones that have the most positions for their size, nil if all are alike.
func limits(m *topology.Map) (fullest []string) {
	positions, bytes := map[string]int{}, map[string]uint64{}
	for i, n := range Positions(m) {
		if n > 0 {
			zone := m.Zone(topology.DiskNum(i))
			positions[zone] += n
			bytes[zone] += m.Disks[i].Bytes
		}
	}
	load := func(zone string) float64 { return float64(positions[zone]) / float64(max(bytes[zone], 1)) }
	most := 0.0
	for zone := range positions {
		most = max(most, load(zone))
	}
	for zone := range positions {
		if fuller*load(zone) >= most {
			fullest = append(fullest, zone)
		}
	}
	if len(fullest) == len(positions) {
		return nil
	}
	slices.Sort(fullest)
	return fullest
}

// seconds converts a duration for JSON.
func seconds(d time.Duration) float64 { return d.Round(time.Second).Seconds() }
