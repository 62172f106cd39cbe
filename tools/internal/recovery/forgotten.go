package recovery

// What an outdated placement quorum may have forgotten beside its layout: shards, replicas, and the restore of a backup.

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// addForgottenShards adds to the newer map the shards of which only a host has a trace. They are then
// recovered like any other, from that host's replica if it has rows.
func (r *Run) addForgottenShards(ctx context.Context, f *Findings, plan []string) ([]string, error) {
	if r.caughtUp {
		return plan, nil
	}
	hosts, err := r.Place.Hosts(ctx)
	if err != nil || len(hosts) == 0 {
		return plan, err
	}
	h := slices.MaxFunc(hosts, func(a, b health.Host) int { return cmp.Compare(a.ForgottenShard, b.ForgottenShard) })
	m := cmp.Or(f.newerMap, f.Map).Clone()
	if int(h.ForgottenShard) < len(m.Shards) {
		return plan, nil
	}
	addShardsUpTo(m, h.ForgottenShard)
	f.newerMap = m
	f.Losses = append(f.Losses, fmt.Sprintf("%s has a replica of shard %d, but these disks have no readable journal or cluster map with that shard. "+
		"Other changes since then may be missing too: bring back any disks that are offline", h.Name, h.ForgottenShard))
	return append(plan, fmt.Sprintf("Add the shards up to %d to the cluster map, and recover them from what the hosts have.", h.ForgottenShard)), nil
}

// examineForgotten is for an outdated quorum whose shards all serve, and whose map is as new as that on the
// disks. If it lacks only replicas, it is given its own map, with those that the hosts have as leaving.
func (r *Run) examineForgotten(ctx context.Context, f *Findings, plan []string) (*Findings, []string, error) {
	shards, err := r.Place.Shards(ctx)
	if err != nil || !slices.ContainsFunc(shards, func(sh health.Shard) bool { return sh.ForgotOnlyReplicas }) {
		return f, plan, err
	}
	f.newerMap = f.Map.Clone()
	for _, sh := range shards[:min(len(shards), len(f.Map.Shards))] {
		unlisted, err := f.retiredReplicas(ctx, r.ask, sh.Shard)
		if err != nil {
			return nil, nil, err
		}
		for _, v := range unlisted {
			if v.ID >= f.Map.NextReplica {
				list := &f.newerMap.Shards[sh.Shard].Leaving
				*list = append(*list, v.Replica)
			}
		}
	}
	return f, append(plan, "Give the placement quorum the metadata replicas that no cluster map names."), nil
}

// awaitOtherStores waits for the daemons to restart if the quorum had forgotten the restore of a backup.
// Until then they run with the metadata stores from before that restore.
func (r *Run) awaitOtherStores(ctx context.Context, old *topology.Map) error {
	if r.Place.Map().Restore.Run == old.Restore.Run {
		return nil
	}
	r.say("Waiting for the daemons to start again with the metadata of the restored backup.")
	ctx, cancel := context.WithTimeout(ctx, restartMax)
	defer cancel()
	_, err := r.Place.Wait(ctx, func(m *topology.Map) bool {
		return !slices.ContainsFunc(old.Hosts, func(was topology.Host) bool {
			now := m.Host(was.ID)
			return was.State == topology.HostUp && now != nil && (now.Boot == was.Boot || now.State != topology.HostUp)
		})
	})
	if err != nil {
		return fmt.Errorf("the daemons have not started again: %w\nStart them, and run the command again to continue", err)
	}
	return nil
}
