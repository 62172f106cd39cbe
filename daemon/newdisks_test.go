package daemon

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/clocktest"
	"ashlar/segment"
)

// seekNew is one round of watchNew that waits for its disks.
func (d *disks) seekNew(ctx context.Context) (took []*slot) {
	for _, a := range d.findNew(ctx) {
		if d.admit(ctx, a) {
			took = append(took, a.slot)
		}
	}
	return took
}

func TestALateDiskThatIsSlowToOpenHoldsUpNoOther(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		d := testDisks(t, 3)
		d.cfg.Engine = string(blockdev.EnginePread)
		if err := openDisks(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		d.close()
		d.slots = nil
		var openings, took atomic.Int32
		d.machine.LogOptions = func(*segment.Options) {
			if openings.Add(1) == 1 {
				time.Sleep(4 * newEvery)
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		var watcher sync.WaitGroup
		defer watcher.Wait()
		defer cancel()
		watcher.Go(func() { d.watchNew(ctx, func(*slot) { took.Add(1) }) })
		for _, want := range []int32{2, 3} {
			time.Sleep(3 * newEvery)
			if took.Load() != want || openings.Load() != 3 {
				t.Errorf("%d disks are in service after %d openings, want %d after 3", took.Load(), openings.Load(), want)
			}
		}
	})
}

// TestDisksThatComeWhileTheHostRuns claims a disk under a glob, one whose path stands in the
// configuration, and one in the place of a dead disk.
func TestDisksThatComeWhileTheHostRuns(t *testing.T) {
	d := testDisks(t, 2)
	dir := filepath.Dir(d.cfg.Disks[0])
	named := filepath.Join(dir, "named.new")
	d.cfg.Disks = append(d.cfg.Disks, named, filepath.Join(dir, "*.later"))
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.close)
	d.cfg.ClaimBlank = false
	claim := func(path, name string) {
		t.Helper()
		if err := blockdev.Create(path, testDiskBytes, true); err != nil {
			t.Fatal(err)
		}
		disk, err := diskmgr.Claim(t.Context(), path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: d.cluster}, ClusterName: "test", Name: name})
		if err != nil {
			t.Fatal(err)
		}
		if err := disk.Close(); err != nil {
			t.Fatal(err)
		}
	}
	up := func(s *slot, name string) {
		t.Helper()
		if r, known := s.report(); !known || r.Failed || r.Name != name {
			t.Errorf("%s: %+v", name, r)
		}
	}
	if took := d.seekNew(t.Context()); len(took) != 0 {
		t.Fatalf("%d new disks, nobody brought one", len(took))
	}
	claim(filepath.Join(dir, "1.later"), "h/d08")
	took := d.seekNew(t.Context())
	if len(took) != 1 {
		t.Fatalf("%d new disks, want one", len(took))
	}
	up(took[0], "h/d08")

	claim(named, "h/d09")
	waiting := d.slots[2]
	if took := d.seekNew(t.Context()); len(took) != 0 {
		t.Error("the slot of a named path is not used")
	}
	d.seek(t.Context(), waiting, seekEvery)
	up(waiting, "h/d09")

	dead := d.slots[0]
	d.retire(dead, "dead")
	move(t, dead.path, dead.path+".gone")
	claim(dead.path, "h/d01")
	if took = d.seekNew(t.Context()); len(took) != 1 || took[0].id == (ashlar.DiskID{}) || took[0].id == dead.id {
		t.Fatalf("in the place of a dead disk: %v", took)
	}
	up(took[0], "h/d01")
	if took := d.seekNew(t.Context()); len(took) != 0 {
		t.Errorf("%d disks came twice", len(took))
	}
}

// TestBlankDeviceIsNotTheOldDisk puts a blank file in the place of a disk of a test cluster,
// which claims blank ones: it must not continue under the identity of the one before.
func TestBlankDeviceIsNotTheOldDisk(t *testing.T) {
	d := testDisks(t, 2)
	if err := openDisks(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.close)
	s := d.slots[0]
	d.retire(s, "dead")
	move(t, s.path, s.path+".gone")
	if err := blockdev.Create(s.path, testDiskBytes, true); err != nil {
		t.Fatal(err)
	}
	if err := d.open(t.Context(), s); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("a blank device is taken for the dead disk: %v", err)
	}
}
