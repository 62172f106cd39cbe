package health

import (
	"maps"
	"math/bits"
	"math/rand/v2"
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

// Sets overlap where a piece is moving between two failure domains.
func TestMostAgreesWithTryingEveryChoice(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 500 {
		sets, left := make([]pieceSet, 1+random.IntN(5)), random.IntN(7)
		for i := range sets {
			sets[i] = pieceSet(random.Uint32() & random.Uint32() & 0xff)
		}
		want := len(sets)
		for choice := range uint(1) << len(sets) {
			var lost pieceSet
			for i, s := range sets {
				if choice&(1<<i) != 0 {
					lost |= s
				}
			}
			if lost.len() > left {
				want = min(want, bits.OnesCount(choice)-1)
			}
		}
		if got := most(sets, left); got != want {
			t.Fatalf("%08b with %d pieces to lose: %d, want %d", sets, left, got, want)
		}
	}
}
