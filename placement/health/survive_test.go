package health

import (
	"maps"
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestTheStandingOfAPlacementGroup(t *testing.T) {
	for _, c := range []struct {
		parity uint8
		lost   int
		health Verdict
		worst  Worst
	}{
		{0, 0, Healthy, Worst{}},
		{1, 0, Healthy, Worst{}},
		{1, 1, AtRisk, Worst{Missing: 1, Edge: 1}},
		{1, 2, Unavailable, Worst{Missing: 1, Unreadable: 1}},
		{2, 1, Degraded, Worst{Missing: 1}},
		{3, 2, AtRisk, Worst{Missing: 1}},
		{4, 2, Degraded, Worst{Missing: 1}},
	} {
		code := ashlar.Code{K: 2, M: c.parity}
		m := cluster(t, 3, 2, 4, code)
		m.Settings.Small, m.Settings.GroupBits, m.Groups = code, 0, m.Groups[:1]
		for _, n := range m.Groups[0].Disks[:c.lost] {
			m.Disks[n].State = topology.DiskFailed
		}
		st := Judge(m, facts("p2"))
		if st.Verdict != c.health || st.Worst != c.worst || !maps.Equal(st.GroupsByLosses, map[int]int{int(c.parity) - c.lost: 1}) {
			t.Errorf("%v without %d disks: %s, %+v, %v", code, c.lost, st.Verdict, st.Worst, st.GroupsByLosses)
		}
	}
}

func TestNothingSurvivesWithoutTheMetadata(t *testing.T) {
	none := Survival{-1, -1, -1}
	for name, edit := range map[string]func(*topology.Map, *Facts){
		"a shard without a leader": func(_ *topology.Map, f *Facts) { f.Leaderless = []ashlar.ShardID{0} },
		"no cluster":               func(m *topology.Map, _ *Facts) { m.Groups, m.Shards = nil, nil },
	} {
		m, f := healthy(t)
		edit(m, &f)
		st := Judge(m, f)
		if st.Reads != none || st.Writes != none || slices.ContainsFunc(st.Classes, func(c ClassStatus) bool { return c.Reads != none }) {
			t.Errorf("%s: reads %v, writes %v, classes %+v", name, st.Reads, st.Writes, st.Classes)
		}
	}
}

// Piece 1 has left the host with two positions, and piece 2 has taken its place. The return of piece 1 makes three.
func TestAHandedOffPieceCountsAtItsPositionToo(t *testing.T) {
	m := &topology.Map{Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3, 4}}}}
	for host := range ashlar.HostID(4) {
		m.Hosts = append(m.Hosts, topology.Host{ID: host + 1})
	}
	for _, host := range []ashlar.HostID{1, 2, 3, 4, 2, 3, 2} {
		m.Disks = append(m.Disks, topology.Disk{Host: host})
	}
	for want, handedOff := range []map[int]topology.DiskNum{{1: 5, 2: 6}, {1: 5}} {
		missing := make([]bool, 5)
		for i := range handedOff {
			missing[i] = true
		}
		if got := Stripe(m, ashlar.StripeID{}, ashlar.Code{K: 3, M: 2}, missing, handedOff); got.Hosts != want || got.Disks != 2 {
			t.Errorf("with the handoff disks %v it survives %+v, want %d hosts", handedOff, got, want)
		}
	}
}
