package recovery

// The quorum and the map on the disks can both have forgotten that a replica moved. The replica that has
// the newest rows is then in no list. Its host keeps it while the shard does not serve.

import (
	"context"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/tools/internal/recovery/journalread"
)

// withUnlisted sorts the replicas that the map does not name into sources, which it adds to the listed
// replicas, and retired ones. A source has an id that the map has not assigned yet, so the map has forgotten
// it. A replaced replica is a source only if it is newer than every other.
func (f *Findings) withUnlisted(ctx context.Context, set *journalread.Set, sh Shard, replicas, unlisted []replica) (all, retired []replica) {
	all = slices.Clone(replicas)
	for _, v := range unlisted {
		v.retired = v.ID < f.Map.NextReplica
		if v.retired {
			retired = append(retired, v)
		} else {
			all = append(all, v)
		}
	}
	slices.SortStableFunc(all, newerFirst)
	slices.SortStableFunc(retired, newerFirst) // those that vetUnlisted has left out may have disturbed the order
	if len(retired) == 0 || findFork(ctx, set, sh.Shard, slices.Concat(all, retired)) != nil {
		return all, retired
	}
	v := retired[0]
	// An earlier session may be of a history that an operator has abandoned.
	if len(all) > 0 && newerFirst(v, all[0]) >= 0 || sh.journal != nil && v.Applied.Session < sh.journal.Newest() {
		return all, retired
	}
	v.retired = false
	return slices.Insert(all, 0, v), retired[1:]
}

// vetUnlisted leaves out the unlisted replicas that may have only a part of an import. Doubts names those
// whose use, or omission, can lose changes.
func (f *Findings) vetUnlisted(set *journalread.Set, sh Shard, listed, unlisted []replica) (usable []replica, doubts []string) {
	entry, early := f.Map.Shards[sh.Shard], beforeJournal(set, sh.Shard, slices.Concat(listed, unlisted))
	for _, v := range unlisted {
		switch {
		case v.Applied.Session == 0 && !early: // if it is whole, it is older than the journal
			if len(listed) == 0 && sh.lacksCheckpoint() {
				doubts = append(doubts, fmt.Sprintf("shard %d: a replica on %s is from before the journal, and is not used: "+
					"it could revive deleted objects and access keys. It may have rows that exist nowhere else", sh.Shard, v.hostName))
			}
		case v.Applied.Session == 0 && !entry.Import.IsZero(), v.onlyImported() && !sh.Damaged:
			doubts = append(doubts, fmt.Sprintf("shard %d: a replica on %s may have only a part of an import, and is not used. "+
				"If it is whole, it may have changes that exist nowhere else", sh.Shard, v.hostName))
		default:
			usable = append(usable, v)
			// Replicas that were restored from a snapshot replace the one that was ahead of them.
			mayBeAbandoned := entry.Overridden != 0 || v.ID < f.Map.NextReplica
			if v.Applied.Session == 0 && mayBeAbandoned && len(listed) > 0 && newerFirst(v, listed[0]) < 0 {
				doubts = append(doubts, fmt.Sprintf("shard %d: the newest replica, on %s, may be of a history that was abandoned. "+
					"If so, stop that host and run the command again", sh.Shard, v.hostName))
			}
		}
	}
	return usable, doubts
}

// beforeJournal reports whether a shard has nothing but replicas without a session, and no piece of a
// journal. That is so until the last host of version 1 or 2 is upgraded.
func beforeJournal(set *journalread.Set, id ashlar.ShardID, replicas []replica) bool {
	return len(set.Sessions(id)) == 0 && !slices.ContainsFunc(replicas, func(v replica) bool { return v.Applied.Session != 0 })
}

// onlyImported reports whether no session has followed the import that wrote the replica.
func (v replica) onlyImported() bool {
	n := len(v.Lineage) - 1
	return n >= 0 && v.Lineage[n].To == 0 && v.Applied.Session == v.Lineage[n].ImportedSession()
}

// listed returns those of the replicas that the map names.
func (f *Findings) listed(id ashlar.ShardID, replicas []replica) []replica {
	return slices.DeleteFunc(slices.Clone(replicas), func(v replica) bool { return !slices.Contains(f.Map.Shards[id].All(), v.Replica) })
}

// continueShard makes the surviving replica of a shard its only one. If the map does not name that replica,
// the hosts are asked for it again.
func (r *Run) continueShard(ctx context.Context, f *Findings, sh *Shard, run ashlar.ID) (ashlar.Epoch, error) {
	for _, v := range f.Map.Shards[sh.Shard].All() {
		if v.ID == sh.survivor {
			return r.continueFromReplica(ctx, sh, run, v, true)
		}
	}
	unlisted, err := f.retiredReplicas(ctx, r.ask, sh.Shard)
	if err != nil {
		return 0, err
	}
	at := slices.IndexFunc(unlisted, func(v replica) bool { return v.ID == sh.survivor })
	if at < 0 {
		return 0, fmt.Errorf("its %s is gone", sh.Source)
	}
	return r.continueFromReplica(ctx, sh, run, unlisted[at].Replica, false)
}
