//go:build integration

package simulation

import (
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
)

// The quorum and the journal go back to before shards were added, and so do some of the hosts.
func TestRecoveryAddsShardsThatOnlyHostsHave(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	for _, c := range []struct{ shards, oldHosts int }{{2, 0}, {2, 2}, {4, 1}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			runHistories(t, threeHosts, func(h *histories) {
				restore, restoreJournal := h.imageOf(h.hosts[:c.oldHosts], false, true), h.imageOfJournal()
				if _, err := h.operator.AddShards(h.ctx, c.shards); err != nil {
					t.Error(err)
				}
				h.wait(30 * time.Second)
				last, row := ashlar.ShardID(c.shards-1), meta.Put{Key: []byte("T1"), Value: []byte("only in the replicas")}
				if err := h.rows.Commit(h.ctx, last, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{row}}); err != nil {
					t.Error(err)
				}
				h.wait(beforeFlush)
				for _, one := range h.hosts[c.oldHosts:] {
					h.power(one, 1)
				}
				restore()
				restoreJournal()
				for _, one := range h.hosts {
					h.power(one, -1)
				}
				h.startOperator()
				h.wait(time.Minute)
				if _, err := h.recoverWith(false); err == nil || !h.shows(health.QuorumOutdated) {
					t.Errorf("without consent: %v, %+v", err, h.status.Codes)
				}
				if _, err := h.recoverWith(true); err != nil {
					t.Error(err)
				}
				h.wait(time.Minute)
				if h.shows(health.QuorumOutdated) || h.status.Verdict != health.Healthy {
					t.Errorf("status %s, %+v", h.status.Verdict, h.status.Codes)
				}
				if got, err := h.rows.Get(h.ctx, last, row.Key); err != nil || string(got.Value) != string(row.Value) {
					t.Errorf("the acknowledged row is %q: %v", got.Value, err)
				}
				h.requireAll()
			})
		})
	}
}

// The journal goes back on all disks, to before a shard's first checkpoint. The rows stay current.
func TestShardContinuesWithoutACheckpointThatWentBack(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		restoreJournal := h.imageOfJournal()
		if _, err := h.operator.AddShards(h.ctx, 2); err != nil {
			t.Error(err)
		}
		h.wait(30 * time.Second)
		h.write("later", 3)
		for _, one := range h.hosts {
			h.power(one, 1)
		}
		restoreJournal()
		for _, one := range h.hosts {
			h.power(one, -1)
		}
		h.wait(30 * time.Second)
		unavailable := h.shows(health.ShardsUnavailable)
		h.change(func() {
			if !unavailable || !h.shardAwaitsDisks() {
				t.Errorf("the checker knows no reason to wait: %+v", h.status.Codes)
			}
		})
		h.endWaitForDisks()
		h.requireAll()
	})
}
