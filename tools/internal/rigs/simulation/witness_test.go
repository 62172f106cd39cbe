//go:build integration

package simulation

import (
	"testing"
	"time"

	"ashlar"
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
