package recovery

// Only the journals of other shards show that a journal has lost its end (arrivals.go, departures.go). A shard that
// serves can replace its journal after the pieces were listed, and any journal can be damaged. Neither may hide a loss.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/tools/internal/recovery/journalread"
)

const (
	// listingsMax bounds how often the pieces are listed for a journal that cannot be read.
	listingsMax = 3
	// listAgainAfter lets a shard complete the checkpoint that it is writing.
	listAgainAfter = time.Second
)

// readEvidence gives the journals of some shards to read, in parallel, and returns the shards whose journal is
// missing or rejected by read. It first tries those again with a new list of the pieces, if one of them may serve.
func (f *Findings) readEvidence(ctx context.Context, ids []ashlar.ShardID, read func(*journalread.Shard) bool) (unread []ashlar.ShardID, err error) {
	mayServe := func(id ashlar.ShardID) bool {
		sh := f.shard(id)
		return sh == nil || sh.survivor != 0 // its replicas may have elected a leader since the examination began
	}
	for listings := 1; ; listings++ {
		done := make([]bool, len(f.Map.Shards))
		err := eachShard(ctx, len(ids), func(i int) error {
			j := f.journalOf(ctx, ids[i])
			done[ids[i]] = j != nil && read(j)
			return context.Cause(ctx)
		})
		ids = slices.DeleteFunc(ids, func(id ashlar.ShardID) bool { return done[id] })
		if err != nil || listings == listingsMax || !slices.ContainsFunc(ids, mayServe) {
			return ids, err
		}
		if ashlar.Sleep(ctx, listAgainAfter) != nil {
			return nil, context.Cause(ctx)
		}
		if err := f.set.MissingKey(); err != nil { // the next listing would not know of it
			return nil, err
		}
		if f.set, err = f.listAgain(ctx); err != nil {
			return nil, err
		}
	}
}

// mustExamineAgain reports whether the journal of a shard in the plan has changed since it was listed. That shard
// has elected a leader, so its losses may be false, and it may need another source or no recovery at all.
func (r *Run) mustExamineAgain(ctx context.Context, f *Findings, listed *journalread.Set) (bool, error) {
	newer, err := f.listAgain(ctx)
	if err != nil {
		return false, err
	}
	i := slices.IndexFunc(f.Shards, func(sh Shard) bool { return !listed.SameStripes(newer, sh.Shard) })
	if i < 0 {
		return false, nil
	}
	r.outdatedListings++
	if r.outdatedListings >= listingsMax {
		f.Warnings = append(f.Warnings, fmt.Sprintf("the journal of shard %d keeps changing, so the losses may be overstated: "+
			"check with `ashlar status` whether the shard serves", f.Shards[i].Shard))
		return false, nil
	}
	r.say("The journal of shard %d has changed while it was read. Examining the shards again.", f.Shards[i].Shard)
	return true, nil
}

// isWhole reports whether a journal shows no sign of a missing change.
func isWhole(j *journalread.Shard) bool { return len(j.Gaps) == 0 && j.Superseded.IsZero() }

func uncheckedEndLoss(id, unread ashlar.ShardID) string {
	return fmt.Sprintf("shard %d: the journal may lack a split or move at its end, and that of shard %d, which would show it, cannot be read completely", id, unread)
}
