package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// driveFault fails the requests that begin below an offset.
type driveFault struct {
	readsBelow, writesBelow int64
	flushes                 bool
	cause                   error
	sparesLabels            bool // from failed writes
	dropsFirst              bool // writes to the first block succeed without an effect
}

type faultyDrive struct {
	blockdev.IO
	fault *atomic.Pointer[driveFault]
}

func (d faultyDrive) ReadAt(p []byte, off int64) (int, error) {
	if f := d.fault.Load(); f != nil && off < f.readsBelow {
		return 0, f.cause
	}
	return d.IO.ReadAt(p, off)
}

func (d faultyDrive) WriteAt(p []byte, off int64) (int, error) {
	switch f := d.fault.Load(); {
	case f == nil:
	case f.dropsFirst && off == 0:
		return len(p), nil
	case f.sparesLabels && (off < label.AreaBytes || off >= testDiskBytes-label.AreaBytes):
	case off < f.writesBelow:
		return 0, f.cause
	}
	return d.IO.WriteAt(p, off)
}

func (d faultyDrive) Flush() error {
	if f := d.fault.Load(); f != nil && f.flushes {
		return f.cause
	}
	return nil
}

// watched is a host with one disk that has pieces. The test takes the watcher's steps.
type watched struct {
	*disks
	t     *testing.T
	fault atomic.Pointer[driveFault]
}

func newWatched(t *testing.T) *watched {
	w := &watched{disks: testDisks(t, 1), t: t}
	w.missing = func(stripe.Missed) bool { return true }
	w.restart()
	w.cfg.ClaimBlank = false
	for i := range byte(20) {
		if err := w.put(i); err != nil {
			t.Fatal(err)
		}
	}
	return w
}

func (w *watched) restart() {
	w.disks = w.again(w.t)
	w.machine.Device = func(_ string, file blockdev.IO) blockdev.IO { return faultyDrive{file, &w.fault} }
	if err := openDisks(w.t.Context(), w.disks); err != nil {
		w.t.Fatal(err)
	}
}

func (w *watched) put(stripe byte) error {
	p := aPiece(w.slots[0].id)
	p.Stripe[0] = stripe
	return w.pieces.PutPiece(w.t.Context(), p)
}

func (w *watched) clear() { w.clearAfter(w.report()[0]) }

// clearAfter delivers a command that was given when the leader had that report.
func (w *watched) clearAfter(seen placement.Disk) {
	m := &topology.Map{Disks: []topology.Disk{{ID: w.slots[0].id, Cleared: time.Now(), ClearedStamps: seen.FaultStamps}}}
	w.maps = func() *topology.Map { return m }
	w.applyClear(w.slots[0])
}

func (w *watched) zero(from, to int64) {
	file, err := os.OpenFile(w.cfg.Disks[0], os.O_WRONLY, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	defer file.Close()
	if err := unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, to-from); err != nil {
		w.t.Fatal(err)
	}
}

// step is one of the watcher at which all its timers are due.
func (w *watched) step() {
	s := w.slots[0]
	s.sampled = time.Time{}
	if !s.retry.at.IsZero() {
		s.retry.at = time.Now()
	}
	if s.disk == nil {
		w.seek(w.t.Context(), s, seekEvery)
	} else {
		w.updateMode(w.t.Context(), s, s.disk, s.wal, true)
	}
}

// look takes a step, and checks the heartbeat.
func (w *watched) look(state diskstate.State, failed, readable bool) {
	w.t.Helper()
	w.step()
	if r := w.report()[0]; r.Condition.State != state || r.Failed != failed || r.Condition.Readable != readable {
		w.t.Fatalf("failed %v, %+v; want %v, failed %v, readable %v", r.Failed, r.Condition, state, failed, readable)
	}
	if err := w.put(99); (err != nil) != failed {
		w.t.Fatalf("a write: %v", err)
	}
	if !failed || state == diskstate.ReadOnly {
		w.wantPiece(w.t, aPiece(w.slots[0].id))
	}
}

func TestADiskThatRejectsWritesServesReadsAndReturns(t *testing.T) {
	for name, fault := range map[string]*driveFault{
		"protected": {writesBelow: testDiskBytes, cause: unix.EPERM},
		"writes":    {writesBelow: testDiskBytes, cause: unix.EIO},
		"data area": {writesBelow: testDiskBytes, sparesLabels: true, cause: unix.EIO},
		"flushes":   {flushes: true, cause: unix.EIO},
	} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", restart), func(t *testing.T) {
				w := newWatched(t)
				w.fault.Store(fault)
				w.put(50)
				w.look(diskstate.ReadOnly, true, true)
				if restart {
					w.restart()
				}
				w.look(diskstate.ReadOnly, true, true)
				w.fault.Store(nil)
				if fault.sparesLabels { // its failed writes count as faults of the medium
					w.step()
					if err := w.put(51); err != nil {
						t.Error(err)
					}
					return
				}
				w.look(diskstate.Healthy, false, false)
			})
		}
	}
}

func TestADiskThatKeepsFailingIsFlappingUntilItIsCleared(t *testing.T) {
	w := newWatched(t)
	for _, after := range []diskstate.State{diskstate.Healthy, diskstate.Healthy, diskstate.Flapping} {
		w.fault.Store(&driveFault{readsBelow: testDiskBytes, writesBelow: testDiskBytes, flushes: true, cause: unix.EIO})
		w.look(diskstate.Failed, true, false)
		w.fault.Store(nil) // before any search has missed it
		w.look(after, false, false)
		w.restart()
	}
	if r := w.report()[0]; !r.Condition.Failing || r.ReadErrors < 3 {
		t.Errorf("after a restart: %+v", r)
	}
	w.clear()
	w.look(diskstate.Healthy, false, false)
}

func TestBadSectorsUnderLabelsCostNothing(t *testing.T) {
	for _, writesBelow := range []int64{0, label.AreaBytes} {
		w := newWatched(t)
		w.fault.Store(&driveFault{readsBelow: label.AreaBytes, writesBelow: writesBelow, cause: unix.EIO})
		w.look(diskstate.BadSectors, false, false)
		w.restart()
		w.look(diskstate.BadSectors, false, false)
	}
}

func TestOverwritingADisk(t *testing.T) {
	const area, end = label.AreaBytes, testDiskBytes
	for name, c := range map[string]struct {
		zeroed           [][2]int64
		state            diskstate.State
		failed, readable bool
	}{
		"one label":   {[][2]int64{{0, 4096}}, diskstate.Corrupting, false, false},
		"one end":     {[][2]int64{{0, area}}, diskstate.Overwritten, false, false},
		"all labels":  {[][2]int64{{0, area}, {end - area, end}}, diskstate.Overwritten, false, false},
		"all records": {[][2]int64{{area, end - area}}, diskstate.Overwritten, true, true},
		"everything":  {[][2]int64{{0, end}}, diskstate.Overwritten, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWatched(t)
			for _, r := range c.zeroed {
				w.zero(r[0], r[1])
			}
			w.look(c.state, c.failed, c.readable)
			if !c.failed || c.readable {
				w.restart()
			}
			if r := w.report()[0]; r.Failed != c.failed {
				t.Errorf("the first report after a restart: %+v", r)
			}
			w.look(c.state, c.failed, c.readable)
		})
	}
}

func TestAnOverwrittenDiskIsRefilledOnceItIsCleared(t *testing.T) {
	w := newWatched(t)
	for range 2 { // the next erasure is noticed like the first
		w.zero(label.AreaBytes, testDiskBytes*3/4) // the log's anchors stay, and so does its index
		w.look(diskstate.Overwritten, true, true)
		w.clear()
		for range 3 {
			w.step()
			if r := w.report()[0]; r.Failed {
				t.Fatalf("after it was cleared: %+v", r.Condition)
			}
		}
		for i := range byte(20) {
			if err := w.put(i); err != nil {
				t.Fatal(err)
			}
		}
		w.clear()
		w.step()
		w.wantPiece(t, aPiece(w.slots[0].id))
	}
}

func TestALabelThatCannotBeRepairedCountsOnce(t *testing.T) {
	w := newWatched(t)
	w.zero(0, 4096)
	w.fault.Store(&driveFault{dropsFirst: true})
	for range 3 {
		w.look(diskstate.Corrupting, false, false)
	}
	if n := w.report()[0].CorruptRecords; n != 1 {
		t.Errorf("%d corrupt records, want 1", n)
	}
}

func TestSearchesDoNotReadOpenDisks(t *testing.T) {
	w := newWatched(t)
	w.machine.Device = func(_ string, file blockdev.IO) blockdev.IO {
		t.Error("a search has read the disk")
		return file
	}
	w.seek(t.Context(), &slot{id: ashlar.DiskID{1}}, seekEvery)
	w.keepForReads(w.slots[0], diskstate.ReadOnly, "worn out")
	w.seekNew(t.Context())
}

func TestClearingEndsTheReportOfLostRecords(t *testing.T) {
	w := newWatched(t)
	w.retire(w.slots[0], "stopped")
	w.zero(label.AreaBytes, testDiskBytes*3/4)
	w.restart()
	if w.report()[0].LostRecords == 0 {
		t.Fatal("no records were lost")
	}
	w.clear()
	if n := w.report()[0].LostRecords; n != 0 {
		t.Errorf("%d lost records after the disk was cleared", n)
	}
}

func TestMetricsDescribeTheReplacement(t *testing.T) {
	for _, pulled := range []bool{false, true} {
		w := newWatched(t)
		if pulled {
			w.retire(w.slots[0], "pulled")
		}
		path := filepath.Join(t.TempDir(), "new.disk")
		if err := blockdev.Create(path, 96*ashlar.MiB, true); err != nil {
			t.Fatal(err)
		}
		disk, err := diskmgr.Claim(t.Context(), path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: w.cluster}, Name: "h/d01"})
		if err != nil {
			t.Fatal(err)
		}
		disk.Close()
		w.cfg.Disks = append(w.cfg.Disks, path)
		w.seekNew(t.Context())
		h, told := &Host{cfg: *w.cfg, disks: w.disks}, w.report()
		h.told.Store(&placement.Report{Disks: told})
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(h.Collector())
		families, err := registry.Gather()
		var capacity uint64
		for _, family := range families {
			if family.GetName() == "ashlar_disk_capacity_bytes" {
				capacity = uint64(family.Metric[0].GetGauge().GetValue())
			}
		}
		if err != nil || capacity != told[1].CapacityBytes {
			t.Errorf("pulled %v: a capacity of %d, want %d: %v", pulled, capacity, told[1].CapacityBytes, err)
		}
	}
}

func TestTheSameDamageIsNotQueuedAgainAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s slot
		meet := func(offset int64, want int) {
			t.Helper()
			s.noteDamage(segment.Damage{Piece: segment.Info{Bytes: 1}, Offset: offset, Unreadable: true})
			if got := len(s.damaged.pieces); got != want {
				t.Errorf("%d pieces are queued, want %d", got, want)
			}
		}
		meet(0, 1)
		meet(0, 1)
		meet(4096, 2) // the repaired piece is damaged too
		time.Sleep(requeueAfter)
		meet(0, 3)
	})
}
