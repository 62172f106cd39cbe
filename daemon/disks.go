package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ashlar"
	"ashlar/daemon/internal/diskfaults"
	"ashlar/daemon/mover"
	"ashlar/daemon/piece"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/scrub"
	"ashlar/daemon/stripe"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	diskhealth "ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/smart"
	"ashlar/internal/diskloan"
	"ashlar/internal/diskstate"
	"ashlar/internal/timedpath"
	"ashlar/placement/client"
	placehealth "ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// disks is the set of this host's disks: each slot is a device of the
// configuration, opened as a disk with its log, or failed with a reason.
type disks struct {
	copied atomic.Bool // one of them was; see copied.go

	cfg         *Config
	cluster     ashlar.ClusterID
	clusterName string
	pieces      *piece.Store
	scrub       *scrub.Scrubber
	roll        *rollcall.Roll
	mover       *mover.Mover
	log         *slog.Logger
	engine      blockdev.Engine
	plugs       uint64                   // atomic: counts devices that came or went
	mu          sync.Mutex               // guards slots
	slots       []*slot                  // changes while the host runs: read it by all
	status      func(string)             // tells the service manager; nil where there is none
	missing     func(stripe.Missed) bool // takes pieces that a disk lost; false: not yet
	opening     opening
	erased      erasedDisks
	clones      clones
	machine     Machine // zero on a real one
	maps        func() *topology.Map
	configured  func() []string // see Options.Disks
	delay       diskfaults.MachineDelay
	beatNow     func() // sends a heartbeat early; nil in tests

	// For tests: nothing is looked at on a schedule, and when the kernel is listened to.
	eventsOnly bool
	listening  func()
}

// slot is one device. Its watcher goroutine alone opens and retires it while
// the host runs; no lock is held during I/O, so a hung disk hurts nobody else.
type slot struct {
	name, path string
	fault      blockdev.Fault
	model      blockdev.HardDisk // see Config.ModelHardDisks
	// The plugs at the last search and at the last reading of the label; the watcher's.
	sought, probed uint64
	requests       uint64 // see resting
	// started is closed when the opening at the host's start has ended.
	started chan struct{}

	lent atomic.Bool // see followLoan

	// These belong to the watcher too.
	named, dropped      bool // see claimed and drop
	missed              bool // its label was seen to be away since it failed
	retry               retryTimer
	labels              diskmgr.LabelFaults // at the last reading
	sampled, saveFailed time.Time
	mapSeen             *topology.Map // see applyClear

	// What the monitor and the log have met: see diskfaults.go.
	faults                   diskfaults.History
	newDamage, newCorruption atomic.Bool
	sampleReads              atomic.Uint64 // periodic ones, since the opening
	damaged                  struct {
		sync.Mutex
		pieces []segment.Info
		noted  map[damagedPiece]bool // see requeueAfter
		since  time.Time
	}

	mu     sync.Mutex
	id     ashlar.DiskID   // zero until first opened
	disk   *diskmgr.Disk   // nil while closed
	opened *diskmgr.Disk   // the last one, closed or not: its accounts are kept
	wal    *segment.Log    // nil while closed
	out    diskstate.State // why it is closed or serves only reads; Healthy in service
	reason string
	hung   string // what hangs on the disk: until it ends, the disk is left alone
	shares string // another directory of the configuration on the same file system
	// fileSystem is the failure domain of a directory's mount; empty for a device.
	fileSystem string
	// rebuilt says how far the disk's index has been rebuilt, while it is.
	rebuilt string
	label   label.Label           // of the disk whose log is being opened, or was last
	lost    []segment.Info        // what its log lacked when it was opened, until repair has it
	last    client.Disk           // the newest report of the disk while it served
	smart   placehealth.DiskSmart // what the disk said of itself at the last look
	drive   placehealth.Drive     // the device that it was last opened on
	keys    slotKeys

	counters             diskhealth.Counters // of the monitor, at the last heartbeat
	latency              recentLatency
	hungSince, labelRead time.Time // see readableLocked
	failedBeforeHang     uint64    // diskmgr.Facts.FailedReads at hungSince

	// See diskpaths.go.
	opens      ashlar.DiskID // while it is being opened
	others     []otherPath
	drivePaths []string  // those that were shown to lead to its drive, as of its last closing
	closed     time.Time // the end of that closing
	// These belong to the watcher.
	formerDrive    string // the identity of the drive before the present one, if that has changed in this run
	triedEpoch     uint64 // the owner epoch that the last opening may have written
	triedOtherPath bool   // see writeElsewhere

	file        os.FileInfo // what path led to at the last opening
	setBackFrom uint64      // see segment.Log.SetBackFrom; 0 once it is reported
}

// openDisks opens every device of the configuration at the same time. One that fails, or
// is refused (foreign data, another cluster, held by somebody), is left out and told with
// its reason; only a host without any disk does not start.
func openDisks(ctx context.Context, d *disks) error {
	use, why, err := blockdev.Choose(blockdev.Engine(d.cfg.Engine))
	if err != nil {
		return err
	}
	if d.engine = use; why != nil {
		d.log.Warn("the configured I/O engine is not available", "engine", d.cfg.Engine, "instead", use, "error", why)
	}
	d.forgetReleased()
	d.slots = d.startSlots(ctx)
	errs, opened := d.openAll(ctx)
	if opened == 0 {
		d.close()
		return errors.Join(errs...)
	}
	d.findErased()
	return ctx.Err()
}

// open brings a slot up, or notes why it failed.
func (d *disks) open(ctx context.Context, s *slot) error {
	if d.switchedOff(s) {
		s.fault.Kill()
	}
	disk, err := d.openDevice(ctx, s)
	var wal *segment.Log
	if err == nil {
		d.resumeFaults(s, disk)
		d.readKeys(s, disk)
		wal, err = d.openLog(ctx, s, disk)
	}
	var where string
	var shared bool
	var below topology.Drives
	var file os.FileInfo
	if err == nil { // otherwise each could wait for a file system that hangs
		where, shared = diskmgr.SlotOf(s.path), sharesVolume(s.path, d.cfg.Dir)
		below = d.drivesOf(s.path)
		file, _ = timedpath.Stat(s.path) // without it, searches read the label
	}
	if err != nil {
		s.releasePaths()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opens = ashlar.DiskID{}
	if err != nil {
		if s.opened == nil || !errors.Is(err, syscall.EIO) { // a device that is still dead keeps the cause of its failure
			s.reason = err.Error()
		}
		subject := s.name
		if s.id == (ashlar.DiskID{}) { // its name is provisional
			subject = s.path
		}
		return ashlar.E("daemon: open disk", subject, ashlar.KindOf(err), err)
	}
	if label := disk.Label(); s.id == (ashlar.DiskID{}) {
		s.id = label.Disk
		s.name = cmp.Or(label.Name, s.name) // known by its label, in whatever order it is found
	}
	if s.opened != nil && s.opened.Label().Geometry != disk.Label().Geometry {
		s.last.CapacityBytes = 0 // steadyCapacity would hide a small growth
	}
	s.disk, s.wal, s.reason, s.missed, s.lost = disk, wal, "", false, wal.Lost()
	s.opened, s.drive = disk, placehealth.Drive{Serial: disk.Label().Serial, Slot: where, Path: s.path, Medium: topology.MediumSSD, SharesStateVolume: shared, Below: below}
	if disk.Label().Rotating || d.cfg.ModelHardDisks {
		s.drive.Medium = topology.MediumHDD
	}
	s.out, s.hung, s.hungSince = diskstate.Healthy, "", time.Time{}
	s.file = file
	s.faults.Opened(len(s.lost))
	s.counters, s.setBackFrom = diskhealth.Counters{}, wal.SetBackFrom()
	s.latency = recentLatency{}
	if state, why, _ := disk.Health(); state >= diskhealth.Fenced {
		if disk.OutOfSpace() {
			why = placehealth.NoSpaceBelow
		}
		d.log.Error("the disk serves only reads", "disk", s.name, "path", s.path, "why", why)
		s.out, s.reason, s.lost = diskstate.ReadOnly, why, nil
		s.retry.schedule()
		if why == dataUnwritable { // it passes WorksAgain, and serves nothing while each opening rebuilds its index
			s.retry.at = time.Now().Add(24 * time.Hour)
		}
		if why, erased := s.faults.Erased(); erased {
			s.out, s.reason, s.retry = diskstate.Overwritten, why, retryTimer{}
		}
		d.routeLocked(s)
		d.roll.Add(s.id, wal)
		return nil
	}
	DiskSet{d}.Add(s.id, wal)
	d.scrub.Add(scrub.Disk{ID: s.id, Name: s.name, Log: wal, First: wal.Recent(), Well: func() bool {
		state, _, _ := disk.Health()
		return state < diskhealth.Fenced && wal.Err() == nil // a suspect disk needs it most
	}})
	return nil
}

func (d *disks) openDevice(ctx context.Context, s *slot) (*diskmgr.Disk, error) {
	name, path := s.name, s.path // this opening's: late I/O still asks for them
	opt := diskmgr.OpenOptions{Cluster: d.cluster, Engine: d.engine, Changed: func(st diskhealth.State, why string) {
		d.log.Warn("disk changed its state", "disk", name, "path", path, "state", st, "why", why)
	}}
	opt.Limits, opt.MediaError, opt.ReadOnlyToo = d.limits(), s.noteMediaError, true
	opt.Accept = func(l label.Label) error {
		name = cmp.Or(l.Name, name) // a slot has a provisional name until its first opening ends
		return d.accept(ctx, s, l)
	}
	if d.cfg.FaultDir != "" {
		opt.Wrap = s.fault.Wrap
	}
	if d.cfg.ModelHardDisks {
		opt.Wrap = func(under blockdev.IO) blockdev.IO { return s.fault.Wrap(s.model.Wrap(under)) }
	}
	if d.machine.Device != nil {
		opt.Wrap = func(under blockdev.IO) blockdev.IO { return d.machine.Device(path, under) }
	}
	if _, err := timedpath.Stat(s.path); errors.Is(err, timedpath.ErrNoResponse) {
		return nil, ashlar.E("daemon: open disk", "", ashlar.Unavailable, timedpath.ErrNoResponse)
	}
	disk, err := diskmgr.Open(s.path, opt)
	if !ashlar.Is(err, ashlar.NotFound) {
		return disk, err
	}
	if _, statErr := timedpath.Stat(s.path); statErr != nil {
		return nil, err
	}
	if s.id != (ashlar.DiskID{}) {
		return nil, ashlar.E("daemon: open disk", s.path, ashlar.NotFound, fmt.Errorf("a blank device is in the place of %s: `ashlar disk replace %s`", s.name, s.name))
	}
	if !d.cfg.ClaimBlank {
		return nil, ashlar.E("daemon: open disk", s.path, ashlar.NotFound,
			errors.New("it carries no label: claim it with `ashlar disk claim`, or restore it if it was a disk of this cluster"))
	}
	return diskmgr.Claim(ctx, s.path, diskmgr.ClaimOptions{OpenOptions: opt, ClusterName: d.clusterName, Name: s.name})
}

// accept checks the label of a disk that is being opened, before anything is written to it.
func (d *disks) accept(ctx context.Context, s *slot, l label.Label) error {
	if s.id != (ashlar.DiskID{}) && l.Disk != s.id {
		return ashlar.E("daemon: open disk", s.path, ashlar.Stale, fmt.Errorf("disk %v is there, not %v", l.Disk, s.id))
	}
	if d.loanOf(l.Disk) != diskloan.None {
		return ashlar.E("daemon: open disk", s.path, ashlar.Busy, errors.New(placehealth.Borrowed))
	}
	if err := d.reserve(s, l.Disk); err != nil {
		return err
	}
	d.loadFaults(s, l.Disk)
	if diskmgr.InDirectory(s.path) {
		return d.rejectOlderCopy(l)
	}
	if err := d.rejectClone(ctx, s, diskmgr.Sighting{Label: l, Path: s.path}); err != nil {
		return err
	}
	if err := d.rejectBusyDrive(ctx, s.path, l.Disk); err != nil {
		return err
	}
	s.triedEpoch = l.OwnerEpoch + 1
	return nil
}

func (d *disks) openLog(ctx context.Context, s *slot, disk *diskmgr.Disk) (*segment.Log, error) {
	label := disk.Label()
	s.mu.Lock()
	s.label = label
	s.mu.Unlock()
	rotating := label.Rotating || d.cfg.ModelHardDisks
	opt := segment.Options{
		Disk: label.Disk, IndexDir: d.indexDir(label.Disk), Grow: true, // to the size in the label
		SegmentBytes: label.Geometry.SegmentBytes, Writers: d.writers(rotating), Rotating: rotating, Log: d.log.With("name", cmp.Or(label.Name, s.name)),
		Prefill: disk.GainsFromPrefill(), Unused: disk.Unused(), Progress: func(done, total int) { d.rebuilding(s, done, total) },
	}
	state, _, _ := disk.Health()
	opt.ReadOnly, opt.Damaged = state >= diskhealth.Fenced, s.noteDamage
	opt.LastRun, opt.SetBack = s.faults.Run()
	opt.KeepRun = func(run uint64, setBack bool) {
		s.faults.SetRun(run, setBack)
		d.saveFaults(s)
	}
	d.adaptToDirectory(disk, &opt)
	if d.machine.LogOptions != nil {
		d.machine.LogOptions(&opt)
	}
	wal, err := openAtLeastForReads(ctx, disk, opt)
	d.rebuilding(s, 0, 0)
	if err != nil {
		return nil, errors.Join(err, disk.Close())
	}
	if disk.Space() != nil {
		d.noteOpening(label)
		d.noteSibling(s, disk)
	}
	return wal, nil
}

// dataUnwritable is why a disk is fenced that accepts only its label.
const dataUnwritable = "it accepts its label, but no other writes"

// openAtLeastForReads opens a log, and fences the disk if the log cannot write to it.
func openAtLeastForReads(ctx context.Context, disk *diskmgr.Disk, opt segment.Options) (*segment.Log, error) {
	before, _ := disk.IO()
	wal, err := segment.Open(ctx, disk.Device(), opt)
	after, _ := disk.IO()
	const write = diskhealth.Write
	if err != nil && disk.OutOfSpace() {
		disk.Fence(placehealth.NoSpaceBelow)
	} else if after.Errors[write] > before.Errors[write] && after.Bytes[write] == before.Bytes[write] {
		disk.Fence(dataUnwritable)
	}
	if state, _, _ := disk.Health(); err != nil && state == diskhealth.Fenced && !opt.ReadOnly {
		opt.ReadOnly = true
		return segment.Open(ctx, disk.Device(), opt)
	}
	return wal, err
}

// rebuilding notes how far the index of a disk has been rebuilt, for the service
// manager and, where the host has joined already, for the heartbeat. Of 0 in total
// it is over.
func (d *disks) rebuilding(s *slot, done, total int) {
	s.mu.Lock()
	s.rebuilt = ""
	if total > 0 {
		s.rebuilt = fmt.Sprintf("%s %d %%", cmp.Or(s.label.Name, s.name), done*100/total)
		s.reason = fmt.Sprintf("%s from the disk: segment %d of %d", placehealth.Indexing, done, total)
	}
	s.mu.Unlock()
	if d.status == nil {
		return
	}
	if all := d.indexing(); len(all) > 0 {
		d.status("rebuilding lost indexes: " + strings.Join(all, ", "))
	}
}

// giveLost tells repair of the pieces that a log had acknowledged and lost, as many as it
// takes now.
func (d *disks) giveLost(s *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.lost) > 0 {
		if !(DiskSet{d}).Repair(s.lost[0]) {
			return
		}
		if s.lost = s.lost[1:]; len(s.lost) == 0 {
			d.log.Error("the disk lost records that it had acknowledged as flushed; they are being rebuilt", "disk", s.name, "records", len(s.wal.Lost()))
		}
	}
}

// writers is the number of open segments of a disk, see Config.Writers.
func (d *disks) writers(rotating bool) int {
	switch {
	case d.cfg.Writers > 0:
		return d.cfg.Writers
	case rotating:
		return 1
	}
	return writersPerDisk(runtime.GOMAXPROCS(0), max(1, len(d.all())))
}

// writersPerDisk gives the host two writers for each core. More would only make batches smaller.
func writersPerDisk(cores, disks int) int {
	return min((2*cores+disks-1)/disks, cores, segment.WritersMax)
}

// switchedOff reports whether the test switch of the disk is on.
func (d *disks) switchedOff(s *slot) bool {
	if d.cfg.FaultDir == "" {
		return false
	}
	_, err := os.Stat(FaultSwitch(d.cfg.FaultDir, s.name))
	return err == nil
}

// FaultSwitch is the file that kills a disk of a test cluster while it exists.
func FaultSwitch(dir, disk string) string {
	return filepath.Join(dir, strings.ReplaceAll(disk, "/", "-"))
}

// readSmart notes what a disk has last said of itself.
func (d *disks) readSmart(s *slot, disk *diskmgr.Disk) {
	smart := d.smartOf(disk.Label())
	s.mu.Lock()
	defer s.mu.Unlock()
	if smart.Known || !d.cfg.SpinDown { // a disk that rests is not asked
		s.smart = smart
	}
}

// smartOf is what the disk with that label said of itself when the one who may
// ask it did so last.
func (d *disks) smartOf(l label.Label) placehealth.DiskSmart {
	f, ok := smart.Read(cmp.Or(d.cfg.SmartDir, smart.Dir), l.Disk.String(), time.Now())
	if !ok {
		return placehealth.DiskSmart{}
	}
	return placehealth.DiskSmart{
		Known: true, Serial: cmp.Or(f.Serial, l.Serial), Failing: f.Failing, Concern: strings.Join(f.Concerns(), ", "), Reallocated: f.Reallocated,
		Pending: f.Pending, Uncorrectable: f.Uncorrectable, LinkCRC: f.LinkCRC, Wear: f.Wear, Temperature: f.Temperature,
	}
}

// unused says which devices of the configuration are no disks of this host, and why.
func (d *disks) unused() (all []string) {
	for _, s := range d.all() {
		s.mu.Lock()
		if s.id == (ashlar.DiskID{}) && s.reason != "" && s.rebuilt == "" && !d.erased.isAt(s.path) {
			all = append(all, s.path+": "+s.reason)
		} else if s.disk != nil && s.shares != "" {
			all = append(all, fmt.Sprintf("%s as an independent disk: it shares a file system with %s, and both will fail together", s.path, s.shares))
		}
		s.mu.Unlock()
	}
	return append(all, d.clones.reports()...)
}

// scrubbed says how the scrub of a disk stands; a failed one has none.
func (d *disks) scrubbed(id ashlar.DiskID) placehealth.DiskScrub {
	st, _ := d.scrub.Status(id)
	return placehealth.DiskScrub{
		Period: st.Period, Last: st.Last, Due: st.Due, Oldest: st.Oldest, Bytes: st.Bytes,
		Waiting: st.Waiting, Repaired: st.Repaired, Unread: st.Unread, Hurried: st.Hurried, Percent: st.Percent,
		Verifying: st.Verifying, Unverified: st.Unverified,
	}
}

// setHost notes in every label whose disk it is.
func (d *disks) setHost(id ashlar.HostID) {
	for _, s := range d.all() {
		d.setHostOf(s, id)
	}
}

func (d *disks) setHostOf(s *slot, id ashlar.HostID) {
	s.mu.Lock()
	disk := s.disk
	s.mu.Unlock()
	if disk == nil {
		return
	}
	if err := disk.SetHost(id); err != nil {
		d.log.Warn("label not updated", "disk", s.name, "error", err)
	}
}

// close lets all disks go. The watchers must have ended.
func (d *disks) close() {
	d.opening.end()
	var wg sync.WaitGroup
	for _, s := range d.all() {
		wg.Go(func() {
			d.retire(s, "the host has stopped")
			d.saveFaults(s)
		})
	}
	wg.Wait()
}

// abandon closes the disks although their watchers may still run. It is for a process that is about to end, and
// leaves alone the disks that are known to hang. It reports whether there are any.
func (d *disks) abandon() (anyHangs bool) {
	var wg sync.WaitGroup
	for _, s := range d.all() {
		if s.hangs() {
			anyHangs = true
			continue
		}
		wg.Go(func() { d.retire(s, "the host has stopped") })
	}
	wg.Wait()
	return anyHangs
}
