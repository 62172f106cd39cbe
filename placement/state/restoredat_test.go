package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// restoreOnto returns the map of an empty quorum that has taken a map over, as it is once the rows are back.
func restoreOnto(r *shardRig, created time.Time, saved *topology.Map) *topology.Map {
	s := New(r.s.cfg, nil, r.now)
	r.must(s.Restore(r.now, created, ashlar.NewID(), ashlar.NewID(), saved))
	m := s.Map()
	m.Shards, m.Restore.Importing = saved.Clone().Shards, false
	return m
}

// generationRaisers are all the ways in which a map gets a later generation without the restore of a backup.
var generationRaisers = map[string]func(*shardRig){
	"a recovery of a shard": func(r *shardRig) { r.s.restart(r.now, 0, recoveryID, r.s.Map().Shards[0]) },
	"a recovery from the data disks": func(r *shardRig) {
		r.s = New(r.s.cfg, restoreOnto(r, topology.KeepAll, r.s.Map()), r.now)
	},
	"an accepted rollback": func(r *shardRig) {
		r.s.older = true
		r.must(r.s.AcceptRollback(r.now, 0, recoveryID))
	},
	"a heartbeat": func(r *shardRig) {
		r.s.recall(Heartbeat{Cluster: r.s.Map().Cluster, Generation: uint64(r.now.UnixMicro())})
	},
	"a newer map": func(r *shardRig) {
		saved := r.s.Map().Clone()
		saved.Generation = uint64(r.now.UnixMicro())
		r.must(r.s.Adopt(r.now, saved))
	},
}

func wantRestoredAt(r *shardRig, want time.Time) {
	r.t.Helper()
	if got, known := r.s.Map().RestoredAt(); !known || !got.Equal(want) {
		r.t.Errorf("restored at %v (known: %t), want %v", got, known, want)
	}
}

func TestRecoveriesKeepTheTimeOfARestore(t *testing.T) {
	for _, restored := range []string{"never", "by this release", "by version 5"} {
		for first := range generationRaisers {
			for second := range generationRaisers {
				t.Run(restored+", "+first+", "+second, func(t *testing.T) {
					r := newShardRig(t, 1)
					r.settle()
					var want time.Time
					if restored != "never" {
						m := restoreOnto(r, r.now.Add(-time.Hour), r.s.Map())
						if restored == "by version 5" {
							m.Restore.At, m.Restore.Dated = time.Time{}, false
						}
						r.s, want = New(r.s.cfg, m, r.now), r.now
					}
					wantRestoredAt(r, want)
					for _, name := range []string{first, second} {
						r.now = r.now.Add(time.Hour)
						generationRaisers[name](r)
						if got := r.s.Map().Generation; got != uint64(r.now.UnixMicro()) {
							t.Fatalf("%s leaves the generation %d", name, got)
						}
						wantRestoredAt(r, want)
					}
				})
			}
		}
	}
}

// The quorum's own generation is from before that restore, so it says nothing about its time.
func TestAnOlderQuorumLearnsTheTimeOfARestore(t *testing.T) {
	for _, dated := range []bool{true, false} {
		r := newShardRig(t, 1)
		r.settle()
		r.s = New(r.s.cfg, restoreOnto(r, r.now, r.s.Map()), r.now)
		r.now = r.now.Add(time.Hour)
		saved := restoreOnto(r, r.now, r.s.Map())
		if !dated {
			saved.Restore.At, saved.Restore.Dated = time.Time{}, false
		}
		r.must(r.s.Adopt(r.now, saved))
		wantRestoredAt(r, r.now)
	}
}
