package recovery

// A shard that continues from a replica can lack a split although no journal shows a damage. A bucket's record then
// names a partition that rejects every request, and no split is left to complete. The rows themselves show that,
// so the splits are repaired as after a damage. An accepted rollback can leave that state too, and so could the
// recoveries of earlier releases.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

const misplacedLoss = "objects of those partitions may be missing, and deleted ones may come back"

// hasMisplaced is false after an error, which the data check meets and reports too.
func (r *Run) hasMisplaced(ctx context.Context) bool {
	buckets, _ := store.NewAdopter(r.cluster().Meta).Misplaced(ctx, store.Damage{})
	return len(buckets) > 0
}

// recoverMisplaced is the recovery of a cluster whose shards all serve, but disagree about a split.
func (r *Run) recoverMisplaced(ctx context.Context, m *topology.Map) (*Report, error) {
	step := Step{
		Problem: "Partitions reject all requests, because the metadata shards disagree about a split, move or merge.",
		Action:  "Open them where their buckets have them, and add the objects that are found elsewhere.",
		Loss:    misplacedLoss,
	}
	if !topology.KeepsAll(m.Restore.Created) {
		step.Loss += ". Pieces without a row are not kept, so an object may be freed before it is added"
	}
	if r.DryRun {
		return nil, r.Preview(step)
	}
	if err := r.Approve(step); err != nil {
		return nil, err
	}
	return r.reportReopening(ctx, m)
}

// noteMisplaced adds to a known damage the partitions that it does not explain. It saves that before they are opened,
// because a repeated run could not tell afterwards that their objects have yet to be added.
func (r *Run) noteMisplaced(ctx context.Context, adopter *store.Adopter, m *topology.Map, damage store.Damage, rep *Report) (store.Damage, error) {
	if !topology.KeepsAll(m.Restore.Created) && !r.AcceptDataLoss { // the next run asks, in recoverMisplaced
		return damage, nil
	}
	found, err := adopter.Misplaced(ctx, damage)
	if err != nil || len(found) == 0 {
		return damage, err
	}
	buckets := slices.Sorted(maps.Keys(found))
	loss := fmt.Sprintf("a shard lacks a split, move or merge of partitions in %d buckets (%s): %s",
		len(buckets), strings.Join(buckets[:min(len(buckets), namesMax)], ", "), misplacedLoss)
	if err := r.noteLoss(rep, loss); err != nil {
		return damage, err
	}
	maps.Copy(damage.Misplaced, found)
	return damage, r.keepUnfinished(ctx, m, &repair{Misplaced: found})
}
