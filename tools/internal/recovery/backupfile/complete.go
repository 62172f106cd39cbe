package backupfile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

// witnessWait bounds each of the two questions of CheckComplete.
const witnessWait = 10 * time.Second

// Quorum is the placement quorum of the cluster that is backed up.
type Quorum interface {
	Map() *topology.Map
	Status(context.Context) (health.Status, error)
}

// CheckComplete returns an error if a backup would lack metadata that a recovery brings back. Such a
// backup would verify, and replace the complete ones.
//
// It asks the buckets and the placement leader. One response suffices, so that a cluster that has lost
// its quorum can still be backed up.
func CheckComplete(ctx context.Context, q Quorum, rows meta.Store) error {
	const op = "backup: create"
	incomplete := func(cause, remedy string) error {
		return ashlar.E(op, "", ashlar.Unavailable, fmt.Errorf("a backup could lack objects. %s Next: %s", cause, remedy))
	}
	statusCtx, cancel := context.WithTimeout(ctx, witnessWait)
	defer cancel()
	st, errStatus := q.Status(statusCtx)
	for _, c := range st.Codes {
		if c.Code == health.QuorumOutdated || c.Code == health.ShardsMissing || c.Code == health.RecoveryUnfinished {
			return incomplete(c.Summary, c.Next)
		}
	}
	if errStatus == nil && st.Verdict == health.Unknown {
		errStatus = errors.New("the placement quorum has no leader")
	}

	surveyCtx, cancel := context.WithTimeout(ctx, witnessWait)
	defer cancel()
	needs, errSurvey := store.New(rows, nil, q.Map, store.Options{}).Survey(surveyCtx)
	if int(needs.LastShard) >= len(q.Map().Shards) {
		cause := fmt.Sprintf("Bucket %s has a partition on metadata shard %d, which the cluster map lacks.", needs.Bucket, needs.LastShard)
		return incomplete(cause, "ashlar recover")
	}
	if errStatus != nil && errSurvey != nil {
		return ashlar.E(op, "", ashlar.Unavailable, fmt.Errorf("the cluster map cannot be checked, see `ashlar status`: %w; %w", errStatus, errSurvey))
	}
	return nil
}
