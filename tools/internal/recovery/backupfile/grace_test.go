package backupfile

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/orphan"
	"ashlar/placement/topology"
)

func TestTrashGraceIsTheShortestOfTheHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, store := &topology.Map{Hosts: []topology.Host{{ID: 1}, {ID: 2}}}, metatest.NewModel()
		if grace, err := TrashGrace(t.Context(), m, store); err == nil {
			t.Errorf("%v without a report", grace)
		}
		removed := orphan.Report{Host: 3, TrashGrace: time.Second}
		for _, r := range []orphan.Report{{Host: 1, TrashGrace: time.Hour}, {Host: 2, TrashGrace: time.Minute}, removed} {
			if err := r.Write(t.Context(), store); err != nil {
				t.Fatal(err)
			}
		}
		if grace, err := TrashGrace(t.Context(), m, store); grace != time.Minute || err != nil {
			t.Errorf("%v, %v", grace, err)
		}
	})
}
