package recovery

// A recovery abandons only what it has seen. A disk or a replica that was offline may have later changes.
// The lineage of the recovered shard makes those another history, which stops the shard when it appears.

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// horizonOf returns how far each replica of a shard is, and each session on the disks.
func horizonOf(ctx context.Context, set *journalread.Set, id ashlar.ShardID, replicas []replica) (seen journal.Horizon) {
	sessions := set.Sessions(id)
	known := slices.Clone(sessions)
	for _, v := range replicas {
		if v.Applied.Session != 0 { // a replica from before the journal has no session
			known = append(known, v.Applied.Session)
			seen.Lineages = append(seen.Lineages, v.Lineage)
			seen.Marks = append(seen.Marks, journal.Mark{Session: v.Applied.Session, Term: v.Applied.Term, Index: v.Reach})
		}
	}
	for _, session := range sessions {
		index := set.Seen(ctx, id, session)
		if index > 0 || !slices.Contains(known, session-journal.SuccessorOffset) { // else it only shows that there is a successor
			seen.Marks = append(seen.Marks, journal.Mark{Session: session, Index: index})
		}
	}
	return seen
}

// noteHorizon decides what the recovered shard will recognize as another history. Replicas include the retired ones.
func (sh *Shard) noteHorizon(ctx context.Context, set *journalread.Set, replicas []replica) {
	sh.seen = horizonOf(ctx, set, sh.Shard, replicas)
	if sh.fork != nil {
		sh.seen.Fork = &sh.fork.At
	}
	far := sh.seen.Furthest(math.MaxUint64, nil)
	oneHistory := sh.fork == nil && !slices.ContainsFunc(replicas, func(v replica) bool { return v.Forked })
	if sh.survivor != 0 { // the replica has a lineage, to which its next session adds the horizon
		sh.blind = oneHistory && slices.ContainsFunc(replicas, func(v replica) bool {
			return v.ID == sh.survivor && v.reaches(far.Session, far.Index)
		})
		return
	}
	// An imported shard gets its lineage among its rows. The last handover has no To: the next session sets that.
	if far.Session == 0 {
		return
	}
	if sh.journal != nil {
		sh.lineage = sh.journal.Lineage()
	}
	if !oneHistory {
		sh.lineage = sh.seen.WithForgottenEnd(sh.lineage)
		sh.seen.Abandon(sh.lineage)
	}
	sh.lineage = append(sh.lineage, journal.Handover{From: far, Time: sh.Until})
	for i := range sh.lineage {
		sh.lineage[i].Imported = true
	}
}

// continueFromReplica makes a replica the only one of its shard. The cluster map abandons nothing: only
// the horizon does, which the replica has stored by then. So an interruption abandons no more than was seen.
func (r *Run) continueFromReplica(ctx context.Context, sh *Shard, run ashlar.ID, v topology.Replica, listed bool) (ashlar.Epoch, error) {
	blind := sh.blind
	if !blind {
		seen, err := json.Marshal(sh.seen)
		if err != nil {
			return 0, err
		}
		request := append(binary.LittleEndian.AppendUint64(nil, uint64(v.ID)), seen...)
		_, err = r.ask(ctx, v.Host, wire.BackupRequest{Shard: sh.Shard, Step: wire.BackupHorizon, Start: request})
		if err != nil {
			return 0, fmt.Errorf("its %s cannot be prepared: %w", sh.Source, err)
		}
		blind = true // with a stored horizon, the map need not abandon anything
	}
	if listed {
		v.Host = 0 // ContinueFrom wants the host only of a replica that the map lacks
	}
	return r.Place.ContinueFrom(ctx, sh.Shard, run, v, blind)
}
