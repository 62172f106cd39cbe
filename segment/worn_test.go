package segment

import (
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar/internal/diskstate"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// flaw is what is wrong with a block.
type flaw string

const (
	wrongBytes flaw = "wrong bytes"
	garbling   flaw = "wrong bytes although written"
	pending    flaw = "unreadable until written"
	lasting    flaw = "unreadable although written"
	ruined     flaw = "unreadable and unwritable"
	unwritable flaw = "unwritable"
)

func (f flaw) unreadable() bool { return f == pending || f == lasting || f == ruined }

var errBadSector = fmt.Errorf("%w: %w", diskstate.ErrBadBlock, syscall.EIO)

// worn is a device with flawed blocks, as the log sees it through the disk monitor.
type worn struct {
	*simdev.Device
	mu        sync.Mutex
	flaws     map[int64]flaw
	known     map[int64]bool // a read of these has failed, and now fails at once
	stall     time.Duration  // of any other read that fails
	writeTime time.Duration
	failed    int // reads
	writes    int // calls that may change the medium
}

func (d *worn) blocks(from, to int64) (all []int64) {
	block := int64(d.BlockBytes())
	for at := from &^ (block - 1); at < to; at += block {
		all = append(all, at)
	}
	return all
}

func (d *worn) spoil(f flaw, from, to int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, at := range d.blocks(from, to) {
		d.flaws[at] = f
	}
}

// spoiled reports whether a read of the range does not return what was written.
func (d *worn) spoiled(from, to int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, at := range d.blocks(from, to) {
		if f := d.flaws[at]; f != "" && f != unwritable {
			return true
		}
	}
	return false
}

func (d *worn) ReadAt(p []byte, off int64) (int, error) {
	stall, err := d.read(p, off)
	time.Sleep(stall)
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (d *worn) read(p []byte, off int64) (stall time.Duration, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, err = d.Device.ReadAt(p, off)
	for _, at := range d.blocks(off, off+int64(len(p))) {
		switch f := d.flaws[at]; {
		case f.unreadable():
			if !d.known[at] {
				stall = d.stall
			}
			d.failed++
			d.known[at] = true
			return stall, errBadSector
		case f == wrongBytes || f == garbling:
			for i := range int64(d.BlockBytes()) {
				p[at-off+i] ^= 0x5a
			}
		}
	}
	return 0, err
}

// WriteAt writes every block that it can, so that a failed write leaves as many records as possible.
func (d *worn) WriteAt(p []byte, off int64) (n int, failure error) {
	time.Sleep(d.writeTime)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes++
	for _, at := range d.blocks(off, off+int64(len(p))) {
		f := d.flaws[at]
		if f == ruined || f == unwritable || f == lasting && d.known[at] {
			failure = errBadSector
			continue
		}
		if f != lasting && f != garbling {
			delete(d.flaws, at)
			delete(d.known, at)
		}
		if _, err := d.Device.WriteAt(p[at-off:][:d.BlockBytes()], at); err != nil {
			return 0, err
		}
	}
	return len(p), failure
}

// Discard changes nothing, as on a hard disk.
func (d *worn) Discard(int64, int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes++
	return nil
}

// wornDisk is a log on a worn device, with the damage that it has reported.
type wornDisk struct {
	*disk
	worn    *worn
	mu      sync.Mutex
	reports []Damage
}

func newWornDisk(t *testing.T, segments, segmentBytes int64, block int) *wornDisk {
	d := &wornDisk{disk: &disk{T: t, dev: simdev.New(2*format.EndBytes+segments*segmentBytes, block, 1), fs: vfs.NewCrashableMem()}}
	d.worn = &worn{Device: d.dev, flaws: map[int64]flaw{}, known: map[int64]bool{}}
	d.opt = crashOptions(d.fs, plant{})
	d.opt.Writers, d.opt.SegmentBytes, d.opt.Unused = 1, segmentBytes, true
	d.opt.Damaged = func(damage Damage) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.reports = append(d.reports, damage)
	}
	d.openWith(d.fs)
	d.opt.Unused = false
	t.Cleanup(func() { d.log.Close() })
	return d
}

// openWith closes the log and opens it with the index in fs.
func (d *wornDisk) openWith(fs *vfs.MemFS) {
	d.Helper()
	if d.log != nil {
		d.log.Close()
	}
	d.fs, d.opt.hooks.fs = fs, fs
	l, err := Open(d.Context(), d.worn, d.opt)
	if err != nil {
		d.Fatal(err)
	}
	d.log = l
}

func (d *wornDisk) takeReports() []Damage {
	d.mu.Lock()
	defer d.mu.Unlock()
	taken := d.reports
	d.reports = nil
	return taken
}

// scrub verifies all segments and returns the bad pieces.
func (d *wornDisk) scrub() (bad []Key) {
	d.Helper()
	for i := range d.log.table {
		report, err := d.log.Verify(d.Context(), i)
		if err != nil {
			d.Fatal(err)
		}
		bad = append(bad, report.Bad...)
	}
	return bad
}

func (d *wornDisk) compact() {
	d.Helper()
	if err := d.log.Compact(d.Context()); err != nil {
		d.Fatal(err)
	}
}
