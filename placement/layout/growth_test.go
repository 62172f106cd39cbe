package layout

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

// smallCluster is a random cluster with so few placement groups that some disks hold none, and
// levelling cannot hide a violation that the other steps miss.
type smallCluster struct {
	*topology.Map
	random *rand.Rand
	zones  int
}

func newSmallCluster(seed uint64, spareHosts int) smallCluster {
	r := rand.New(rand.NewPCG(seed, 0))
	codes := []ashlar.Code{{K: 2, M: 1}, {K: 3, M: 2}, {K: 4, M: 2}, {K: 6, M: 3}, {K: 8, M: 4}}
	code := codes[r.IntN(len(codes))]
	c := smallCluster{Map: shape{}.build(code, uint8(r.IntN(3)), equal), random: r, zones: 1 + r.IntN(4)}
	for len(c.Disks) < code.Pieces() {
		c.addHost()
	}
	for range spareHosts {
		c.addHost()
	}
	return c
}

func (c smallCluster) addHost() {
	r := c.random
	add(c.Map, fmt.Sprint("z", r.IntN(c.zones)), fmt.Sprint("r", r.IntN(3)), 1+r.IntN(4), uint64(2+r.IntN(4))<<30)
}

func TestNewSmallTablePassesCheck(t *testing.T) {
	for seed := range uint64(500) {
		c := newSmallCluster(seed, 6)
		form(t, c.Map)
		if broken := Check(c.Map); len(broken) > 0 {
			t.Errorf("seed %d: %v", seed, broken)
		}
	}
}

// The remedy for a violation is a plan, so one plan must leave none while all disks accept data.
func TestOnePlanLeavesNoViolation(t *testing.T) {
	plans := map[string]func([]Disk, [][]topology.DiskNum, Pinned) ([]Change, error){"rebalance": RebalanceExcept, "mend": MendExcept}
	for name, plan := range plans {
		for seed := range integrationtest.Scaled[uint64](t, 200, 30) {
			c := newSmallCluster(seed, 0)
			form(t, c.Map)
			for step := range 5 {
				for range 1 + c.random.IntN(2) {
					c.addHost()
				}
				if c.random.IntN(3) == 0 {
					c.Disks[c.random.IntN(len(c.Disks))].State = topology.DiskOut
				}
				changes, err := plan(Disks(c.Map), tableOf(c.Map), nil)
				if err != nil {
					t.Fatal(err)
				}
				apply(t, c.Map, changes)
				if broken := Check(c.Map); len(broken) > 0 {
					t.Errorf("%s, seed %d, step %d: %v", name, seed, step, broken)
					break
				}
			}
		}
	}
}

// Five pieces on four hosts may lie two to a host, and four pieces only one to a host. So a group
// with three and two pieces on two hosts looks worse while one of them has no disk.
func TestPlanRepairsAGroupThatLooksWorseHalfway(t *testing.T) {
	m := shape{{{3}, {3}}}.build(ashlar.Code{K: 3, M: 2}, 0, equal)
	form(t, m)
	add(m, "z0", "r2", 3, equal(0))
	add(m, "z0", "r3", 3, equal(0))
	changes, err := MendExcept(Disks(m), tableOf(m), nil)
	if err != nil || len(changes) != 1 {
		t.Errorf("changes %v, error %v; want one piece to leave the host that has three", changes, err)
	}
}
