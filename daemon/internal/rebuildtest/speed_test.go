package rebuildtest

import (
	"context"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

// refill puts a blank disk in the place of the new one.
func (r *rig) refill(state topology.DiskState) {
	r.stop()
	r.replaceDrive(6)
	r.arrivals = nil
	r.SetState(state, 0)
	r.start()
}

func TestSmallPiecesShareSeeksAndFlushes(t *testing.T) {
	integrationtest.Slow(t, "fills hard disks")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		const pieces = 1000
		r := newServer(t, 1, 64*ashlar.MiB)
		r.fill(pieces, copies, 64*ashlar.KiB, false)
		r.reassign(topology.DiskUp)
		for _, state := range []topology.DiskState{topology.DiskUp, topology.DiskOut} {
			r.refill(state)
			got := rate(r.await(pieces))
			counts := r.drives[6].model.Counts()
			t.Logf("from a disk that is %v: %.0f MB/s, %+v", state, got, counts)
			if got < 25 || counts.Flushes > 30 {
				t.Error("want 25 MB/s or more, and 30 flushes or fewer")
			}
			r.verify()
			r.checkPredicted(r.await(pieces))
		}
	})
}

func TestLargePiecesTakeWhatClientsLeave(t *testing.T) {
	integrationtest.Slow(t, "fills hard disks")
	defer debug.SetGCPercent(debug.SetGCPercent(10)) // the disks fill a gigabyte, and garbage would double that
	clocktest.WithFakeClock(t, func(t *testing.T) {
		const pieces = 32
		r := newServer(t, 1, 256*ashlar.MiB)
		r.fill(pieces, coded, 16*ashlar.MiB, false)
		r.reassign(topology.DiskOut)
		r.start()
		idle := rate(r.await(pieces))
		r.verify()
		r.checkPredicted(r.await(pieces))

		paused := r.readDuring(func() { time.Sleep(15 * time.Second) })
		var beside []time.Duration
		var busy float64
		for range 3 {
			r.refill(topology.DiskOut)
			beside = append(beside, r.readDuring(func() { busy = rate(r.await(pieces)) })...)
		}
		t.Logf("idle %.0f MB/s; beside clients %.0f MB/s, and their 99th percentile is %v instead of %v", idle, busy, p99(beside), p99(paused))
		if idle < 120 || busy < 30 || p99(beside) > 2*p99(paused) {
			t.Error("want 120 MB/s and 30 MB/s or more, and at most twice the time")
		}
	})
}

// readDuring keeps the disks busy with short reads for a third of their time, and returns how long each took.
func (r *rig) readDuring(f func()) (took []time.Duration) {
	ctx, stop := context.WithCancel(r.t.Context())
	var readers sync.WaitGroup
	var mu sync.Mutex
	readers.Go(func() {
		for ashlar.Sleep(ctx, time.Duration(r.random.ExpFloat64()*float64(4*time.Millisecond))) == nil {
			s, i := r.stripes[r.random.IntN(len(r.stripes))], r.random.IntN(6)
			readers.Go(func() {
				_, g := r.Map().Group(s.ID)
				began := time.Now()
				if r.logs[g.Disks[i]].ReadAt(r.t.Context(), s.Key(i), make([]byte, 4096), 0) == nil {
					mu.Lock()
					defer mu.Unlock()
					took = append(took, time.Since(began))
				}
			})
		}
	})
	f()
	stop()
	readers.Wait()
	return took
}

func p99(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)*99/100]
}

// A piece of 4 KiB stands for one of 4 MiB, in the time of the disks and in the memory of the hosts.
func TestMoreDisksRebuildFaster(t *testing.T) {
	const pieces, scale = 1500, 1024
	rates := map[int]float64{}
	for _, disks := range []int{12, 60} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, 1, disks, disks, 6, 1024)
			r.memoryBytes /= scale
			r.fill(pieces, coded, 16*ashlar.MiB/scale, true)
			models := make([]blockdev.HardDisk, disks)
			r.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append || call.Op == memdisks.Read && slices.Contains(r.Holders(call.Key), call.Disk) {
					models[call.Disk].Read(0, 4*ashlar.MiB)() // a seek and the transfer
				}
				return nil
			})
			r.reassign(topology.DiskOut)
			r.start()
			rates[disks] = scale * rate(r.await(pieces))
		})
	}
	t.Logf("%.0f MB/s with 12 disks, %.0f MB/s with 60", rates[12], rates[60])
	if rates[60] < 3*rates[12] {
		t.Error("want three times the rate or more")
	}
}
