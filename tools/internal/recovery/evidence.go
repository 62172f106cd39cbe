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
		if f.set, err = f.listAgain(ctx); err != nil {
			return nil, err
		}
	}
}

// isWhole reports whether a journal shows no sign of a missing change.
func isWhole(j *journalread.Shard) bool { return len(j.Gaps) == 0 && j.Superseded.IsZero() }

func uncheckedEndLoss(id, unread ashlar.ShardID) string {
	return fmt.Sprintf("shard %d: the journal may lack a split or move at its end, and that of shard %d, which would show it, cannot be read completely", id, unread)
}
