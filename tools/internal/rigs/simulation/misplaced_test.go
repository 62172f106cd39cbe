//go:build integration

package simulation

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

// splitAfterImage copies the state directories of some hosts, and then splits the bucket. The source and both halves
// are on shard 1, so the directory has no objects. Known are the changes that the journals had before the split.
func (h *histories) splitAfterImage(hosts []*host) (restore func(), known []*segment.Record) {
	if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
		h.t.Error(err)
	}
	h.wait(30 * time.Second)
	b, err := h.s3.HeadBucket(h.ctx, bucket)
	if err = errors.Join(err, h.s3.MovePartition(h.ctx, bucket, 0, 1), h.s3.Relocate(h.ctx, b.ID)); err != nil {
		h.t.Error(err)
	}
	h.playPhase(0)
	restore, known = h.imageOf(hosts, false, false), h.pieces("changes")
	err = errors.Join(h.s3.SplitPartition(h.ctx, bucket, 0), h.s3.Relocate(h.ctx, b.ID))
	for number := range 2 {
		err = errors.Join(err, h.s3.MovePartition(h.ctx, bucket, number, 1), h.s3.Relocate(h.ctx, b.ID))
	}
	if err != nil {
		h.t.Error(err)
	}
	h.playPhase(1)
	return restore, known
}

// loseSplit leaves the directory only a replica from before a split, and no journal of that.
func (h *histories) loseSplit() {
	old := h.hosts[0]
	restore, known := h.splitAfterImage([]*host{old})
	h.leaveOnly(old, func() {
		restore()
		h.power(old, -1)
		h.erase(h.changesOf(0, known)...)
	})
}

func TestObjectsOutlastAnAcceptedRollbackOfTheirSplit(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restore, _ := h.splitAfterImage(h.hosts)
		restore()
		for _, one := range h.hosts {
			h.power(one, -1)
		}
		h.wait(time.Minute)
		if err := h.operator.AcceptRollback(h.ctx, 0); err != nil {
			t.Error(err)
		}
		h.wait(time.Minute)
		if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		h.restartGateways()
		h.requireAll()
	})
}

func TestObjectsOutlastADirectoryFromBeforeTheirSplit(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		h.loseSplit()
		if rep, err := h.recoverWith(false); err != nil || len(rep.Losses) == 0 {
			t.Errorf("no loss is reported: %v", err)
		}
		h.restartGateways()
		h.requireAll()
	})
}

// Earlier releases have ended such a recovery without a repair.
func TestFencedPartitionWithoutASplitIsRecovered(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		h.loseSplit()
		ctx, cancel := context.WithCancel(h.ctx)
		defer cancel()
		run := &recovery.Run{Place: h.operator, Hosts: h.operatorsHosts, WorkDir: t.TempDir(), StartHosts: func() error { return nil },
			Out: cancelAt{"The metadata is back", cancel}}
		if _, err := run.Recover(ctx, nil); err == nil {
			t.Error("the recovery was not interrupted")
		}
		if _, err := h.operator.ClearUnfinished(h.ctx, h.operator.Map().Restore.Unfinished); err != nil {
			t.Error(err)
		}
		h.restartGateways()
		h.idle(15 * time.Minute)
		if !h.shows(health.CheckStalled) || !strings.Contains(h.status.CheckError, "`ashlar recover`") {
			t.Errorf("the status names no remedy: %q, %+v", h.status.CheckError, h.status.Codes)
		}
		if _, err := h.recoverWith(false); err == nil || !strings.Contains(err.Error(), "--accept-data-loss") {
			t.Errorf("without consent: %v", err)
		}
		if _, err := h.recoverWith(true); err != nil {
			t.Error(err)
		}
		h.requireAll()
	})
}
