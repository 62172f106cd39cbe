package plan

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// The zone's last disk would pass the limit by a fraction of a percent. The leader uses other zones instead.
func TestDrainJustBeyondTheLimitSurvivesLess(t *testing.T) {
	m := cluster(t, 512, ashlar.Code{K: 2, M: 1}, 1, 1, 1)
	for permille, less := range map[uint64]bool{895: false, 905: true} {
		if d := Empty(m, filled(m, diskBytes*permille/1000/512), disksOf(m, 0)[1:]); d.Refused != "" || d.Less != less {
			t.Errorf("%d ‰: %+v", permille, d)
		}
	}
}

const diskBytes = 1 << 40

// cluster has so many hosts in each zone, with four disks each.
func cluster(t testing.TB, groups int, large ashlar.Code, hosts ...int) *topology.Map {
	t.Helper()
	m := &topology.Map{Epoch: 1, Settings: topology.Settings{
		Large: large, Small: ashlar.Code{K: 1, M: 2}, StripeBytes: 8 << 20, GroupBits: uint8(bits.Len(uint(groups)) - 1),
	}}
	for z, n := range hosts {
		for range n {
			addHost(m, string(rune('a'+z)))
		}
	}
	table, err := layout.Build(layout.Disks(m), groups, max(large.Pieces(), 3), 3)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range table {
		m.Groups = append(m.Groups, topology.Group{Disks: row, Moved: 1})
	}
	m.Shards = []topology.Shard{{Replicas: []topology.Replica{{ID: 1, Host: 1}, {ID: 2, Host: m.Hosts[len(m.Hosts)-1].ID}, {ID: 3, Host: m.Hosts[len(m.Hosts)/2].ID}}}}
	return m
}

func addHost(m *topology.Map, zone string) {
	id := ashlar.HostID(len(m.Hosts) + 1)
	m.Hosts = append(m.Hosts, topology.Host{ID: id, Name: fmt.Sprint(zone, id), Zone: zone, Rack: zone + "1"})
	for d := range 4 {
		n := len(m.Disks)
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(n >> 8), byte(n), 7}, Host: id, Name: fmt.Sprintf("%s%d/d%02d", zone, id, d+1), Bytes: diskBytes})
	}
}

// filled says that each position has so many bytes.
func filled(m *topology.Map, perPosition uint64) health.Facts {
	f := health.Facts{Heard: true, Disks: map[topology.DiskNum]health.DiskFacts{}}
	for n, positions := range Positions(m) {
		f.Disks[topology.DiskNum(n)] = health.DiskFacts{UsedBytes: uint64(positions) * perPosition}
	}
	return f
}

var wide = ashlar.Code{K: 4, M: 2}

func plan(t testing.TB, m *topology.Map) Plan {
	t.Helper()
	p, err := Make(m, filled(m, 1<<30))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A disk is replaced while it is being filled. Its positions stay in its zone, so a plan must not add others there.
func TestPlanKeepsTheRulesWhileADrainedDiskIsBeingFilled(t *testing.T) {
	m := cluster(t, 64, wide, 1, 1, 1)
	const old = 0
	for g := range m.Groups {
		row := m.Groups[g].Disks
		if i := slices.Index(row, old); i >= 0 {
			from := slices.IndexFunc(disksOf(m, 0), func(n topology.DiskNum) bool { return !slices.Contains(row, n) })
			m.Groups[g].Fills = []topology.Fill{{Position: uint8(i), From: disksOf(m, 0)[from], Since: 1}}
		}
	}
	successor := m.Disks[old]
	successor.ID[3]++
	m.Disks[old].Drain, m.Disks = true, append(m.Disks, successor)
	p := plan(t, m)
	after := with(m, p.Changes)
	after.Disks[old].Drain = false
	if broken := layout.Check(after); len(broken) > 0 || len(p.Changes) == 0 {
		t.Errorf("%d changes leave the violations %v", len(p.Changes), broken)
	}
}

// TestHostForTheSmallestZone is the plan that is worth its bytes.
func TestHostForTheSmallestZone(t *testing.T) {
	m := cluster(t, 512, wide, 4, 3, 4)
	addHost(m, "b")
	p := plan(t, m)
	if p.ID == "" || p.Nothing || p.BetweenZones != 0 || len(p.Limits) != 0 {
		t.Errorf("%+v", p)
	}
	if grows := float64(p.UsableBytes.After) / float64(p.UsableBytes.Now); grows < 1.25 || grows > 1.4 {
		t.Errorf("usable bytes grow by %.2f, the zone by 4/3", grows)
	}
	if p.Bytes != uint64(p.Seats)<<30 || p.Least == 0 || p.Bytes < p.Least || p.Bytes > p.Least*11/10 {
		t.Errorf("%d bytes move in %d seats, the least is %d", p.Bytes, p.Seats, p.Least)
	}
	if b := p.Zones[1]; b.Now != (Share{3, 12, 12 * diskBytes}) || b.After != (Share{4, 16, 16 * diskBytes}) {
		t.Errorf("zone b: %+v", b)
	}
	for range 20 {
		if again := plan(t, m); again.ID != p.ID {
			t.Fatalf("the same cluster gives %s and %s", p.ID, again.ID)
		}
	}
	if after := plan(t, with(m, p.Changes)); after.ID != "" {
		t.Errorf("once it is done %d more seats would move", after.Seats)
	}
}

// TestHostForALargeZone adds nothing: the smallest zone has a piece of every stripe, too.
func TestHostForALargeZone(t *testing.T) {
	m := cluster(t, 512, wide, 4, 3, 4)
	addHost(m, "a")
	if p := plan(t, m); !p.Nothing || !slices.Equal(p.Limits, []string{"b"}) {
		t.Errorf("%+v", p)
	}
}

// TestAppliedIsKnown follows a plan into the map.
func TestAppliedIsKnown(t *testing.T) {
	m := cluster(t, 64, wide, 2, 2, 2)
	addHost(m, "a")
	p := plan(t, m)
	if e := Applied(m, p.ID); e != 0 {
		t.Errorf("applied in epoch %d before anybody did", e)
	}
	after := with(m, p.Changes)
	for _, c := range p.Changes {
		g := &after.Groups[c.Group]
		g.Fills = append(g.Fills, topology.Fill{Position: uint8(c.Position), From: c.From, Since: 9})
	}
	if e := Applied(after, p.ID); e != 9 {
		t.Errorf("applied in epoch %d, it was 9", e)
	}
	if again := plan(t, after); again.Filling != p.Seats {
		t.Errorf("%d seats are being filled, want %d", again.Filling, p.Seats)
	}
}

func disksOf(m *topology.Map, host int) (all []topology.DiskNum) {
	for n, d := range m.Disks {
		if d.Host == m.Hosts[host].ID {
			all = append(all, topology.DiskNum(n))
		}
	}
	return all
}

func TestDrain(t *testing.T) {
	for _, c := range []struct {
		name        string
		hosts       []int
		perPosition uint64
		rejection   string
		less        bool
	}{
		{"a host of four", []int{4, 4, 4}, 1 << 30, "", false},
		{"the only one of its zone", []int{1, 1, 1}, 1 << 30, "", true},
		{"too few disks are left", []int{2}, 1 << 30, "a group has 6 pieces on as many disks", false},
		{"the others would be too full", []int{4, 4, 4}, 13 << 30, "a disk accepts no more", false},
		{"the others are too full", []int{4, 4, 4}, 18 << 30, "has free space", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := cluster(t, 512, wide, c.hosts...)
			disks := disksOf(m, 0)
			d := Empty(m, filled(m, c.perPosition), disks)
			if d.Less != c.less || (d.Refused == "") != (c.rejection == "") || !strings.Contains(d.Refused, c.rejection) {
				t.Fatalf("%+v", d)
			}
			has := 0
			for _, n := range disks {
				has += Positions(m)[n]
			}
			if d.Refused == "" && (d.Seats != has || d.Bytes != uint64(has)*c.perPosition || d.Seconds == 0) {
				t.Errorf("%d seats with %d bytes move in %.0f s, the host has %d", d.Seats, d.Bytes, d.Seconds, has)
			}
		})
	}
}

// TestSafeToPull: nothing may be on the disk alone, and somebody must have looked.
func TestSafeToPull(t *testing.T) {
	for _, c := range []struct {
		name string
		edit func(*topology.Map, *health.DiskFacts)
		safe bool
	}{
		{"empty", func(*topology.Map, *health.DiskFacts) {}, true},
		{"nobody has looked", func(_ *topology.Map, f *health.DiskFacts) { f.Displaced.Known = false }, false},
		{"pieces lie on it", func(_ *topology.Map, f *health.DiskFacts) { f.Displaced.Bytes = 1 }, false},
		{"it has a seat", func(m *topology.Map, _ *health.DiskFacts) { m.Groups[0].Disks[1] = 0 }, false},
		{"others are filled from it", func(m *topology.Map, _ *health.DiskFacts) { m.Groups[0].Fills = []topology.Fill{{}} }, false},
		{"its host is down", func(m *topology.Map, _ *health.DiskFacts) { m.Hosts[0].State = topology.HostDown }, false},
		{"its host is given up", func(m *topology.Map, f *health.DiskFacts) {
			m.Hosts[0].State, f.Displaced.Known = topology.HostOut, false
		}, true},
	} {
		m := cluster(t, 2, wide, 2, 2, 2)
		for g := range m.Groups {
			m.Groups[g].Disks = []topology.DiskNum{4, 5, 8, 9, 12, 13}
		}
		m.Disks[0].Drain = true
		f := health.DiskFacts{Displaced: health.Displaced{Known: true}}
		c.edit(m, &f)
		r := Moving(m, health.Facts{Disks: map[topology.DiskNum]health.DiskFacts{0: f}})
		if len(r.Drained) != 1 || r.Drained[0].Safe != c.safe {
			t.Errorf("%s: %+v", c.name, r.Drained)
		}
	}
}

func TestNoDiskIsSafeToPullBeforeARecovery(t *testing.T) {
	m := cluster(t, 2, wide, 2, 2, 2)
	for g := range m.Groups {
		m.Groups[g].Disks = []topology.DiskNum{4, 5, 8, 9, 12, 13}
	}
	m.Disks[0].Drain = true
	for name, f := range map[string]health.Facts{
		"an older quorum": {Outdated: true},
		"an older shard":  {Held: map[ashlar.ShardID]health.Journal{0: {State: health.JournalNewer}}},
	} {
		f.Disks = map[topology.DiskNum]health.DiskFacts{0: {Displaced: health.Displaced{Known: true}}}
		if Moving(m, f).Drained[0].Safe {
			t.Errorf("the disk is safe to pull despite %s", name)
		}
	}
}

// TestSecondDrain is planned before the first has got its new disks, and while those are filled.
func TestSecondDrain(t *testing.T) {
	m := cluster(t, 64, wide, 1, 1, 1)
	f := filled(m, 1<<30)
	m.Disks[0].Drain = true
	for _, m := range []*topology.Map{m, settled(m, f, set(m, nil), state.Places)} {
		d := Empty(m, f, []topology.DiskNum{4})
		if d.Refused != "" || d.Less || d.BetweenZones != 0 || d.Seats != Positions(m)[4] {
			t.Errorf("%+v", d)
		}
	}
}

func TestReplacementStaysInItsZone(t *testing.T) {
	m := cluster(t, 64, wide, 2)
	f := filled(m, 1<<20)
	m.Disks[0].Host = 99 // a replaced disk belongs to no host
	if c := cost(m, f, []layout.Change{{From: 0, To: 1}}); c.Bytes != 1<<20 || c.BetweenZones != 0 || c.LeastBetweenZones != 0 {
		t.Errorf("%+v", c)
	}
}
