//go:build integration

package simulation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment"
	"ashlar/tools/internal/recovery"
)

func TestWitnessLeavesSlowDisksBeforeADeleteBypassesTheJournal(t *testing.T) {
	copies := ashlar.Code{K: 1, M: 2}
	runJournal(t, Shape{Hosts: 1, Zones: 1, Disks: 3, Large: copies, Small: copies, MoveDelay: 4 * time.Second}, func(j *journalRun) {
		j.changes(1, 1)
		time.Sleep(time.Minute)
		if n := len(j.pieces("witness")); n != copies.Pieces() {
			t.Errorf("%d copies at first", n)
		}
		j.change(func() {
			for _, d := range j.disks {
				d.crammed++
			}
		})
		if err := j.delete(j.model.objects[0]); err != nil || len(j.pieces("witness")) > 0 {
			t.Errorf("the DELETE returns %v, and %d copies are left", err, len(j.pieces("witness")))
		}
	})
}

func TestARecoveryDoesNotRuleOutADeleteThatNoDiskWithTheWitnessHasSeen(t *testing.T) {
	copies := ashlar.Code{K: 1, M: 1}
	runJournal(t, Shape{Hosts: 1, Zones: 1, Disks: 4, Large: copies, Small: copies}, func(j *journalRun) {
		j.changes(1, 1)
		time.Sleep(time.Minute)
		witness := j.pieces("witness")
		j.change(func() {
			for _, d := range j.disks {
				d.crammed++
				if slices.ContainsFunc(witness, func(r *segment.Record) bool { return d.pieces[r.Key] != nil }) {
					d.failed++
				}
			}
		})
		j.syncDisks(j.hosts[0])
		time.Sleep(10 * time.Second)
		if err := j.delete(j.model.objects[0]); err != nil || len(j.pieces("witness")) != copies.Pieces() {
			t.Errorf("the DELETE returns %v, and %d copies are left", err, len(j.pieces("witness")))
		}
		found, err := recovery.Examine(j.ctx, j.journal(), recovery.Options{FS: vfs.NewMem()})
		if err != nil {
			t.Error(err)
			return
		}
		found.DisksFound = len(j.disks)
		var out strings.Builder
		if err := (&recovery.Report{Findings: *found}).Render(&out); err != nil || !strings.Contains(out.String(), "the deletes of that time may be missing") {
			t.Errorf("%v, and the report is\n%s", err, &out)
		}
		j.change(func() {
			for _, d := range j.disks {
				d.crammed, d.failed = 0, 0
			}
		})
		j.syncDisks(j.hosts[0])
	})
}
