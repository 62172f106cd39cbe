package daemon

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/probe"
	"ashlar/internal/diskstate"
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
	reads                atomic.Int64            // through the second path
	onRead               atomic.Pointer[func()]  // likewise
	onWrite, onDiscard   atomic.Pointer[func()]  // likewise
	facts                map[string]probe.Device // nil: the drives have no serial numbers
}

// port serves a path from the drive's file.
type port struct {
	blockdev.IO
	h *dualPorted
}

func (p port) ReadAt(b []byte, off int64) (int, error) {
	p.h.reads.Add(1)
	callOnce(&p.h.onRead)
	return p.h.drive.ReadAt(b, off)
}

func (p port) WriteAt(b []byte, off int64) (int, error) {
	callOnce(&p.h.onWrite)
	return p.h.drive.WriteAt(b, off)
}

func (p port) Discard(off, length int64) error {
	callOnce(&p.h.onDiscard)
	return p.IO.Discard(off, length)
}

func callOnce(hook *atomic.Pointer[func()]) {
	if f := hook.Swap(nil); f != nil {
		(*f)()
	}
}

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
	h.t.Helper()
	h.must(h.tryStart(paths...))
}

func (h *dualPorted) tryStart(paths ...string) error {
	h.disks = h.again(h.t)
	h.cfg.Disks = paths
	h.machine.Device = func(path string, file blockdev.IO) blockdev.IO {
		if path == h.second {
			file = port{file, h}
		}
		return faultyDrive{file, h.faults[path]}
	}
	if h.facts != nil {
		h.machine.Describe = func(path string) probe.Device {
			device := h.facts[path]
			device.Path = path
			return device
		}
	}
	return openDisks(h.t.Context(), h.disks)
}

// withSerials is a dualPorted whose drives have identities, and whose disk was in use at the first path.
func withSerials(t *testing.T) *dualPorted {
	h := newDualPorted(t)
	h.facts = map[string]probe.Device{h.first: {Serial: "A", WWN: "1"}, h.second: {Serial: "A", WWN: "1"}, h.clone: {Serial: "B", WWN: "2"}}
	h.start(h.first)
	return h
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

// awaitSecondPath looks until the disk's second path is known, because the first search can miss it.
func (h *dualPorted) awaitSecondPath() {
	h.t.Helper()
	s := h.slots[0]
	for range 20 {
		h.look()
		s.mu.Lock()
		known := s.hasLocked(diskmgr.SecondPath)
		s.mu.Unlock()
		if known {
			return
		}
	}
	h.t.Fatal("the second path stays unknown")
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
	h.cut(h.first)
	h.look()
	h.want("")
	h.must(other.CheckOwner())
	h.slots[0].retry.at = time.Now() // as when the operator clears the fault
	h.look()
	h.want(h.second)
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

func TestACloneWaitsUntilTheOriginalIsDetached(t *testing.T) {
	t.Run("at a start", func(t *testing.T) {
		h := withSerials(t)
		h.close()
		h.makeClone()
		h.faults[h.first].Store(deadPath)
		if err := h.tryStart(h.first, h.clone); err == nil || !strings.Contains(err.Error(), placehealth.CloneOf) {
			t.Fatalf("the start: %v", err)
		}
		h.start(h.clone)
		h.want(h.clone)
	})
	t.Run("during a rescue", func(t *testing.T) {
		h := withSerials(t)
		h.cut(h.first)
		h.makeClone()
		h.cfg.Disks = []string{h.first, h.clone}
		h.look()
		h.want("")
		h.must(os.Remove(h.first))
		delete(h.facts, h.first)
		h.look()
		h.want(h.clone)
	})
}

func TestADriveMayGetAnotherIdentity(t *testing.T) {
	h := withSerials(t)
	h.must(blockdev.Create(h.clone, testDiskBytes, true)) // another drive, in its old enclosure
	h.facts[h.first], h.facts[h.clone] = h.facts[h.clone], h.facts[h.first]
	h.start(h.first, h.clone+"*")
	h.want(h.first)
}

func TestALateOriginalIsNotCalledTheClone(t *testing.T) {
	h := withSerials(t)
	h.makeClone()
	h.start(h.clone)
	h.cfg.Disks = []string{h.clone, h.first}
	h.look()
	h.look()
	if got := h.unused(); len(got) != 1 || !strings.HasPrefix(got[0], h.first+": it is the original") {
		t.Errorf("it reports %q", got)
	}
}

// isSetBack sends heartbeats that the quorum responds to, and reports whether their sequence decreases.
func (h *dualPorted) isSetBack() (decreases bool) {
	sequences, last := setBacks{}, uint64(0)
	for i := range int64(5) {
		now := sequences.replay(h.report(), time.Unix(i, 0))[0].Sequence
		decreases, last = decreases || now < last, now
		h.confirmSetBacks(sequences.takeHeard())
	}
	return decreases
}

func TestAnOriginalIsCheckedAfterItsCloneHasServed(t *testing.T) {
	h := newDualPorted(t)
	loseIndex := func() { h.close(); h.must(os.RemoveAll(h.indexDir(h.piece.Disk))) }
	for name, c := range map[string]struct{ before, after func() }{
		"at once":             {func() {}, func() {}},
		"without its index":   {loseIndex, func() {}},
		"without a heartbeat": {func() {}, func() { h.start(h.first) }},
	} {
		h.makeClone()
		h.start(h.clone)
		h.isSetBack()
		c.before()
		h.start(h.first)
		c.after()
		if !h.isSetBack() {
			t.Errorf("%s: nobody checks it", name)
		}
		c.before()
		h.start(h.first)
		if h.isSetBack() {
			t.Errorf("%s: the next start is a set-back too", name)
		}
	}
}

func TestTheDriveInUseLastComesBeforeANamedClone(t *testing.T) {
	h := withSerials(t)
	h.slots[0].faults.SetDrive("serial A") // as version 6 has recorded it
	h.close()
	h.makeClone()
	h.start(h.clone, h.first+"*")
	h.want(h.first)
}

func TestADiskOpensAfterMultipathHasTakenItsDrive(t *testing.T) {
	for name, shared := range map[string]bool{"own serial number": false, "shared serial number": true} {
		t.Run(name, func(t *testing.T) {
			h := withSerials(t)
			h.close()
			mapper, err := blockdev.Open(h.first)
			h.must(err)
			defer mapper.Close()
			h.facts[h.second] = probe.Device{Serial: "A", SharedSerial: shared, Mapped: true, DriveWWN: "1"}
			h.start(h.second, h.first+"*")
			h.want(h.second)
		})
	}
}

func TestADriveIsNotOpenedWhileItsOtherPathIsBusy(t *testing.T) {
	t.Parallel() // the rejection waits for the lock
	h := withSerials(t)
	h.close()
	old, err := blockdev.Open(h.first)
	h.must(err)
	defer old.Close()
	if err := h.tryStart(h.second, h.first); !ashlar.Is(err, ashlar.Busy) {
		t.Fatalf("the start: %v", err)
	}
	h.must(old.Close())
	h.start(h.second, h.first)
	h.want(h.second)
}

func TestALinkThatHasMovedIsAnotherPath(t *testing.T) {
	h := newDualPorted(t)
	h.start(h.second)
	s, hangs, end, ended := h.slots[0], make(chan struct{}), make(chan struct{}), make(chan error)
	h.onRead.Store(new(func() { close(hangs); <-end }))
	go func() { ended <- s.disk.CheckOwner() }()
	<-hangs
	found := []diskmgr.Sighting{{Label: s.label, Path: h.second}}
	before := s.nextPath(found, true)
	err := errors.Join(os.Remove(h.second), os.Symlink(h.first, h.second))
	after := s.nextPath(found, true)
	close(end)
	h.must(errors.Join(err, <-ended))
	if before != h.second || after != "" {
		t.Errorf("while a request hangs, it opens %q, and %q once the link has moved", before, after)
	}
}

// failWrites makes the path in use reject writes, until the disk serves only reads and its retry is due.
func (h *dualPorted) failWrites(path string) {
	h.t.Helper()
	h.faults[path].Store(&driveFault{writesBelow: testDiskBytes, flushes: true, cause: unix.EIO})
	s := h.slots[0]
	s.disk.Fence("writes fail")
	h.look()
	if s.out != diskstate.ReadOnly {
		h.t.Fatalf("it is %v", s.out)
	}
	s.retry.at = time.Now()
}

func TestADiskLeavesAPathThatOnlyReads(t *testing.T) {
	h := newDualPorted(t)
	h.start(h.first, h.second)
	h.awaitSecondPath()
	h.failWrites(h.first)
	h.look()
	h.want(h.second)
}

func TestADiskKeepsAPathOnWhichARequestHangs(t *testing.T) {
	h := newDualPorted(t)
	h.start(h.first, h.second)
	h.awaitSecondPath()
	h.failWrites(h.first)
	s := h.slots[0]
	disk := s.disk
	s.hung = "a read hangs"
	h.look()
	if s.disk != disk {
		t.Error("the disk was closed")
	}
}

func TestADiskStaysReadableWhileADiscardHangs(t *testing.T) {
	for _, writesAgain := range []bool{false, true} {
		h := newDualPorted(t)
		h.start(h.second)
		h.cfg.Disks = []string{h.second, h.first}
		h.awaitSecondPath()
		s, began, end, ended := h.slots[0], make(chan struct{}), make(chan struct{}), make(chan error)
		disk, next := s.disk, h.first
		h.onDiscard.Store(new(func() { close(began); <-end }))
		go func() { ended <- disk.Device().Discard(0, 0) }()
		<-began
		h.failWrites(h.second)
		if writesAgain {
			h.faults[h.second].Store(nil)
			next = h.second
		}
		h.look()
		closed := s.disk != disk
		close(end)
		<-ended // its result does not matter
		if closed {
			t.Fatalf("the disk was closed; it accepts writes again: %v", writesAgain)
		}
		s.retry.at = time.Now()
		h.look()
		h.want(next)
	}
}

func TestAChangeOfPathWaitsForARequestInFlight(t *testing.T) {
	for _, request := range []string{"read", "write", "discard"} {
		for fault, leave := range map[string]func(*dualPorted){
			"only reads": func(h *dualPorted) { h.failWrites(h.second); h.look() },
			"is dead":    func(h *dualPorted) { h.cut(h.second) },
		} {
			if request == "discard" && fault == "only reads" {
				continue // the disk is not even closed: see TestADiskStaysReadableWhileADiscardHangs
			}
			t.Run(request+" on a path that "+fault, func(t *testing.T) {
				h := newDualPorted(t)
				h.start(h.second)
				h.cfg.Disks = []string{h.second, h.first}
				h.awaitSecondPath()
				s, began, left := h.slots[0], make(chan struct{}), make(chan struct{})
				disk := s.disk
				state := func() (closed bool, path string) {
					s.mu.Lock()
					defer s.mu.Unlock()
					return s.disk != disk, s.path
				}
				hold := func() { // the request ends a moment after its disk is closed
					close(began)
					for closed := false; !closed; closed, _ = state() {
						select {
						case <-left:
							return
						case <-time.After(time.Millisecond):
						}
					}
					time.Sleep(20 * time.Millisecond)
					if _, path := state(); path != h.second {
						t.Error("the other path was opened before the request had ended")
					}
				}
				var sender sync.WaitGroup
				defer sender.Wait()
				defer close(left)
				sender.Go(func() { // its result does not matter
					switch request {
					case "read":
						h.onRead.Store(&hold)
						_ = disk.CheckOwner()
					case "write":
						h.onWrite.Store(&hold)
						disk.WorksAgain()
					case "discard":
						h.onDiscard.Store(&hold)
						_ = disk.Device().Discard(0, 0)
					}
				})
				<-began
				leave(h)
				h.want(h.first)
			})
		}
	}
}
