package placement_test

import (
	"testing"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestAHostWhoseRepairQueueOverflowedGetsADataCheck(t *testing.T) {
	t.Parallel()
	q := startQuorum(t, 1, newCluster())
	hosts := sixHosts(q)
	formed := wait(t, q.client(), "the cluster forms", (*topology.Map).Formed)
	leader, overflowed := hosts[0], hosts[1]
	leader.mu.Lock()
	leader.rep.Check = &health.Check{Leads: true, Epoch: formed.Epoch}
	leader.mu.Unlock()
	overflowed.mu.Lock()
	overflowed.rep.RepairCheckEpoch = formed.Epoch + 1
	overflowed.mu.Unlock()
	eventually(t, "the leader of shard 0 is asked for a check", func() bool {
		wanted := leader.c.CheckWanted()
		return wanted != nil && wanted.Epoch > formed.Epoch
	})
}
