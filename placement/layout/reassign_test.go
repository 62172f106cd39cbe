package layout

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

func tableOf(m *topology.Map) [][]topology.DiskNum {
	table := make([][]topology.DiskNum, len(m.Groups))
	for g := range m.Groups {
		table[g] = m.Groups[g].Disks
	}
	return table
}

// apply makes the changes in the map and fails on one that does not fit it.
func apply(t *testing.T, m *topology.Map, changes []Change) {
	t.Helper()
	for _, c := range changes {
		disk := &m.Groups[c.Group].Disks[c.Position]
		if *disk != c.From || c.From == c.To {
			t.Fatalf("change %+v of a seat that %d has", c, *disk)
		}
		*disk = c.To
	}
}

func positionsOf(m *topology.Map) []int {
	n := make([]int, len(m.Disks))
	for _, g := range m.Groups {
		for _, d := range g.Disks {
			n[d]++
		}
	}
	return n
}

// add puts a host with disks of some size into the map.
func add(m *topology.Map, zone, rack string, disks int, bytes uint64) {
	id := ashlar.HostID(len(m.Hosts) + 1)
	m.Hosts = append(m.Hosts, topology.Host{ID: id, Name: fmt.Sprint("h", id), Zone: zone, Rack: rack})
	for range disks {
		n := len(m.Disks)
		d := topology.Disk{Host: id, Name: fmt.Sprintf("h%d/d%d", id, n), Bytes: bytes}
		d.ID[0], d.ID[1], d.ID[2] = byte(n), byte(n>>8), 1
		m.Disks = append(m.Disks, d)
	}
}

// TestLostDiskMovesOnlyItsPositions loses one disk after the other, permanently.
func TestLostDiskMovesOnlyItsPositions(t *testing.T) {
	m := uniform(3, 3, 3, 4).build(ashlar.Code{K: 8, M: 4}, 12, equal)
	form(t, m)
	for _, lost := range []int{5, 6, 40, 41, 71} {
		want := positionsOf(m)[lost]
		m.Disks[lost].State = topology.DiskOut
		changes, err := Vacate(Disks(m), tableOf(m))
		if err != nil {
			t.Fatal(err)
		}
		if len(changes) != want || want == 0 {
			t.Errorf("disk %d: %d changes for %d seats", lost, len(changes), want)
		}
		apply(t, m, changes)
		if v := Check(m); len(v) > 0 {
			t.Fatalf("disk %d: %d breaches, first: %v", lost, len(v), v[0])
		}
		if n := positionsOf(m)[lost]; n != 0 {
			t.Errorf("disk %d keeps %d seats", lost, n)
		}
	}
	// Zones keep their pieces, so that the disks left in a zone share those of the lost ones.
	per, in, positions := positionsOf(m), map[string]int{}, map[string]int{}
	for i, d := range m.Disks {
		if d.State != topology.DiskOut {
			zone := m.Zone(topology.DiskNum(i))
			in[zone]++
			positions[zone] += per[i]
		}
	}
	for i, d := range m.Disks {
		zone := m.Zone(topology.DiskNum(i))
		if mean := float64(positions[zone]) / float64(in[zone]); d.State != topology.DiskOut && float64(per[i]) > 1.05*mean {
			t.Errorf("disk %d has %d seats, the mean of its zone is %.1f", i, per[i], mean)
		}
	}
}

// TestNeighbourOfLostHost loses one of two hosts in a rack. With as many racks as pieces in
// a zone the other one had to take everything; what it gets has to fit on disks that are
// 70 % full, and each zone keeps its pieces. When a host comes in its place, the racks are
// even again.
func TestNeighbourOfLostHost(t *testing.T) {
	for _, racks := range []int{4, 5, 10} {
		m := uniform(3, racks, 2, 6).build(ashlar.Code{K: 8, M: 4}, 11, equal)
		form(t, m)
		m.Hosts[0].State = topology.HostOut
		changes, err := Vacate(Disks(m), tableOf(m))
		if err != nil {
			t.Fatal(err)
		}
		apply(t, m, changes)
		if v := Check(m); len(v) > 0 {
			t.Errorf("%d racks: %d breaches, first: %v", racks, len(v), v[0])
		}
		for g := range m.Groups {
			zones := map[string]int{}
			for _, d := range m.Groups[g].Disks {
				zones[m.Zone(d)]++
			}
			if zones["z0"] != 4 || zones["z1"] != 4 {
				t.Fatalf("%d racks: group %d has %v", racks, g, zones)
			}
		}
		fullest := Even(m).Fullest
		t.Logf("%d racks: the fullest disk has %.2f of the mean", racks, fullest)
		if fullest > 1.4 {
			t.Errorf("that does not fit")
		}
		add(m, "z0", "r0", 6, 4<<30)
		if changes, err = Rebalance(Disks(m), tableOf(m)); err != nil {
			t.Fatal(err)
		}
		apply(t, m, changes)
		for _, v := range Check(m) {
			t.Fatalf("%d racks, after a new host: %v", racks, v)
		}
	}
}

// TestGrowth adds disks, hosts, racks and zones: what moves is little more than
// what must, and the table is as even as a new one.
func TestGrowth(t *testing.T) {
	tests := []struct {
		name   string
		add    func(m *topology.Map)
		spread bool // the rule itself asks for more moves than the balance
	}{
		{"a disk of another size", func(m *topology.Map) {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{9}, Host: 1, Name: "new", Bytes: 8 << 30})
		}, false},
		{"a host", func(m *topology.Map) { add(m, "z1", "r0", 6, 4<<30) }, false},
		{"a rack in each zone", func(m *topology.Map) {
			for _, z := range []string{"z0", "z1", "z2"} {
				add(m, z, "r9", 6, 4<<30)
				add(m, z, "r9", 6, 4<<30)
			}
		}, true},
		{"a zone", func(m *topology.Map) {
			for _, r := range []string{"r0", "r1"} {
				add(m, "z3", r, 6, 4<<30)
				add(m, "z3", r, 6, 4<<30)
			}
		}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := uniform(3, 2, 2, 6).build(ashlar.Code{K: 8, M: 4}, 10, equal)
			form(t, m)
			before := len(m.Disks)
			tt.add(m)
			changes, err := Rebalance(Disks(m), tableOf(m))
			if err != nil {
				t.Fatal(err)
			}
			apply(t, m, changes)
			if v := Check(m); len(v) > 0 {
				t.Errorf("%d breaches, first: %v", len(v), v[0])
			}
			least := 0
			for _, n := range positionsOf(m)[before:] {
				least += n
			}
			t.Logf("%d changes, %d seats on new disks", len(changes), least)
			if least == 0 || !tt.spread && float64(len(changes)) > 1.1*float64(least) {
				t.Errorf("%d changes where %d seats are new", len(changes), least)
			}
			again, err := Rebalance(Disks(m), tableOf(m))
			if err != nil || len(again) > 0 {
				t.Errorf("planned again: %d changes, %v", len(again), err)
			}
		})
	}
}

// TestDrainedAndAdded walks at random through losses and additions: the rule holds
// after each.
func TestDrainedAndAdded(t *testing.T) {
	const seed = 7
	r := rand.New(rand.NewPCG(seed, 0))
	m := uniform(3, 2, 2, 3).build(ashlar.Code{K: 4, M: 2}, 9, equal)
	form(t, m)
	for step := range 60 {
		switch i := r.IntN(len(m.Disks)); {
		case r.IntN(3) == 0:
			add(m, fmt.Sprint("z", r.IntN(3)), fmt.Sprint("r", r.IntN(3)), 1+r.IntN(4), uint64(2+r.IntN(4))<<30)
		case len(Disks(m)) > 24:
			m.Disks[i].State = topology.DiskOut
		}
		changes, err := Rebalance(Disks(m), tableOf(m))
		if err != nil {
			t.Fatalf("seed %d step %d: %v", seed, step, err)
		}
		apply(t, m, changes)
		for _, v := range Check(m) {
			t.Fatalf("seed %d step %d: %v", seed, step, v)
		}
	}
}

// TestPinnedPositionsStay loses a disk and adds a host while some positions may not change.
func TestPinnedPositionsStay(t *testing.T) {
	m := uniform(3, 2, 2, 4).build(ashlar.Code{K: 4, M: 2}, 10, equal)
	form(t, m)
	m.Disks[3].State = topology.DiskOut
	add(m, "z1", "r0", 6, 4<<30)
	pinned := func(g ashlar.GroupID, position int) bool { return (int(g)+position)%3 == 0 }
	for name, plan := range map[string]func([]Disk, [][]topology.DiskNum, Pinned) ([]Change, error){"vacate": VacateExcept, "rebalance": RebalanceExcept} {
		changes, err := plan(Disks(m), tableOf(m), pinned)
		if err != nil || len(changes) == 0 {
			t.Fatalf("%s: %d changes, %v", name, len(changes), err)
		}
		after := m.Clone()
		apply(t, after, changes)
		for _, c := range changes {
			if pinned(c.Group, c.Position) {
				t.Errorf("%s: %+v of a pinned seat", name, c)
			}
		}
		for g, group := range after.Groups {
			for i, d := range group.Disks {
				if d == 3 && !pinned(ashlar.GroupID(g), i) {
					t.Errorf("%s: seat %d of group %d is on the lost disk", name, i, g)
				}
			}
		}
	}
}

// TestClosedDisksTakeNothing closes disks, a host and a rack at random: what is lost
// goes to the others, as evenly as before.
func TestClosedDisksTakeNothing(t *testing.T) {
	m := uniform(3, 3, 3, 6).build(ashlar.Code{K: 8, M: 4}, 11, equal)
	form(t, m)
	closed := func(d Disk) bool { return d.Num%5 == 1 || d.Host == 4 || d.Rack == "r2" && d.Zone == "z2" }
	had := positionsOf(m)
	m.Disks[0].State, m.Disks[70].State = topology.DiskOut, topology.DiskOut
	add(m, "z0", "r1", 6, 4<<30)
	disks := Disks(m)
	for i := range disks {
		disks[i].Closed = closed(disks[i])
	}
	for name, plan := range map[string]func([]Disk, [][]topology.DiskNum) ([]Change, error){"vacate": Vacate, "rebalance": Rebalance} {
		changes, err := plan(disks, tableOf(m))
		if err != nil {
			t.Fatal(err)
		}
		after := m.Clone()
		apply(t, after, changes)
		have := positionsOf(after)
		if have[0]+have[70] > 0 {
			t.Errorf("%s: %d seats are on lost disks", name, have[0]+have[70])
		}
		for _, d := range disks {
			if int(d.Num) < len(had) && d.Closed && have[d.Num] > had[d.Num] {
				t.Errorf("%s: closed disk %d has %d seats, %d before", name, d.Num, have[d.Num], had[d.Num])
			}
			if int(d.Num) < len(had) && have[d.Num] > had[d.Num]*5/4 {
				t.Errorf("%s: disk %d has %d seats, %d before", name, d.Num, have[d.Num], had[d.Num])
			}
		}
		for _, v := range Check(after) {
			if v.Rule != "rack" && v.Rule != "host" {
				t.Errorf("%s: %v", name, v)
			}
		}
	}
}

// TestNoDiskTakesAPosition leaves it on the lost disk.
func TestNoDiskTakesAPosition(t *testing.T) {
	m := uniform(1, 1, 4, 2).build(ashlar.Code{K: 4, M: 2}, 5, equal)
	form(t, m)
	m.Disks[0].State = topology.DiskOut
	disks := Disks(m)
	for i := range disks {
		disks[i].Closed = true
	}
	if changes, err := Rebalance(disks, tableOf(m)); err != nil || len(changes) > 0 {
		t.Errorf("%v, %v", changes, err)
	}
}

func TestTooFewDisksToReseat(t *testing.T) {
	m := uniform(1, 1, 1, 6).build(ashlar.Code{K: 4, M: 2}, 4, equal)
	form(t, m)
	m.Disks[2].State = topology.DiskOut
	if _, err := Vacate(Disks(m), tableOf(m)); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("five disks for six pieces: %v", err)
	}
}

// TestPlannedSize is a cluster of 7,500 disks of two sizes.
func TestPlannedSize(t *testing.T) {
	integrationtest.Slow(t, "some seconds")
	m := uniform(3, 5, 5, 100).build(ashlar.Code{K: 8, M: 4}, 14, func(i int) uint64 { return uint64(16+4*(i%2)) << 40 })
	form(t, m)
	m.Disks[17].State = topology.DiskOut
	lost := positionsOf(m)[17]
	begin := time.Now()
	changes, err := Vacate(Disks(m), tableOf(m))
	if err != nil || len(changes) != lost {
		t.Fatalf("%d changes for %d seats: %v", len(changes), lost, err)
	}
	apply(t, m, changes)
	t.Logf("one disk of %d: %d changes in %v", len(m.Disks), len(changes), time.Since(begin))
	add(m, "z2", "r3", 24, 20<<40)
	begin = time.Now()
	if changes, err = Rebalance(Disks(m), tableOf(m)); err != nil {
		t.Fatal(err)
	}
	apply(t, m, changes)
	least := 0
	for _, n := range positionsOf(m)[7500:] {
		least += n
	}
	worst, _, _ := fullness(m)
	t.Logf("a host of 24 disks: %d changes, %d seats on it, fullest %.3f of the mean, in %v", len(changes), least, worst, time.Since(begin))
	if float64(len(changes)) > 1.1*float64(least) {
		t.Errorf("%d changes where %d must be", len(changes), least)
	}
	if v := Check(m); len(v) > 0 || math.IsNaN(worst) {
		t.Errorf("%d breaches, first: %v", len(v), v[0])
	}
}

// With as many disks as pieces there is no free disk to move a piece to.
func TestRebalanceRestoresTheOrderOfZones(t *testing.T) {
	m := uniform(3, 1, 1, 2).build(ashlar.Code{K: 4, M: 2}, 3, equal)
	form(t, m)
	for g := range m.Groups {
		row := m.Groups[g].Disks
		slices.SortFunc(row, func(a, b topology.DiskNum) int { return strings.Compare(m.Zone(a), m.Zone(b)) })
	}
	assertFound(t, m, "order")
	changes, err := Rebalance(Disks(m), tableOf(m))
	if err != nil {
		t.Fatal(err)
	}
	apply(t, m, changes)
	if broken := Check(m); len(broken) > 0 {
		t.Errorf("after the plan: %v", broken)
	}
}

func TestMendSpreadsOverASecondHostOfAZone(t *testing.T) {
	m := uniform(2, 1, 1, 4).build(ashlar.Code{K: 4, M: 2}, 3, equal)
	form(t, m)
	add(m, m.Hosts[1].Zone, "new", 4, equal(0))
	changes, err := MendExcept(Disks(m), tableOf(m), nil)
	if err != nil {
		t.Fatal(err)
	}
	apply(t, m, changes)
	for g, group := range m.Groups {
		if !slices.ContainsFunc(group.Disks, func(n topology.DiskNum) bool { return m.Disks[n].Host == m.Hosts[2].ID }) {
			t.Errorf("group %d keeps three pieces on one host: %v", g, group.Disks)
		}
	}
}
