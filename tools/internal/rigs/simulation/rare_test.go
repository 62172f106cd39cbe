//go:build integration

package simulation

// About one seed in a thousand reaches each of these paths, and only in a certain order of its goroutines.
// A change to the product would lead such a seed elsewhere, so these tests set up the situation.

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/health"
)

// expectPath requires that a run is checked to its end, passes, and reaches a path.
func expectPath(t *testing.T, shape Shape, path string, do func(*world)) {
	shape.Groups, shape.Shards, shape.Objects, shape.Fill, shape.DiskDelay = 2, 1, 6, 2, time.Millisecond
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		w.pass(2 * health.JournalLagMax)
		do(w)
	})
	if r.Failure != nil || r.Stopped != "" || r.Counts.Requests[path] == 0 {
		t.Errorf("%q was reached %d times:\n%s", path, r.Counts.Requests[path], strings.Join(r.History, "\n"))
	}
}

// As in seed 2357: one copy of a checkpoint is lost, and the two others are offline when the shard starts.
func TestReadsMayWaitForASilentCheckpoint(t *testing.T) {
	shape := threeHosts
	shape.Small = ashlar.Code{K: 1, M: 2}
	expectPath(t, shape, pathSilentCheckpoint, func(w *world) {
		for _, h := range w.hosts {
			w.power(h, 1)
		}
		var holders []*disk
		w.change(func() {
			for _, d := range w.disks {
				for key := range d.pieces {
					if j := w.model.journal[key.Stripe]; j == nil || j.Kind != journal.Checkpoint || slices.Contains(holders, d) {
						continue
					}
					if len(holders) < 2 {
						holders = append(holders, d)
					} else {
						d.drop(key)
					}
				}
			}
		})
		for _, d := range holders {
			w.takeOffline(d, 1)
		}
		for _, h := range w.hosts {
			w.power(h, -1)
		}
		w.disturb()
		w.pass(2 * reportLag) // the checker reads meanwhile
		for _, d := range holders {
			w.takeOffline(d, -1)
		}
		w.disturb()
		if w.awaitHealthy() {
			w.checkReads(len(w.model.objects))
		} else {
			t.Error("the shard does not serve when the disks are back")
		}
	})
}

// As in seed 2052: the journal has no space when the operator names the audit bucket.
func TestOperatorAddsSpaceToNameTheAuditBucket(t *testing.T) {
	shape := oneDisk
	shape.Tenants, shape.AuditDays = true, 1
	expectPath(t, shape, pathSpaceForAudit, func(w *world) {
		w.change(func() { w.diskBytes = w.disks[0].used - journalReserve })
		w.shape.AuditDays++
		w.configureAudit()
	})
}

// As in seed 2173: a disk with bad blocks reports lost records again after a restart. The warning is made up,
// because the real one depends on which rows the index had written when its process was killed.
func TestOperatorReplacesADiskWhoseBadBlocksLast(t *testing.T) {
	shape := threeHosts
	shape.RealLogs, shape.Small = true, ashlar.Code{K: 1, M: 2}
	expectPath(t, shape, pathBadBlocksLast, func(w *world) {
		d := w.disks[0]
		w.change(func() { d.device.bad = &badBlocks{} })
		for _, replaced := range []bool{false, true} {
			w.check()
			w.status.Codes = append(w.status.Codes, health.Code{Code: health.DiskLostData, Subject: d.name})
			w.operate()
			if d.destroyed != replaced {
				t.Errorf("the disk is replaced: %t, want %t", d.destroyed, replaced)
			}
			w.pass(reportLag)
			if !w.awaitHealthy() {
				t.Error("the cluster does not become healthy")
			}
		}
		w.checkReads(len(w.model.objects))
	})
}
