package plan

import (
	"math/rand/v2"
	"testing"
)

func TestAPlanGivesNothingToFaultyDisks(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := cluster(t, 32, wide, [][]int{{2}, {1, 1}, {1, 1, 1}, {2, 1, 3}}[seed%4]...)
		for range 1 + rng.IntN(2) {
			addHost(m, string(rune('a'+rng.IntN(4))))
		}
		m.Disks[plan(t, m).Changes[0].To].LastResort = true
		for range rng.IntN(3) {
			m.Disks[rng.IntN(len(m.Disks))].LastResort = true
		}
		changes := plan(t, m).Changes
		if len(changes) == 0 {
			t.Errorf("seed %d: the healthy new disks get nothing", seed)
		}
		for _, c := range changes {
			if m.Disks[c.To].LastResort {
				t.Fatalf("seed %d: %+v goes to a faulty disk", seed, c)
			}
		}
	}
}
