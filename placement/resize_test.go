package placement_test

import (
	"context"
	"maps"
	"testing"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/placement"
	"ashlar/placement/client"
)

// firstAlone makes each member know only those before it, as after ashlar setup.
func (q *quorum) firstAlone() {
	peers, rpc := map[string]string{}, map[string]string{}
	for i := range q.configs {
		c := &q.configs[i]
		peers[c.Name], rpc[c.Name] = c.Peers[c.Name], c.RPC[c.Name]
		c.Peers, c.RPC, c.JoinOnly = maps.Clone(peers), maps.Clone(rpc), i > 0
	}
}

func TestQuorumGrowsAndShrinks(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	q, ctx := prepareQuorum(t, 3, newCluster()), t.Context()
	q.firstAlone()
	q.start(0)
	await(t, q.members[0].Ready(), "p1 is ready")
	c := q.client(q.addrs()[0])
	q.wantRejected(1, "ashlar member add")
	for i, cfg := range q.configs[1:] {
		for range 2 {
			if err := c.AddMember(ctx, cfg.Name, cfg.Peers[cfg.Name], cfg.RPC[cfg.Name]); err != nil {
				t.Fatal(err)
			}
		}
		if all, err := c.Members(ctx); err != nil || len(all) != i+2 || all[i+1].State != client.MemberNotJoined {
			t.Fatalf("members %v, %v", all, err)
		}
	}
	for _, bad := range []struct {
		name, peer, rpc string
		kind            ashlar.Kind
	}{
		{"p2", "http://127.0.0.1:1", "127.0.0.1:2", ashlar.Exists},
		{"p4", "http://127.0.0.1:1", q.addrs()[1], ashlar.Exists},
		{"p4", "127.0.0.1:1", "127.0.0.1:2", ashlar.Invalid},
		{"p,4", "http://127.0.0.1:1", "127.0.0.1:2", ashlar.Invalid},
	} {
		if err := c.AddMember(ctx, bad.name, bad.peer, bad.rpc); !ashlar.Is(err, bad.kind) {
			t.Errorf("adding %v: %v", bad, err)
		}
	}
	q.start(2)
	q.start(1)
	allVote(t, c, 3)

	// The client was given p1 only, and p2 has no p3 in its file.
	q.kill(0)
	eventually(t, "the others respond without p1", func() bool {
		st, err := c.Status(ctx)
		return err == nil && st.Placement.Voting == 2 && st.Placement.Members == 3
	})
	if err := c.RemoveMember(ctx, "p3"); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("removing one of the two that run: %v", err)
	}
	q.lose(0)
	q.configs[0].JoinOnly = true
	q.wantRejected(0, "join-only")
	for _, name := range []string{"p1", "p3"} {
		eventually(t, name+" is removed", func() bool { return c.RemoveMember(ctx, name) == nil })
	}
	await(t, q.members[2].Done(), "p3 exits")
	allVote(t, q.client(q.addrs()[1]), 1)
}

func TestUnformedClusterFollowsItsConfiguration(t *testing.T) {
	t.Parallel()
	settings := placement.NewCluster{Groups: 64, ExpectHosts: 1, ExpectDisks: 4}
	q := startQuorum(t, 1, settings)
	newHost(1, 1, 4).live(q)
	c := q.client()
	eventually(t, "the host registers", func() bool { return c.Map() != nil && len(c.Map().Disks) == 4 })
	for _, edited := range []ashlar.Code{{K: 2, M: 2}, {K: 3, M: 1}} { // the second edit comes too late
		q.members[0].Stop()
		q.configs[0].New.Large = edited
		q.start(0)
		q.leader()
		eventually(t, "the cluster is formed", func() bool { st, err := c.Status(context.Background()); return err == nil && st.Formed })
		if got := status(t, c).Code; got != "2+2" {
			t.Fatalf("the erasure code is %s after an edit to %v", got, edited)
		}
	}
}
