package rebuildtest

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func workOf(all []arrival) (w health.Work) {
	for _, a := range all {
		w = w.Plus(health.Work{Bytes: uint64(a.bytes), Pieces: 1})
	}
	return w
}

// listsOneMove reports whether exactly that is left: in total, for one source, and for one target.
func listsOneMove(l health.Listed, positions float64, left health.Work) bool {
	for _, d := range l.Disks {
		if d != (health.DiskListed{Positions: positions, Bytes: left.Bytes}) {
			return false
		}
	}
	return len(l.Disks) == 2 && l.Positions == positions && l.Left == left
}

func TestHostsCountWhatIsLeft(t *testing.T) {
	for state, pieces := range map[topology.DiskState]int{topology.DiskUp: 500, topology.DiskOut: 5000} { // more than repair queues
		synctest.Test(t, func(t *testing.T) {
			const groups = 16
			r := newRig(t, 1, 7, 6, 7, groups)
			r.fill(pieces-100, copies, 100, true)
			r.fill(100, coded, 16*ashlar.KiB, true)
			var appends atomic.Int64
			resume := make(chan struct{})
			r.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append && appends.Add(1) > int64(pieces/10) {
					<-resume
				}
				return nil
			})
			r.reassign(state)
			r.start()
			time.Sleep(2 * time.Second)
			got, done := r.listed(), len(r.await(1))
			close(resume)
			if want := workOf(r.await(pieces)[done:]); !listsOneMove(got, groups, want) {
				t.Errorf("from a disk that is %v: %+v, want %+v", state, got, want)
			}
			time.Sleep(time.Second)
			if got := r.listed(); !listsOneMove(got, groups, health.Work{}) {
				t.Errorf("from a disk that is %v, in the end: %+v", state, got)
			}
		})
	}
}

// checkPredicted compares the rate after the slow start with the one that estimates assume.
func (r *rig) checkPredicted(all []arrival) {
	all = all[len(all)/4:]
	work := workOf(all)
	effort := work.Effort()
	if r.Map().Live(0) {
		effort += work.Bytes // a move reads back
	}
	got, want := rate(all), health.HardDiskRate/1e6*float64(work.Bytes)/float64(effort)
	r.t.Logf("%.0f MB/s after the start; estimates assume %.0f", got, want)
	if got > 2*want || got < want/2 {
		r.t.Error("adjust the constants of health.Work")
	}
}

func TestTimeOfTinyPiecesIsPredicted(t *testing.T) {
	integrationtest.Slow(t, "fills hard disks")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		const pieces = 1500
		r := newServer(t, 1, 16*ashlar.MiB)
		r.fill(pieces, copies, 4*ashlar.KiB, true)
		r.reassign(topology.DiskUp)
		r.start()
		r.checkPredicted(r.await(pieces))
	})
}
