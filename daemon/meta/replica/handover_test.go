package replica

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestAStopWaitsOnlyForALeaderThatCanLast(t *testing.T) {
	for _, tc := range []struct {
		voters      int
		unreachable []ashlar.HostID
		waits       bool
	}{
		{2, nil, true},
		{2, []ashlar.HostID{2}, false},
		{3, nil, true},
		{3, []ashlar.HostID{3}, false},
		{3, []ashlar.HostID{4}, true},
		{5, []ashlar.HostID{5}, true},
		{5, []ashlar.HostID{4, 5}, false},
	} {
		c := newStepped(t, tc.voters, tc.voters)
		c.config.Unreachable = func(host ashlar.HostID) bool { return slices.Contains(tc.unreachable, host) }
		if waits := c.begin().core.handOverAll() > 0; waits != tc.waits {
			t.Errorf("%d voters, %v unreachable: the leader waits: %t", tc.voters, tc.unreachable, waits)
		}
	}
}

func TestAStopHandsOverToAReplicaThatStays(t *testing.T) {
	for _, tc := range []struct{ leaving, behind, farBehind, silent, want ashlar.HostID }{
		{leaving: 2, want: 3},
		{leaving: 3, want: 2},
		{leaving: 2, behind: 3, want: 3},
		{leaving: 3, behind: 2, want: 2},
		{leaving: 2, farBehind: 3, want: 2},
		{leaving: 3, farBehind: 2, want: 3},
		{leaving: 2, silent: 3, want: 2},
		{leaving: 3, silent: 2, want: 3},
		{behind: 2, want: 3},
		{behind: 3, want: 2},
	} {
		c := newStepped(t, 4, 3)
		leader := c.begin()
		if tc.silent != 0 {
			c.on(tc.silent).cut = true
			leader.tick(2*electionTicks + heartbeatTicks) // Raft forgets who was active
		}
		if tc.behind != 0 {
			c.on(tc.behind).holdLog = true
		}
		if tc.farBehind != 0 {
			c.on(tc.farBehind).holdLog = true
			leader.put(slices.Repeat([]string{"k"}, inflightMax)...)
		}
		leader.put("k")
		if tc.leaving != 0 {
			c.edit(func(m *topology.Map, sh *topology.Shard) {
				sh.Replicas[tc.leaving-1], sh.Leaving, sh.Moved = replicaOf(4), []topology.Replica{replicaOf(tc.leaving)}, m.Epoch
			})
		}
		leader.core.handOverAll()
		if got := leader.r().core.node.BasicStatus().LeadTransferee; got != uint64(tc.want) {
			t.Errorf("%+v: leadership moves to %d", tc, got)
		}
	}
}

// respondingShards ends each delivery with its error.
type respondingShards struct {
	wire.Shards
	err error
}

func (s respondingShards) Deliver(context.Context, *wire.RaftBatch) error { return s.err }

func TestALinkKnowsWhoIsUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var peer respondingShards
		link := NewLink(func(ashlar.HostID) (wire.Shards, error) { return peer, nil }, nil)
		defer link.Close()
		down, busy := ashlar.E("link", "", ashlar.Unavailable, nil), ashlar.E("link", "", ashlar.Busy, nil)
		for i, err := range []error{nil, nil, down, down, nil, busy, busy, down, busy, nil} { // each after each
			peer.err = err
			link.Send(2, &wire.RaftBatch{From: 1, Messages: []wire.RaftMessage{{To: 2}}})
			synctest.Wait()
			if got := link.Unreachable(2); got != ashlar.Is(err, ashlar.Unavailable) || link.Unreachable(3) {
				t.Errorf("delivery %d ended with %v: unreachable is %t", i, err, got)
			}
		}
	})
}
