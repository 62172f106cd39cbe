package health

import (
	"slices"

	"ashlar/placement/topology"
)

// noLeader is the summary of QUORUM_LOST.
const noLeader = "The placement quorum has no leader. Whether objects can be read and written is unknown, and failures are not repaired."

// startMembers is its remedy.
const startMembers = "systemctl start ashlar-placement on the offline members; if their directories are lost, `ashlar recover` on one that is left"

// WithoutMap returns the status that a member has without a leader and without a map.
func WithoutMap(cluster string, members int) Status {
	st := Status{Verdict: Unknown, Cluster: cluster, Placement: Placement{Members: members},
		Codes: []Code{{Code: QuorumLost, Summary: noLeader, Next: startMembers}}}
	st.promiseNothing()
	return st
}

// WithoutQuorum returns what is left of a status that was computed from the last map, without a
// leader. Any host may have failed since that map, so it promises nothing.
func (st Status) WithoutQuorum() Status {
	st, _ = st.WithoutRemovalAdvice()
	if st.Formed {
		st.Verdict = Unknown
		st.promiseNothing()
	}
	return st
}

// promiseNothing withdraws the failure tolerance, because it was computed from a map that is not current.
func (st *Status) promiseNothing() {
	none := Survival{-1, -1, -1}
	st.Reads, st.Writes, st.PiecesSurviveDisks, st.GroupsByLosses = none, none, -1, nil
	st.Classes = slices.Clone(st.Classes)
	for i := range st.Classes {
		st.Classes[i].Reads, st.Classes[i].PiecesSurviveDisks = none, -1
	}
}

// unknownBecause says why the failure tolerance is unknown, or is empty.
func (st Status) unknownBecause() string {
	switch {
	case st.Verdict == Unknown:
		return "the placement quorum has no leader"
	case st.raises(QuorumOutdated, ShardsMissing):
		return "the cluster map is outdated"
	}
	return ""
}

// mapOutdated reports whether the metadata is known to be newer than the map.
func (f Facts) mapOutdated(m *topology.Map) bool { return f.Outdated || f.missingShard(m).Bucket != "" }

// unconfirmedShards counts the shards that are not known to be unavailable, and not known to serve
// either. One that is still starting has no rows.
func unconfirmedShards(m *topology.Map, f Facts) (n int) {
	leads := func(r topology.Replica) bool { return f.Replicas[r.ID] == ReplicaLeads }
	for i := range m.Shards {
		sh := &m.Shards[i]
		n += one(sh.Existed() && !slices.ContainsFunc(sh.All(), leads) && standingOf(m, f, i).spare() >= 0)
	}
	return n
}
