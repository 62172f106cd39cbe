package health

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// vacate gives the positions of disks to others, as the quorum does. Those are still being filled if
// fill is true.
func vacate(t *testing.T, m *topology.Map, fill bool, from ...topology.DiskNum) {
	var rows [][]topology.DiskNum
	for _, g := range m.Groups {
		rows = append(rows, g.Disks)
	}
	disks := slices.DeleteFunc(layout.Disks(m), func(d layout.Disk) bool { return slices.Contains(from, d.Num) })
	changes, err := layout.Vacate(disks, rows)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		g := &m.Groups[c.Group]
		g.Disks = slices.Clone(g.Disks)
		g.Disks[c.Position] = c.To
		if fill {
			g.Fills = append(g.Fills, topology.Fill{Position: uint8(c.Position), From: c.From, Lost: gone(m, c.From)})
		}
	}
}

// moveCases are the states of TestRender in which pieces get to other disks, or did.
func moveCases() map[string]func(*testing.T) (*topology.Map, Facts) {
	begin := func(t *testing.T) (*topology.Map, Facts) {
		m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
		for i := range f.Disks {
			f.Disks[i] = DiskFacts{UsedBytes: 1 << 30, Displaced: Displaced{Known: true}}
		}
		return m, f
	}
	die := func(m *topology.Map, f *Facts) {
		m.Disks[1].State = topology.DiskOut
		f.Disks[1] = DiskFacts{UsedBytes: 1 << 30, Reason: "write EIO, three times", Smart: DiskSmart{Known: true, Serial: "ZL2A9XYZ"}}
	}
	drain := func(m *topology.Map, f *Facts, left Displaced) {
		m.Disks[4].Drain = true
		f.Disks[4] = DiskFacts{UsedBytes: 1 << 30, Displaced: left}
	}
	host := func(t *testing.T, fill bool) (*topology.Map, Facts) {
		m, f := begin(t)
		m.Hosts[3].State, m.Hosts[3].Since = topology.HostOut, noon
		vacate(t, m, fill, 12, 13, 14, 15)
		rows, err := layout.Replicas(slices.Delete(slices.Clone(m.Hosts), 3, 4), 8, 3)
		if err != nil {
			t.Fatal(err)
		}
		for i, row := range rows {
			for k, h := range row {
				m.Shards[i].Replicas[k].Host = h
			}
		}
		return m, f
	}
	return map[string]func(*testing.T) (*topology.Map, Facts){
		"moves-rebuild-begins": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			vacate(t, m, true, 1)
			return m, f
		},
		"moves-rebuild": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			vacate(t, m, true, 1)
			for g := range m.Groups[:30] {
				m.Groups[g].Fills = nil
			}
			f.Moves = MoveFacts{Bytes: 400 << 20, Filled: 7, Rate: 12 << 20}
			f.RepairPieces = 40
			return m, f
		},
		"moves-rebuild-stalled": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			vacate(t, m, true, 1)
			f.Moves = MoveFacts{Bytes: 400 << 20, Rate: 1 << 20, Idle: 3 * time.Minute, Stalled: []Stalled{{"b4", "b4/d02 has a damaged record"}}}
			return m, f
		},
		"moves-rebuilt": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			vacate(t, m, false, 1)
			return m, f
		},
		"moves-rebuilt-at-risk": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			vacate(t, m, false, 1)
			f.RepairPieces, f.RepairSurvives = 2, &Survival{}
			return m, f
		},
		"moves-pulled": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			f.Disks[1] = DiskFacts{Absent: true, Reason: "its host does not see it any more"}
			vacate(t, m, false, 1)
			return m, f
		},
		"moves-no-disk": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			f.Moves.NoDisk = "no other disk may take them"
			return m, f
		},
		"moves-host-rebuild": func(t *testing.T) (*topology.Map, Facts) { return host(t, true) },
		"moves-host-rebuilt": func(t *testing.T) (*topology.Map, Facts) { return host(t, false) },
		"moves-host-switched-off": func(t *testing.T) (*topology.Map, Facts) { // after it was drained
			m, f := host(t, false)
			m.Hosts[3].State = topology.HostDown
			return m, f
		},
		"moves-drain": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			drain(m, &f, Displaced{Bytes: 1 << 29})
			vacate(t, m, true, 4)
			f.Moves = MoveFacts{Bytes: 200 << 20, Rate: 20 << 20}
			return m, f
		},
		"moves-drain-paused": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			drain(m, &f, Displaced{})
			vacate(t, m, true, 4)
			m.Settings.MovesPaused = true
			return m, f
		},
		"moves-drain-full": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			drain(m, &f, Displaced{Bytes: 1 << 29})
			vacate(t, m, true, 4)
			roomy(m, &f, func(n int) uint32 { return uint32(one(n < 5) * 9) })
			f.Moves.Idle = time.Hour
			return m, f
		},
		"moves-drain-leftover": func(t *testing.T) (*topology.Map, Facts) { // stored while another disk had its position
			m, f := begin(t)
			drain(m, &f, Displaced{Known: true, Bytes: 3 << 20})
			vacate(t, m, false, 4)
			return m, f
		},
		"moves-drained": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			drain(m, &f, Displaced{Known: true})
			vacate(t, m, false, 4)
			return m, f
		},
		"moves-both": func(t *testing.T) (*topology.Map, Facts) {
			m, f := begin(t)
			die(m, &f)
			vacate(t, m, true, 1)
			for _, n := range []topology.DiskNum{4, 8, 12, 20} {
				m.Disks[n].Drain = true
				vacate(t, m, true, 1, n)
			}
			return m, f
		},
	}
}

func TestDeadTargetOfAMoveIsNotCalledRebuilt(t *testing.T) {
	m, f := cluster(t, 3, 2, 4, ashlar.Code{K: 4, M: 2}), facts("p2")
	m.Disks[1].State = topology.DiskOut
	vacate(t, m, false, 1)
	for _, gap := range []bool{true, false} {
		want := DiskReplace
		if gap {
			want = DiskFailed
		}
		m.Groups[0].Fills = []topology.Fill{{From: 2, Gap: gap}}
		var got []string
		for _, c := range Judge(m, f).Codes {
			if c.Subject == m.Disks[1].Name {
				got = append(got, c.Code)
			}
		}
		if !slices.Equal(got, []string{want}) {
			t.Errorf("pieces are missing: %t; the disk has %v, want %s", gap, got, want)
		}
	}
}
