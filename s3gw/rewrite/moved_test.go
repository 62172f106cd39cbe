package rewrite

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// watched calls before for each scan.
type watched struct {
	meta.Store
	before func(ashlar.ShardID, meta.ScanRequest)
}

func (w watched) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	w.before(shard, req)
	return w.Store.Scan(ctx, shard, req)
}

// newMovingRig returns a rig whose partitions can move. The scans of its gateways are watched, and those of its Store are not.
func newMovingRig(t *testing.T, before func(ashlar.ShardID, meta.ScanRequest)) *rig {
	r := newRig(t)
	r.change(func() {
		r.m.PartitionsMove, r.m.PartitionsMoved, r.m.Level, r.m.Settings.MoveBytes = true, true, topology.CurrentLevel(), 1<<30
	})
	r.Meta = watched{r.Meta, before}
	return r
}

// moveAll moves the partitions of the bucket to a shard.
func (r *rig) moveAll(to ashlar.ShardID) {
	ctx := context.WithoutCancel(r.t.Context())
	b, err := r.Store.HeadBucket(ctx, "b")
	var list *store.Partitions
	if err == nil {
		list, err = r.Store.Partitions(ctx, "b")
	}
	for number := 0; err == nil && number < len(list.Partitions); number++ {
		if err = r.Store.MovePartition(ctx, "b", number, to); err == nil {
			err = r.Store.Relocate(ctx, b.ID)
		}
	}
	if err != nil {
		r.t.Error(err)
	}
}

func isWalk(req meta.ScanRequest) bool { return bytes.Equal(req.Start, []byte{row.KindObject}) }

func TestJobEndsAlthoughPartitionsMoveInEveryRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r *rig
		var moves, readings atomic.Int32
		r = newMovingRig(t, func(shard ashlar.ShardID, req meta.ScanRequest) {
			if req.Start[0] == row.KindBucket {
				readings.Add(1)
			}
			if shard == 0 && isWalk(req) && r.widened() == objects && moves.Load() < 10 {
				r.moveAll(ashlar.ShardID(moves.Add(1) % 3))
			}
		})
		r.start(wide)
		for range 3 {
			r.gateway()
		}
		if report := r.after(time.Minute); report.State != Finished || r.widened() != objects || moves.Load() == 0 || moves.Load() > 2 || readings.Load() != 1 {
			t.Errorf("%+v, %d objects after %d rounds with moves and %d readings of the directory", report, r.widened(), moves.Load(), readings.Load())
		}
	})
}

// The bucket leaves shard 0 before the walk there, and reaches shard 1 after the walk there.
func TestJobFindsVersionsThatPassBothWalks(t *testing.T) {
	for name, then := range map[string]func(r *rig, req meta.ScanRequest) (done bool){
		"nothing": func(*rig, meta.ScanRequest) bool { return true },
		"another move just before they are read": func(r *rig, req meta.ScanRequest) bool {
			reads := req.Start[0] == row.KindObject && !isWalk(req)
			if reads {
				r.moveAll(2)
			}
			return reads
		},
		"a gateway of version 4 stores the progress": func(r *rig, _ meta.ScanRequest) bool {
			r.editProgress(1, func(p *progress) { p.Start = start{} })
			return true
		},
		"a recovery has set the versions back": func(r *rig, _ meta.ScanRequest) bool {
			r.editProgress(1, func(p *progress) { p.Start.Version = 1 << 40 })
			r.change(func() { r.m.Generation++ })
			return true
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r *rig
			var armed, passed, done atomic.Bool
			turn := make(chan struct{}, 1)
			r = newMovingRig(t, func(shard ashlar.ShardID, req meta.ScanRequest) {
				if shard == 0 && isWalk(req) && armed.CompareAndSwap(true, false) {
					time.Sleep(time.Second) // the other walks end
					r.moveAll(1)
					passed.Store(true)
				}
				if passed.Load() {
					turn <- struct{}{}
					done.Store(done.Load() || then(r, req))
					<-turn
				}
			})
			r.moveAll(0)
			r.start(wide)
			armed.Store(true)
			r.gateway()
			if report := r.after(time.Minute); report.State != Finished || r.widened() != objects || !done.Load() {
				t.Errorf("then %s (%t): %+v, %d objects", name, done.Load(), report, r.widened())
			}
		})
	}
}

func (r *rig) editProgress(shard ashlar.ShardID, edit func(*progress)) {
	var p progress
	version, err := r.read(r.t.Context(), shard, progressKey, &p)
	edit(&p)
	if err != nil || !p.Done || r.write(r.t.Context(), shard, progressKey, version, p) != nil {
		r.t.Errorf("the progress %+v cannot be changed: %v", p, err)
	}
}

func TestPartitionsThatMovedBeforeARoundAreReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var again sync.Once
		r := newMovingRig(t, func(_ ashlar.ShardID, req meta.ScanRequest) {
			if req.Start[0] == row.KindObject && !isWalk(req) {
				again.Do(func() { t.Errorf("the end of a round reads %q", req.Start) })
			}
		})
		r.moveAll(1)
		r.start(wide)
		r.gateway()
		if report := r.after(time.Minute); report.State != Finished {
			t.Errorf("%+v", report)
		}
	})
}

func TestTheReportShowsTheEndOfARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		r := newMovingRig(t, func(_ ashlar.ShardID, req meta.ScanRequest) {
			if req.Start[0] == row.KindBucket && slow.Load() {
				time.Sleep(2 * silentAfter) // which also exceeds the deadline of the scan
			}
		})
		r.start(wide)
		slow.Store(true)
		r.gateway()
		if report := r.after(3 * silentAfter / 2); report.State != Running || report.Waiting != "" {
			t.Errorf("during the search: %+v", report)
		}
		if report := r.after(silentAfter); !strings.Contains(report.Waiting, "list of buckets") {
			t.Errorf("after its failure: %+v", report)
		}
		slow.Store(false)
		if r.after(3*silentAfter).State != Finished {
			t.Error("the job does not end")
		}
	})
}
