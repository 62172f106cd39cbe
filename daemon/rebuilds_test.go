package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/trash"
	"ashlar/placement/topology"
)

func TestHeartbeatsAreQuickOnlyAtTheStartAndEndOfARebuild(t *testing.T) {
	c := memdisks.New(3, []topology.DiskNum{0, 1})
	var beats rebuildBeats
	want := func(when string, piecesLeft, queued uint64, want int) {
		quick := 0
		for range 100 {
			if beats.quick(c.Map(), piecesLeft, queued) {
				quick++
			}
		}
		if quick != want {
			t.Errorf("%s: %d quick heartbeats, want %d", when, quick, want)
		}
	}
	c.Move(0, 0, 2)
	want("during a move", 0, 0, 0)
	c.SetState(topology.DiskOut, 0)
	want("with nothing to rebuild", 0, 0, quickBeats)
	want("while its pieces are listed", 1, 0, 0)
	want("when the work begins", 1, 1, quickBeats)
	want("while the queue is empty", 1, 0, 0)
	want("during the rebuild", 1, 1, 0)
	want("after it", 0, 0, quickBeats)
	c.Edit(func(m *topology.Map) {
		for len(m.Hosts) <= quickHostsMax {
			m.Hosts = append(m.Hosts, topology.Host{ID: ashlar.HostID(len(m.Hosts) + 1)})
		}
	})
	beats = rebuildBeats{}
	want("in a large cluster", 0, 0, 0)
}

func TestARebuildFindsTheStripesOfTheTrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newLargeKey(t)
		k.rows = metatest.NewModel()
		lookup := &trashed{host: k.Host}
		write := ashlar.NewStripeID(ashlar.BucketID{}, "k", 0, 0, k.extent.Write).Write()
		if !lookup.due(t.Context(), write).IsZero() {
			t.Error("live data counts as trash")
		}
		put, err := trash.Row(trash.Entry{Key: "k", Dropped: time.Now(), Extents: []ashlar.Extent{k.extent, {Write: ashlar.JournalWrite}}})
		if err == nil {
			err = k.rows.Commit(t.Context(), 0, &meta.Txn{ID: ashlar.RequestID{1}, Puts: []meta.Put{put}})
		}
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(trashedAgeMax + time.Second)
		if lookup.due(t.Context(), write).IsZero() || !lookup.due(t.Context(), write+1).IsZero() || len(lookup.writes) != 1 {
			t.Errorf("the trash has %v, want only %v", lookup.writes, write)
		}
	})
}
