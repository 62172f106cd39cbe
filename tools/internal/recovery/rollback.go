package recovery

// A placement quorum that is older than the cluster map on the data disks.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// replicaIDGap is skipped before an added shard gets replicas: the ids that it had are not known.
const replicaIDGap = 1 << 32

// addShards adds to a map every shard that it lacks and whose journal is on the disks, unless the restore of a backup
// has or may have abandoned that journal. It returns warnings, and the journals for which that is not known.
func addShards(ctx context.Context, set *journalread.Set, m *topology.Map) (warnings []string, undecided []*journalread.Shard) {
	restored, _ := m.RestoredAt()
	for _, id := range set.Shards() {
		if int(id) < len(m.Shards) {
			continue
		}
		switch j, err := set.Shard(ctx, id); {
		case err != nil:
			warnings = append(warnings, fmt.Sprintf("shard %d is not in the cluster map, and is left out because its journal cannot be read: %v", id, err))
		case mayBeAbandoned(m, j):
			undecided = append(undecided, j)
		case j.Until.Before(restored):
			warnings = append(warnings, fmt.Sprintf("shard %d is left out: its journal ends before the restore, at %s", id, stamp(j.Until)))
		default:
			warnings = append(warnings, fmt.Sprintf("shard %d is newer than the cluster map, and is added to it", id))
			addShardsUpTo(m, id)
		}
	}
	return warnings, undecided
}

// addShardsUpTo gives the shards that it adds new replicas, on the hosts of shard 0. The map that had them
// is lost, so partitions may have moved to them.
func addShardsUpTo(m *topology.Map, last ashlar.ShardID) {
	m.PartitionsMoved = m.PartitionsMoved || m.PartitionsMove
	for m.NextReplica += replicaIDGap; len(m.Shards) <= int(last); {
		added := topology.Shard{Moved: 1}
		for _, r := range m.Shards[0].Replicas {
			added.Replicas = append(added.Replicas, topology.Replica{ID: m.NextReplica, Host: r.Host})
			m.NextReplica++
		}
		m.Shards = append(m.Shards, added)
	}
}

// findNewerMap notes the journal's newest readable map if the quorum lacks changes of it. It does so too if
// a shard was rolled back, because the quorum may have gone back with it.
func (f *Findings) findNewerMap(ctx context.Context, set *journalread.Set, shardRolledBack bool) error {
	saved := newestMap(ctx, set)
	if saved == nil {
		return cmp.Or(ctx.Err(), set.MissingKey())
	}
	// If shard 0 has served from old rows, it has written an old map since, and its forgotten history has the newer one.
	if first := f.shard(0); first != nil && first.fork != nil {
		if forgotten := newestMap(ctx, first.fork.forgotten(set, 0)); forgotten != nil && saved.LacksChangesOf(forgotten) {
			saved = forgotten
		}
	}
	warnings, undecided := addShards(ctx, set, saved)
	f.undecided = undecided
	if shardRolledBack || f.Map.LacksChangesOf(saved) {
		f.newerMap = saved
		f.Warnings = append(f.Warnings, warnings...)
	} else {
		f.leftOutWarnings = warnings
	}
	return cmp.Or(ctx.Err(), set.MissingKey())
}

// newestMap returns nil if none can be read, or ctx has ended.
func newestMap(ctx context.Context, set *journalread.Set) *topology.Map {
	maps, err := set.Maps(ctx)
	if at := slices.IndexFunc(maps, func(m journalread.Map) bool { return m.Err == nil && m.Map.Formed() }); err == nil && at >= 0 {
		return maps[at].Map
	}
	return nil
}

// quorumOutdated reports whether the quorum says that it is older than the hosts, the buckets or the disks.
func (r *Run) quorumOutdated(ctx context.Context) (bool, error) {
	st, err := r.Place.Status(ctx)
	outdated := func(c health.Code) bool { return c.Code == health.QuorumOutdated || c.Code == health.ShardsMissing }
	return slices.ContainsFunc(st.Codes, outdated), err
}

// errNoNewerMap ends the recovery of an outdated quorum that the disks cannot help.
const errNoNewerMap = Refusal("the placement quorum is outdated, but these disks have no readable cluster map that is newer.\nBring back the missing disks. " +
	"If they are lost, `ashlar shard accept-rollback 0` continues with the quorum's map. If hosts have replicas that it lacks, " +
	"recover everything from the data disks: see docs/tasks/recovery.md")

// addLostShardAdvice ends SHARDS_MISSING if the disks cannot bring the shard back. The added shard is empty, so its
// partitions reject requests until the second run.
const addLostShardAdvice = "to give up the objects on that shard, add it empty: run `ashlar shard add --total N`, " +
	"where N is one more than the shard's number in `ashlar status`. " +
	"Then run `ashlar recover` again at once"

// rejectWithoutNewerMap picks the advice that helps. LeftOut describes the undecided journals of the shards that the
// map lacks. Accepting the quorum's map ends QUORUM_OUTDATED, but brings no such shard back.
func (r *Run) rejectWithoutNewerMap(ctx context.Context, f *Findings, leftOut []string) error {
	st, err := r.Place.Status(ctx)
	if err != nil {
		return err
	}
	r.list("Warning", slices.Concat(f.Warnings, f.leftOutWarnings))
	outdated := slices.ContainsFunc(st.Codes, func(c health.Code) bool { return c.Code == health.QuorumOutdated })
	if outdated {
		r.list("Warning", leftOut)
		return errNoNewerMap
	}
	advice := cmp.Or(strings.Join(leftOut, ". "), addLostShardAdvice) // one line, because Explain takes only the last
	return Refusal("a bucket needs a shard that the cluster map lacks, and these disks have no readable cluster map that is newer.\n" +
		"If disks are missing, bring them back first. Otherwise: " + advice)
}

// catchUp gives the quorum the newer map from the disks, and waits until this command sees the result.
func (r *Run) catchUp(ctx context.Context, m *topology.Map) error {
	epoch, err := r.Place.Adopt(ctx, m)
	if ashlar.Is(err, ashlar.Denied) {
		return Refusal(err.Error())
	}
	r.caughtUp = true
	if err == nil {
		_, err = r.Place.Wait(ctx, func(m *topology.Map) bool { return m.Epoch >= epoch })
	}
	return err
}
