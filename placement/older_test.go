package placement_test

import (
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

// TestOlderMemberGetsFullMaps: members of this version write what changed; when one of the first
// release is back, which may lead next, the store has a full map within a moment.
func TestOlderMemberGetsFullMaps(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	hosts := sixHosts(q)
	wait(t, hosts[0].c, "the cluster is formed", (*topology.Map).Formed)
	extra := 10
	changes := func() bool {
		t.Helper()
		h := newHost(1, extra, 1)
		extra++
		h.live(q)
		wait(t, hosts[0].c, "a new host is there", func(m *topology.Map) bool { return len(m.Hosts) == 6+extra-10 })
		has, err := q.members[q.leader()].HasChange(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return has
	}
	eventually(t, "only what changes is written", changes)

	other := (q.leader() + 1) % 3
	q.kill(other)
	q.configs[other].KnowNoChanges()
	q.start(other)
	await(t, q.members[other].Ready(), "the older member is back")
	eventually(t, "the map is whole", func() bool {
		has, err := q.members[q.leader()].HasChange(t.Context())
		return err == nil && !has
	})
	for range 3 {
		if changes() {
			t.Error("a change was written although an older member is there")
		}
	}
	q.kill(other)
	q.configs[other].WriteChanges()
	q.start(other)
	eventually(t, "only what changes is written again", changes)
}
