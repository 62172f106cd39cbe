package state

import (
	"testing"
	"time"

	"ashlar/placement/topology"
)

func TestPartitionsMoveOnlyAmongThisRelease(t *testing.T) {
	r := newShardRig(t, 3)
	want := func(olderService, allowed bool, when string) {
		t.Helper()
		r.run(5 * time.Second)
		if r.s.AllowPartitionMoves(olderService); r.s.Map().PartitionsMove != allowed {
			t.Fatalf("%s: allowed is %v", when, !allowed)
		}
	}
	all := r.hosts
	for i := range all {
		want(false, false, "with an older host")
		all[i].Service.MapFormat = topology.FormatClasses
	}
	want(false, true, "after the upgrade")
	r.run(5 * time.Second)
	r.s, r.hosts = New(r.s.cfg, r.s.Current(), r.now), all[:2]
	want(false, true, "under a new leader that has not heard one host")
	want(true, false, "with an older gateway")
	want(false, false, "while a host is not known")
	r.hosts = all
	want(false, true, "when it is back")
}
