package diskmgr

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

// Disk is a claimed device that this process holds. Its methods may be called
// at the same time.
type Disk struct {
	path    string
	options OpenOptions
	device  held
	monitor *monitor
	data    *dataArea
	unused  bool
	adopted bool // by Open: unlike a new disk, it may have bad blocks
	// See LabelFaultsAtOpen.
	lostAtOpen       int
	unreadableAtOpen []int64
	// attempted is the owner that Open failed to write. Some copies may have it.
	attempted ashlar.BootID

	// label is the one last written; reading it waits for no device.
	label atomic.Pointer[label.Label]
	// relabel serializes the writers of the label. It is held during I/O.
	relabel sync.Mutex

	labelReads atomic.Uint64
}

// Facts is what the heartbeat says of a disk. Which segments are in use the log
// adds: it alone knows.
type Facts struct {
	Disk ashlar.DiskID
	Name string
	// Path is where the disk was found this time, Serial the device's own number.
	Path, Serial string
	Rotating     bool
	// Bytes is the data area, made of Segments segments of SegmentBytes.
	Bytes, SegmentBytes, Segments int64
	State                         health.State
	Why                           string
	Since                         time.Time
	Counters                      health.Counters
	// Hung says what hangs; empty if nothing does.
	Hung string
	// FailedReads counts those of the device since it was opened, the monitor's own included.
	FailedReads uint64
	// Slow says how the disk is slow, as of SlowMeasured; empty if it is not.
	Slow         string
	SlowMeasured time.Time
}

// Label returns the label as it was last written.
func (d *Disk) Label() label.Label { return *d.label.Load() }

// Device returns the data area: offset 0 is its first byte, its size is a whole
// number of segments, its block size that of the label. It is good until Close.
func (d *Disk) Device() blockdev.IO { return d.data }

// Unused reports whether no host has served the disk before this opening: each one rewrites
// the label first.
func (d *Disk) Unused() bool { return d.unused }

// Space returns the file system of a disk in a directory, and nil for any other.
func (d *Disk) Space() *Space { return d.device.space }

// GainsFromPrefill reports whether the disk is a sparse file whose blocks are cheaper to overwrite than to
// write for the first time. That is not so on Btrfs and ZFS, which give every write new blocks.
func (d *Disk) GainsFromPrefill() bool {
	var about unix.Statfs_t
	if !d.device.Sparse() || unix.Statfs(d.path, &about) != nil {
		return false
	}
	return about.Type == unix.EXT4_SUPER_MAGIC || about.Type == unix.XFS_SUPER_MAGIC
}

// Path is where the disk was found.
func (d *Disk) Path() string { return d.path }

// Direct reports whether I/O goes past the page cache; only a file on a file
// system without O_DIRECT does not.
func (d *Disk) Direct() bool { return d.device.Direct() }

// Health returns the state, why it was entered, and when.
func (d *Disk) Health() (health.State, string, time.Time) {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	return d.monitor.mu.machine.State()
}

// Tick judges the disk and returns what the heartbeat reports. It is called with
// every heartbeat, about once a second. Peers are the medians, over the disks
// of the same class, of Counters.P95; zero where unknown.
func (d *Disk) Tick(peers health.Latency) Facts {
	d.monitor.apply(func(h *health.Machine) { h.Tick(d.options.Now(), peers) })
	l := d.Label()
	f := Facts{
		Disk: l.Disk, Name: l.Name, Path: d.path, Serial: l.Serial, Rotating: l.Rotating,
		Bytes: l.Geometry.Data, SegmentBytes: l.Geometry.SegmentBytes, Segments: l.Geometry.Segments(),
	}
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	f.State, f.Why, f.Since = d.monitor.mu.machine.State()
	f.Counters, f.Hung = d.monitor.mu.machine.Counters(), d.monitor.mu.machine.Hung()
	f.FailedReads = d.monitor.mu.budget.failures
	f.Slow, f.SlowMeasured = d.monitor.mu.machine.Slow()
	return f
}

// IO returns the totals since the disk was opened, and how long reads, writes and flushes took.
func (d *Disk) IO() (health.Counters, map[health.Op]health.Times) {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	times := map[health.Op]health.Times{}
	for _, op := range []health.Op{health.Read, health.Write, health.Flush} {
		times[op] = d.monitor.mu.machine.Times(op)
	}
	return d.monitor.mu.machine.Counters(), times
}

// RequestsPending reports whether a request has begun and not ended. Once it is false after Close, no other
// request of this opening can reach the drive.
func (d *Disk) RequestsPending() bool {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	return d.monitor.mu.machine.Counters().InFlight > 0 || d.Discarding()
}

// Discarding reports whether a discard has begun and not ended. Facts.Hung does not cover discards.
func (d *Disk) Discarding() bool { return d.monitor.discards.Load() > 0 }

// OutOfSpace reports whether the storage below a device has lacked space for a write since the disk was opened, as
// a full thin pool does. It is false for a directory, which has its Space.
func (d *Disk) OutOfSpace() bool { return d.Space() == nil && d.monitor.outOfSpace.Load() }

// Fence takes the disk out of writes, for a reason that the caller knows.
func (d *Disk) Fence(why string) { d.monitor.fence(why) }

// SetSlow replaces Facts.Slow until new measurements change it.
func (d *Disk) SetSlow(why string) {
	d.monitor.apply(func(h *health.Machine) { h.SetSlow(why, d.options.Now()) })
}

// SetHost notes in the label which host owns the disk. It writes only if that
// is new.
func (d *Disk) SetHost(host ashlar.HostID) error {
	if d.Label().Host == host {
		return nil
	}
	d.relabel.Lock()
	defer d.relabel.Unlock()
	next := d.Label()
	next.Host = host
	return d.writeLocked(next, label.Update)
}

// RewriteLabel repairs the copies of the label.
func (d *Disk) RewriteLabel() error {
	d.relabel.Lock()
	defer d.relabel.Unlock()
	return d.writeLocked(d.Label(), label.Update)
}

// LabelFaults counts the copies of a label that have wrong bytes, and those whose read failed.
type LabelFaults struct{ Lost, Unreadable int }

func faultsOf(f label.Found) LabelFaults {
	unreadable := min(len(f.Unreadable), label.Copies)
	return LabelFaults{Lost: max(0, label.Copies-f.Sound-f.Older-unreadable), Unreadable: unreadable}
}

// LabelFaultsAtOpen returns what Open found before it wrote the label: the number of copies with wrong bytes,
// and the offsets of those whose read failed.
func (d *Disk) LabelFaultsAtOpen() (lost int, unreadable []int64) {
	return d.lostAtOpen, d.unreadableAtOpen
}

// CheckOwner reads the label and fences the disk if another owner has taken it,
// which is kind Stale; the error names the host. It is also the probe that finds
// a dead disk which nobody uses: its reads count like any others. It takes as
// long as the device does; Tick notices when that is too long.
func (d *Disk) CheckOwner() error {
	_, err := d.CheckLabel()
	return err
}

// CheckLabel is CheckOwner, and also returns the label's faults, with or without an error.
func (d *Disk) CheckLabel() (LabelFaults, error) {
	const op = "diskmgr: check owner"
	now, found, err := label.Read(countedReads{d.monitor, &d.labelReads})
	if d.fileDeleted() {
		d.Fence("its file was deleted")
	}
	faults := faultsOf(found)
	if ashlar.Is(err, ashlar.Invalid) && len(found.Unreadable) == 0 {
		d.Fence("a later release has claimed the disk")
		return faults, ashlar.E(op, d.path, ashlar.Stale, err)
	}
	if err != nil {
		return faults, ashlar.E(op, d.path, ashlar.KindOf(err), err)
	}
	mine := d.label.Load()
	owned := now.OwnerEpoch == mine.OwnerEpoch && now.Owner == mine.Owner
	// A copy that missed an update is the newest one left when the others are damaged.
	outdated := now.OwnerEpoch < mine.OwnerEpoch && faults != LabelFaults{}
	if now.Disk == mine.Disk && (owned || outdated || now.Owner == d.attempted) {
		return faults, nil
	}
	why := fmt.Sprintf("another owner claimed the disk: host %v, owner epoch %d", now.Host, now.OwnerEpoch)
	d.Fence(why)
	return faults, ashlar.E(op, d.path, ashlar.Stale, errors.New(why))
}

// fileDeleted asks the file system of a directory. The monitor sees the question as a read, or nobody would
// notice that it hangs.
func (d *Disk) fileDeleted() bool {
	if d.Space() == nil {
		return false
	}
	ticket := d.monitor.begin(health.Read)
	defer d.monitor.apply(func(h *health.Machine) { h.End(ticket, 0, 0, health.Ignored, d.monitor.now()) })
	return d.Space().deleted()
}

// LabelReads is how many of the disk's reads were those of CheckOwner.
func (d *Disk) LabelReads() uint64 { return d.labelReads.Load() }

type countedReads struct {
	blockdev.IO
	n *atomic.Uint64
}

func (c countedReads) ReadAt(p []byte, off int64) (int, error) {
	n, err := c.IO.ReadAt(p, off)
	if err == nil {
		c.n.Add(1)
	}
	return n, err
}

// writeLocked makes next the label. The caller holds relabel.
func (d *Disk) writeLocked(next label.Label, write func(blockdev.IO, label.Label) error) error {
	next.Sequence++
	next.Written = wall(d.options.Now())
	if err := write(d.monitor, next); err != nil {
		return ashlar.E("diskmgr: write label", d.path, ashlar.KindOf(err), err)
	}
	d.label.Store(&next)
	if d.Space() != nil { // nobody formats the file of a directory
		return nil
	}
	err := label.Sign(d.monitor, next)
	if err == nil || d.adopted && errors.Is(err, diskstate.ErrBadBlock) {
		return nil
	}
	return ashlar.E("diskmgr: write signature", d.path, ashlar.KindOf(err), err)
}

// wall is the time as a label holds it: UTC, and without the reading of a clock
// that stops with this boot.
func wall(t time.Time) time.Time { return t.UTC().Round(0) }

// Close lets the device go. The data area must not be used any more.
func (d *Disk) Close() error {
	if err := d.device.Close(); err != nil {
		return ashlar.E("diskmgr: close", d.path, ashlar.KindOf(err), err)
	}
	return nil
}
