//go:build integration

package simulation

import (
	"testing"
	"time"

	"ashlar"
)

func TestLostObjectsAreNamedWhileTheJournalHasNoDisk(t *testing.T) {
	shape := Shape{Hosts: 1, Zones: 1, Disks: 3, Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}}
	runJournal(t, shape, func(j *journalRun) {
		for _, d := range j.disks {
			j.destroyDisk(d)
		}
		if j.commit(1) == nil {
			t.Error("a change was acknowledged without the journal")
		}
		j.disturb()
		j.pass(3*searchLag + time.Minute)
		if len(j.status.UnreadableObjects) != len(j.model.objects) {
			t.Errorf("%d objects are lost, and the status names %v", len(j.model.objects), j.status.UnreadableObjects)
		}
	})
}
