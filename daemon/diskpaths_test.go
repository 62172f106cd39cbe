package daemon

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	placehealth "ashlar/placement/health"
)

// dualPorted is a host with one disk that has a piece. The file second stands for another path to its drive.
type dualPorted struct {
	*disks
	t                    *testing.T
	first, second, clone string
	piece                *wire.Piece
	drive                *os.File
	faults               map[string]*atomic.Pointer[driveFault]
	reads                atomic.Int64 // through the second path
}

// port serves a path from the drive's file.
type port struct {
	blockdev.IO
	h *dualPorted
}

func (p port) ReadAt(b []byte, off int64) (int, error) {
	p.h.reads.Add(1)
	return p.h.drive.ReadAt(b, off)
}

func (p port) WriteAt(b []byte, off int64) (int, error) { return p.h.drive.WriteAt(b, off) }

var deadPath = &driveFault{readsBelow: testDiskBytes, writesBelow: testDiskBytes, flushes: true, cause: unix.EIO}

func newDualPorted(t *testing.T) *dualPorted {
	h := &dualPorted{disks: testDisks(t, 1), t: t}
	h.first = h.cfg.Disks[0]
	h.second, h.clone = h.first+".second", h.first+".clone"
	h.faults = map[string]*atomic.Pointer[driveFault]{h.first: {}, h.second: {}, h.clone: {}}
	h.missing = func(stripe.Missed) bool { return true }
	var err error
	h.drive, err = os.OpenFile(h.first, os.O_RDWR, 0)
	h.must(errors.Join(err, blockdev.Create(h.second, testDiskBytes, true)))
	t.Cleanup(func() { h.drive.Close() })
	h.start(h.first)
	h.cfg.ClaimBlank = false
	h.piece = aPiece(h.slots[0].id)
	h.must(h.pieces.PutPiece(t.Context(), h.piece))
	return h
}

func (h *dualPorted) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *dualPorted) start(paths ...string) {
	h.disks = h.again(h.t)
	h.cfg.Disks = paths
	h.machine.Device = func(path string, file blockdev.IO) blockdev.IO {
		if path == h.second {
			file = port{file, h}
		}
		return faultyDrive{file, h.faults[path]}
	}
	h.must(openDisks(h.t.Context(), h.disks))
}

func (h *dualPorted) makeClone() {
	content, err := os.ReadFile(h.first)
	h.must(errors.Join(err, os.WriteFile(h.clone, content, 0o600)))
}

// look has the host search for new disks, and then each watcher look at its disk.
func (h *dualPorted) look() {
	h.seekNew(h.t.Context())
	for _, s := range h.all() {
		if s.disk == nil {
			h.seek(h.t.Context(), s, seekEvery)
		} else {
			h.updateMode(h.t.Context(), s, s.disk, s.wal, true)
		}
	}
}

// cut fails a path until its disk is closed, and lets the watcher search.
func (h *dualPorted) cut(path string) {
	h.t.Helper()
	h.faults[path].Store(deadPath)
	for n := 0; h.slots[0].disk != nil; n++ {
		if n == 20 {
			h.t.Fatal("the disk stays open")
		}
		h.look()
	}
	h.seek(h.t.Context(), h.slots[0], 1)
}

// want checks where the disk serves, and which clones are reported.
func (h *dualPorted) want(path string, clones ...string) {
	h.t.Helper()
	if r := h.report(); len(r) != 1 || r[0].Failed != (path == "") || path != "" && r[0].Drive.Path != path {
		h.t.Fatalf("want one disk at %q: %+v", path, r)
	}
	isClone := func(report, path string) bool {
		return strings.HasPrefix(report, path+": "+placehealth.CloneOf+"h/d01")
	}
	if !slices.EqualFunc(h.unused(), clones, isClone) {
		h.t.Fatalf("want the clones %q: %q", clones, h.unused())
	}
	if path != "" {
		h.wantPiece(h.t, h.piece)
	}
}

func TestADriveWithTwoPathsIsOpenedOnceAndFailsOver(t *testing.T) {
	h := newDualPorted(t)
	epoch := h.slots[0].disk.Label().OwnerEpoch
	for _, patterns := range [][]string{{h.first, h.second}, {h.first + "*"}} {
		h.faults[h.second].Store(nil)
		h.start(patterns...)
		h.look()
		h.want(h.first)
		if got := h.slots[0].disk.Label().OwnerEpoch; got != epoch+1 {
			t.Errorf("it was opened %d times", got-epoch)
		}
		reads := h.reads.Load()
		h.look()
		if h.reads.Load() != reads {
			t.Error("searches read the drive through its second path")
		}
		h.cut(h.first)
		h.want(h.second)
		h.faults[h.first].Store(nil)
		h.look()
		h.cut(h.second)
		h.want(h.first)
		epoch += 3
	}
}

func TestASecondPathIsHeldUntilItsDiskIsClosed(t *testing.T) {
	h := newDualPorted(t)
	h.start(h.first, h.second)
	h.look()
	file, err := os.Open(h.second)
	h.must(err)
	defer file.Close()
	if unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		t.Error("somebody could write to the drive")
	}
	h.close()
	h.must(unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB))
}

func TestAPathThatTheSearchHasMissedIsNotOpened(t *testing.T) {
	h := newDualPorted(t)
	h.cfg.Disks = []string{h.first, h.second}
	late := &slot{path: h.second, named: true}
	h.slots = append(h.slots, late)
	if err := h.open(t.Context(), late); !ashlar.Is(err, ashlar.Busy) {
		t.Fatalf("the second opening: %v", err)
	}
	h.look()
	h.want(h.first)
}

func TestAnotherOwnerKeepsADiskThatLosesAPath(t *testing.T) {
	h := newDualPorted(t)
	h.start(h.first, h.second)
	h.look()
	h.must(blockdev.Create(h.clone, testDiskBytes, true))
	other, err := diskmgr.Open(h.clone, diskmgr.OpenOptions{Wrap: func(file blockdev.IO) blockdev.IO { return port{file, h} }})
	h.must(err)
	defer other.Close()
	h.look()
	h.cut(h.first)
	h.look()
	h.want("")
	h.must(other.CheckOwner())
}

func TestACloneIsNoSecondPath(t *testing.T) {
	for name, add := range map[string]func(*dualPorted){
		"of the open disk":   func(h *dualPorted) { h.makeClone(); h.cfg.Disks = []string{h.clone, h.first} },
		"of the closed disk": func(h *dualPorted) { h.close(); h.makeClone(); h.start(h.clone, h.first) },
		"older":              func(h *dualPorted) { h.makeClone(); h.start(h.first); h.start(h.clone, h.first) },
	} {
		t.Run(name, func(t *testing.T) {
			h := newDualPorted(t)
			add(h)
			h.look()
			h.look()
			h.want(h.first, h.clone)
			h.cut(h.first)
			h.look()
			h.want("", h.clone)
			h.start(h.clone) // the operator's choice
			h.want(h.clone)
		})
	}
}

func TestTheReportOfACloneEndsWithIt(t *testing.T) {
	h := newDualPorted(t)
	h.makeClone()
	h.start(h.first, h.first+".c*")
	h.look()
	h.want(h.first, h.clone)
	h.must(os.Remove(h.clone))
	h.look()
	h.want(h.first)
}
