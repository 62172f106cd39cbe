package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestPartitionsMoveOnlyAmongThisRelease(t *testing.T) {
	r := newShardRig(t, 3)
	want := func(olderService, allowed bool, when string) {
		t.Helper()
		r.run(5 * time.Second)
		r.s.AllowPartitionMoves(olderService)
		if r.s.Map().PartitionsMove != allowed {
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
	if err := r.s.BeginPartitionMoves(); !ashlar.Is(err, ashlar.Denied) || r.s.Map().PartitionsMoved {
		t.Fatalf("moves begin while a host is not known: %v", err)
	}
	want(false, true, "when it is back")
	if r.s.Map().Format() != topology.FormatFirst {
		t.Fatal("the way back has ended before any split")
	}
	if err := r.s.BeginPartitionMoves(); err != nil || r.s.Map().Format() != topology.FormatClasses {
		t.Fatalf("format %d after moves have begun: %v", r.s.Map().Format(), err)
	}
}
