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

func wantRestoredAt(r *shardRig, want time.Time, wantExact bool) {
	r.t.Helper()
	if got, exact := r.s.Map().RestoredAt(); exact != wantExact || !got.Equal(want) {
		r.t.Errorf("restored at %v (exact: %t), want %v (%t)", got, exact, want, wantExact)
	}
}

func TestRecoveriesKeepTheTimeOfARestore(t *testing.T) {
	for _, restored := range []string{"never", "by this release", "by version 5", "and released by version 5"} {
		for first := range generationRaisers {
			for second := range generationRaisers {
				t.Run(restored+", "+first+", "+second, func(t *testing.T) {
					r := newShardRig(t, 1)
					r.settle()
					var want time.Time
					exact := restored != "and released by version 5"
					if restored != "never" {
						m := restoreOnto(r, r.now.Add(-time.Hour), r.s.Map())
						if restored != "by this release" {
							m.Restore.At, m.Restore.Dated = time.Time{}, false
						}
						if !exact {
							m.Restore.Created, m.Restore.Adopted = time.Time{}, time.Time{}
						}
						r.s, want = New(r.s.cfg, m, r.now), r.now
					}
					wantRestoredAt(r, want, exact)
					for _, name := range []string{first, second} {
						r.now = r.now.Add(time.Hour)
						generationRaisers[name](r)
						if got := r.s.Map().Generation; got != uint64(r.now.UnixMicro()) {
							t.Fatalf("%s leaves the generation %d", name, got)
						}
						wantRestoredAt(r, want, exact)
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
		wantRestoredAt(r, r.now, true)
	}
}

// Only Created and Adopted have the time of a restore by version 5, and these changes overwrite them.
func TestTheTimeOfARestoreOutlastsItsKeptPieces(t *testing.T) {
	for name, change := range map[string]func(*shardRig){
		"a release":          func(r *shardRig) { r.must(r.s.Release(r.s.Map().Restore.Backup)) },
		"keeping all pieces": func(r *shardRig) { r.s.keepUnreferenced(r.now, recoveryID) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newShardRig(t, 1)
			r.settle()
			m, restored := restoreOnto(r, r.now.Add(-time.Hour), r.s.Map()), r.now
			m.Restore.At, m.Restore.Dated = time.Time{}, false
			r.s, r.now = New(r.s.cfg, m, r.now), r.now.Add(time.Hour)
			change(r)
			wantRestoredAt(r, restored, true)
		})
	}
}

// Without a bound, every recovery of a shard that was added since would need consent.
func TestARestoreByVersion3PrecedesTheUpgrade(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	m := r.s.Map().Clone()
	m.Restore, m.Generation = topology.Restore{Backup: ashlar.NewID(), Run: ashlar.NewID(), Shards: 1}, 0
	r.s = New(r.s.cfg, m, r.now)
	upgraded := r.now
	for range 2 {
		r.s.Tick(r.now)
		wantRestoredAt(r, upgraded, false)
		r.now = r.now.Add(time.Second)
	}
}
