package recovery

// The choice between the replicas of a shard and its journal.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

// replica is a metadata replica that has state, and how far that is.
type replica struct {
	topology.Replica
	wire.ReplicaPosition
	hostName string
	last     uint64 // the end of its log
	// retired: it was replaced, so the shard cannot continue from it.
	retired bool
}

// source returns the findings of a shard that continues from this replica. Of one that the map does not
// name, only the reach is known.
func (v replica) source(id ashlar.ShardID) Shard {
	return Shard{Shard: id, Source: "replica on " + v.hostName, Index: max(v.last, v.Reach), survivor: v.ID}
}

// reaches reports whether the replica has a session's changes up to a log index. The log of an earlier
// session can be longer without them: a leader that was cut off has entries that were never committed.
func (v replica) reaches(session, index uint64) bool {
	return v.Reach >= index && (v.Applied.Session == 0 || v.Applied.Session >= session) // a replica from before the journal has no session
}

// end returns how far the replica is with its entire log.
func (v replica) end() journal.Mark { return journal.Mark{Session: v.Applied.Session, Index: v.Reach} }

// newerFirst orders replicas. Elections make a log longer, but not newer. So do the entries of a leader
// that was cut off.
func newerFirst(a, b replica) int {
	var leader int
	switch {
	case a.Applied.Session != 0 && b.Applied.Session != 0:
		leader = cmp.Compare(b.Applied.Session, a.Applied.Session)
	case a.Applied.Session == b.Applied.Session && a.Term != 0 && b.Term != 0: // before the journal
		leader = cmp.Compare(b.Term, a.Term)
	}
	return cmp.Or(leader, cmp.Compare(b.Reach, a.Reach), cmp.Compare(b.last, a.last))
}

// replicas returns a shard's replicas that have state, newest first, and the offline hosts that have one.
// It notes the hosts with a damaged store.
func (f *Findings) replicas(ctx context.Context, ask askFunc, id ashlar.ShardID) (all []replica, offline []string, err error) {
	m, asked := f.Map, map[ashlar.HostID]bool{}
	// An unfinished import has no state to keep, but a damaged store would fail the next one too.
	importing := !m.Shards[id].Import.IsZero()
	for _, v := range m.Shards[id].All() {
		h := m.Host(v.Host)
		if asked[v.Host] || importing && h.State != topology.HostUp {
			continue
		}
		asked[v.Host] = true
		if h.State != topology.HostUp {
			offline = append(offline, h.Name)
			continue
		}
		reply, err := ask(ctx, v.Host, wire.BackupRequest{Shard: id, Step: wire.BackupPosition})
		if ashlar.Is(err, ashlar.Corrupt) {
			if !f.isDamaged(h.ID) {
				f.damaged = append(f.damaged, *h)
			}
		} else if importing {
			continue
		} else if err != nil && !ashlar.Is(err, ashlar.NotFound) {
			return nil, nil, fmt.Errorf("host %s does not say what it has of shard %d: %w", h.Name, id, err)
		}
		if err == nil && reply.Index > 0 {
			all = append(all, replica{Replica: v, ReplicaPosition: wire.PositionOf(reply), hostName: h.Name, last: reply.Index})
		}
	}
	slices.SortStableFunc(all, newerFirst)
	return all, offline, nil
}

// retiredReplicas returns a shard's replicas that the map does not name and that are not erased yet, newest first.
func (f *Findings) retiredReplicas(ctx context.Context, ask askFunc, id ashlar.ShardID) (all []replica, err error) {
	for _, h := range f.Map.Hosts {
		if h.State != topology.HostUp {
			continue
		}
		reply, err := ask(ctx, h.ID, wire.BackupRequest{Shard: id, Step: wire.BackupRetired})
		if err != nil {
			return nil, fmt.Errorf("host %s does not say what it has of shard %d: %w", h.Name, id, err)
		}
		if reply.Index != 0 {
			v := topology.Replica{ID: ashlar.ReplicaID(reply.Index), Host: h.ID}
			all = append(all, replica{Replica: v, ReplicaPosition: wire.PositionOf(reply), hostName: h.Name, retired: true})
		}
	}
	slices.SortStableFunc(all, newerFirst)
	return all, nil
}

// outrun reports whether any piece of a shard's journal is further than its replicas. If that journal
// has no usable checkpoint and the shard no leader, nothing else shows that they lack changes.
func outrun(ctx context.Context, set *journalread.Set, id ashlar.ShardID, replicas []replica) bool {
	sessions := set.Sessions(id)
	if len(replicas) == 0 || len(sessions) == 0 {
		return false
	}
	newest := slices.Max(sessions)
	return newest >= replicas[0].Applied.Session && !replicas[0].reaches(newest, set.Reach(ctx, id, newest))
}

// newerJournalIsMissing reports whether a shard's leader has stopped for a newer journal of which the disks show
// no record. It has then found only a restore marker, or a disk that has left since.
func newerJournalIsMissing(ctx context.Context, set *journalread.Set, state health.Shard, listed []replica) bool {
	// The leader's voters are no further than it is. The newest replica may have returned since the election.
	return state.JournalNewer && !outrun(ctx, set, state.Shard, listed[len(listed)/2:])
}

func missingJournalLoss(id ashlar.ShardID) string {
	return fmt.Sprintf("shard %d has a newer journal, which is not on these disks. Bring back any offline disks first. "+
		"If the journal is on hosts that cannot join, recover everything from the data disks: see docs/tasks/recovery.md", id)
}

// newest chooses between the journal and the replicas of one history, and returns the step of the plan.
// JournalNewer says that the replicas are known to lack something.
func (f *Findings) newest(e examined, replicas []replica, journalNewer bool) (examined, string) {
	m, sh, id := f.Map, e.shard, e.shard.Shard
	if len(replicas) == 0 {
		return e, sh.writeStep(", and drop the previous ones.")
	}
	best := replicas[0]
	// Indexes compare only within one history of the shard, and a restored backup begins another. Current says
	// that the journal is of the replicas' history. Only then can it show that the best replica lacks changes.
	current := !sh.lacksCheckpoint() && (m.Restore.Created.Equal(topology.KeepAll) || !sh.Until.Before(m.Restore.Adopted))
	hasAll := !current || best.reaches(sh.journal.EndSession(), sh.journal.End())
	switch j := sh.journal; {
	case !journalNewer || j == nil:
	case sh.lacksCheckpoint(): // the journal offers only the history before its newest
		hasAll = best.Applied.Session > j.EndSession() || best.reaches(j.EndSession(), j.End())
	default: // the replica is known to lack something, so any doubt decides for the journal
		hasAll = current && hasAll && !sh.Damaged && best.Applied.Session >= j.Newest()
	}
	if !hasAll {
		return e, sh.writeStep(fmt.Sprintf(". The %s is older, and is erased.", best.source(id).Source))
	}
	e = examined{shard: best.source(id)}
	if current {
		e.shard.Until = sh.Until
	}
	if journalNewer && sh.lacksCheckpoint() {
		e.losses = []string{fmt.Sprintf("shard %d: its replicas are old copies, and the newer journal has no usable checkpoint", id)}
	}
	return e, continueFrom(e.shard)
}

// writeStep is the step of the plan for a shard that is rebuilt. Previous ends the sentence, and says what
// becomes of its replicas.
func (sh Shard) writeStep(previous string) string {
	if sh.base != nil {
		return fmt.Sprintf("Write shard %d into new replicas, from the rows of its replica on %s and the later changes in the journal.", sh.Shard, sh.base.Host)
	}
	return fmt.Sprintf("Write shard %d from the journal into new replicas%s", sh.Shard, previous)
}

func continueFrom(sh Shard) string {
	return fmt.Sprintf("Continue shard %d from its %s, and drop the other replicas. Writes that only they had are lost.", sh.Shard, sh.Source)
}

// awaitIndexes waits for the disks whose index is being rebuilt: their part of the journal would count as lost.
func (r *Run) awaitIndexes(ctx context.Context) error {
	for said := false; ; said = true {
		hosts, err := r.Place.Hosts(ctx)
		if err != nil {
			return err
		}
		var indexing []string
		for _, h := range hosts {
			for _, d := range h.Disks {
				if strings.HasPrefix(d.Why, health.Indexing) {
					indexing = append(indexing, d.Name)
				}
			}
		}
		if len(indexing) == 0 {
			return nil
		}
		if !said {
			r.say("Waiting until the indexes of these disks are rebuilt: %s.", strings.Join(indexing, ", "))
		}
		if ashlar.Sleep(ctx, 10*pollEvery) != nil {
			return context.Cause(ctx)
		}
	}
}
