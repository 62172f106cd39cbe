//go:build integration

package simulation

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/segment"
)

// changesOf returns the pieces with the changes of a shard, except those of the stripes in known.
func (h *histories) changesOf(shard ashlar.ShardID, known []*segment.Record) []*segment.Record {
	return slices.DeleteFunc(h.pieces("changes"), func(r *segment.Record) bool {
		name, _ := journal.ParseKey(r.Owner.Key)
		return name.Shard != shard || slices.ContainsFunc(known, func(k *segment.Record) bool { return k.Stripe == r.Stripe })
	})
}

// The quorum goes back to before the first move or split, and all replicas and saved maps are lost. So is the end
// of one journal, with all that the move has written there. Only the other journal shows that anything has moved.
func TestObjectsOutlastTheMapsOfTheirSplit(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	for name, begin := range map[string]func(h *histories) error{
		"move":  func(h *histories) error { return h.s3.MovePartition(h.ctx, bucket, 0, 1) },
		"split": func(h *histories) error { return h.s3.SplitPartition(h.ctx, bucket, 0) },
	} {
		for lostEnd := range ashlar.ShardID(2) {
			t.Run(fmt.Sprintf("%s, the end of shard %d", name, lostEnd), func(t *testing.T) {
				runHistories(t, threeHosts, func(h *histories) {
					if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
						t.Error(err)
					}
					h.wait(30 * time.Second)
					h.playPhase(0)
					restoreQuorum, known := h.imageOf(nil, false, true), h.pieces("changes")
					b, err := h.s3.HeadBucket(h.ctx, bucket)
					if err = errors.Join(err, begin(h), h.s3.Relocate(h.ctx, b.ID)); err != nil {
						t.Error(err)
					}
					h.wait(2 * health.JournalLagMax)
					for _, one := range h.hosts {
						h.power(one, 1)
						h.change(one.eraseState)
					}
					end, savedMaps := h.changesOf(lostEnd, known), h.pieces("map")
					h.erase(slices.Concat(end, savedMaps)...)
					restoreQuorum()
					for _, one := range h.hosts {
						h.power(one, -1)
					}
					h.startOperator()
					h.wait(8 * health.JournalLagMax)
					if h.operator.Map().PartitionsMoved || len(end) == 0 || len(savedMaps) == 0 {
						t.Errorf("the quorum knows of the move, or nothing is lost: %d and %d pieces", len(end), len(savedMaps))
					}
					if _, err := h.recoverWith(false); err == nil {
						t.Error("the lost end needs no consent")
					}
					if _, err := h.recoverWith(true); err != nil || !h.operator.Map().PartitionsMoved {
						t.Errorf("the quorum knows of the move: %t: %v", h.operator.Map().PartitionsMoved, err)
					}
					h.restartGateways()
					h.requireAll()
				})
			})
		}
	}
}
