package recovery

// A shard that was lost and added empty lacks the open markers of the partitions that were created on it. They are
// not misplaced, because their guard needs no row, but they reject every write.

import (
	"context"

	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

// otherSiteAdvice is needed because reopening starts no comparison of the sites. One that a primary with
// the loss ran by itself would send the lost objects as deletions.
const otherSiteAdvice = "if this cluster is one of two sites, the other may still have the lost objects. To get them, " +
	"make that site the primary with `ashlar site promote` if it is the standby, and run `ashlar site verify --repair` there"

// hasClosed is false after an error, which the data check meets and reports too.
func (r *Run) hasClosed(ctx context.Context) bool {
	buckets, _ := store.NewAdopter(r.cluster().Meta).Closed(ctx)
	return len(buckets) > 0
}

// recoverClosed needs no consent: the report reconciles the buckets, which removes no object.
func (r *Run) recoverClosed(ctx context.Context, m *topology.Map) (*Report, error) {
	step := Step{
		Problem: "Partitions reject all writes, because their metadata shard has lost them.",
		Action:  "Open them again. That does not bring back the objects that the shard has lost.",
	}
	if r.DryRun {
		return nil, r.Preview(step)
	}
	if err := r.Approve(step); err != nil {
		return nil, err
	}
	return r.reportReopening(ctx, m)
}

// reportReopening is report for a run that recovers no shard, and only opens partitions.
func (r *Run) reportReopening(ctx context.Context, m *topology.Map) (*Report, error) {
	f := &Findings{ID: m.Restore.Backup, Cluster: m.Name}
	if m.Stored&topology.StoresSitePair != 0 {
		f.Warnings = []string{otherSiteAdvice}
		r.list("Warning", f.Warnings)
	}
	return r.report(ctx, f)
}
