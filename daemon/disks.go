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
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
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
	"ashlar/placement/client"
	placehealth "ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	// watchEvery is how often a disk is looked at, probeEvery how many looks lie
	// between two readings of its label, besides one after each device that was
	// plugged or pulled: these find a second owner, and a dead disk that nobody reads.
	watchEvery = 250 * time.Millisecond
	probeEvery = 20
)

// disks is the set of this host's disks: each slot is a device of the
// configuration, opened as a disk with its log, or failed with a reason.
//
// A failed disk stays out until the next start, or until it was pulled and put
// back: after a lost flush only a fresh recovery of its log can say what it
// holds, and only an operator whether to trust it.
type disks struct {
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
	slots       []*slot                  // grows while the host runs: read it by all
	status      func(string)             // tells the service manager; nil where there is none
	missing     func(stripe.Missed) bool // takes pieces that a disk lost; false: not yet
	opening     opening
	machine     Machine // zero on a real one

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

	mu     sync.Mutex
	id     ashlar.DiskID // zero until first opened
	disk   *diskmgr.Disk // nil while failed
	opened *diskmgr.Disk // the last one, closed or not: its accounts are kept
	wal    *segment.Log  // nil while failed
	reason string
	hung   string // what hangs on the disk: until it ends, the disk is left alone
	shares string // another directory of the configuration on the same file system
	// fileSystem is the failure domain of a directory's mount; empty for a device.
	fileSystem string
	// rebuilt says how far the disk's index has been rebuilt, while it is.
	rebuilt string
	label   label.Label           // of the disk whose log is being opened, or was last
	away    bool                  // taken out of the way of requests because it hangs
	missed  bool                  // its label was seen to be away since it failed
	lost    []segment.Info        // what its log lacked when it was opened, until repair has it
	last    client.Disk           // the newest report of the disk while it served
	smart   placehealth.DiskSmart // what the disk said of itself at the last look
	drive   placehealth.Drive     // the device that it was last opened on

	setBackFrom uint64 // see segment.Log.SetBackFrom; 0 once it is reported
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
		d.log.Warn("this kernel does not give the engine that is configured", "engine", d.cfg.Engine, "instead", use, "error", why)
	}
	paths := d.places(ctx)
	for i, path := range paths {
		s := &slot{name: fmt.Sprintf("%s/d%02d", d.cfg.Name, i+1), path: path}
		d.slots = append(d.slots, s)
	}
	errs, opened := d.openAll(ctx)
	if opened == 0 {
		d.close()
		return errors.Join(errs...)
	}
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
		wal, err = d.openLog(ctx, s, disk)
	}
	where, shared := diskmgr.SlotOf(s.path), sharesVolume(s.path, d.cfg.Dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.reason = err.Error()
		return ashlar.E("daemon: open disk", s.name, ashlar.KindOf(err), err)
	}
	if label := disk.Label(); s.id == (ashlar.DiskID{}) {
		s.id = label.Disk
		s.name = cmp.Or(label.Name, s.name) // known by its label, in whatever order it is found
	}
	s.disk, s.wal, s.reason, s.missed, s.lost = disk, wal, "", false, wal.Lost()
	s.opened, s.drive = disk, placehealth.Drive{Serial: disk.Label().Serial, Slot: where, Path: s.path, Medium: topology.MediumSSD, SharesStateVolume: shared}
	if disk.Label().Rotating || d.cfg.ModelHardDisks {
		s.drive.Medium = topology.MediumHDD
	}
	s.hung, s.away, s.setBackFrom = "", false, wal.SetBackFrom()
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
	if diskmgr.InDirectory(path) {
		opt.Accept = d.rejectOlderCopy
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
	disk, err := diskmgr.Open(s.path, opt)
	if err == nil && s.id != (ashlar.DiskID{}) && disk.Label().Disk != s.id {
		other := ashlar.E("daemon: open disk", s.path, ashlar.Stale, fmt.Errorf("disk %v is there, not %v", disk.Label().Disk, s.id))
		return nil, errors.Join(other, disk.Close()) // Join keeps the kind
	}
	if !ashlar.Is(err, ashlar.NotFound) {
		return disk, err
	}
	if _, statErr := os.Stat(s.path); statErr != nil {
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

func (d *disks) openLog(ctx context.Context, s *slot, disk *diskmgr.Disk) (*segment.Log, error) {
	label := disk.Label()
	s.mu.Lock()
	s.label = label
	s.mu.Unlock()
	rotating := label.Rotating || d.cfg.ModelHardDisks
	opt := segment.Options{
		Disk: label.Disk, IndexDir: filepath.Join(d.cfg.Dir, "index", label.Disk.String()),
		SegmentBytes: label.Geometry.SegmentBytes, Writers: d.writers(rotating), Rotating: rotating, Log: d.log.With("name", s.name),
		Unused: disk.Unused(), Progress: func(done, total int) { d.rebuilding(s, done, total) },
	}
	d.adaptToDirectory(disk, &opt)
	if d.machine.LogOptions != nil {
		d.machine.LogOptions(&opt)
	}
	wal, err := segment.Open(ctx, disk.Device(), opt)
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

// rebuilding notes how far the index of a disk has been rebuilt, for the service
// manager and, where the host has joined already, for the heartbeat. Of 0 in total
// it is over.
func (d *disks) rebuilding(s *slot, done, total int) {
	s.mu.Lock()
	s.rebuilt = ""
	if total > 0 {
		s.rebuilt = fmt.Sprintf("%s %d %%", s.name, done*100/total)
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

// watch looks after one disk until ctx ends.
func (d *disks) watch(ctx context.Context, s *slot) {
	n := 0
	for range loop.Ticks(ctx, watchEvery) {
		n++
		off := d.cfg.FaultDir != "" && d.switchedOff(s)
		s.mu.Lock()
		disk, wal := s.disk, s.wal
		s.mu.Unlock()
		switch {
		case disk == nil && !off && s.fault.Dead():
			s.fault.Revive()
			if err := d.open(ctx, s); err != nil {
				d.log.Error("disk not revived", "disk", s.name, "error", err)
			}
		case disk == nil:
			d.seek(ctx, s, n)
		default:
			if off {
				s.fault.Kill()
			}
			plugs := atomic.LoadUint64(&d.plugs)
			due := n%probeEvery == 0 && !d.eventsOnly || plugs != s.probed
			d.judge(s, disk, wal, off || due && !d.resting(s, disk))
			s.probed = plugs
		}
	}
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

// judge retires the disk if it may not be used any more.
func (d *disks) judge(s *slot, disk *diskmgr.Disk, wal *segment.Log, probe bool) {
	if probe {
		smart := d.smartOf(disk.Label().Serial)
		s.mu.Lock()
		if smart.Known || !d.cfg.SpinDown { // a disk that rests is not asked
			s.smart = smart
		}
		s.mu.Unlock()
		if err := disk.CheckOwner(); err != nil {
			d.log.Warn("label not readable, or not ours any more", "disk", s.name, "path", s.path, "error", err)
		}
	}
	state, why, _ := disk.Health()
	if err := wal.Err(); err != nil && state < diskhealth.Fenced {
		state, why = diskhealth.Fenced, err.Error()
	}
	if state < diskhealth.Fenced {
		return
	}
	d.log.Error("disk failed", "disk", s.name, "path", s.path, "why", why)
	d.retire(s, why)
}

// smartOf is what the disk with that serial said of itself when the one who may
// ask it did so last.
func (d *disks) smartOf(serial string) placehealth.DiskSmart {
	f, ok := smart.Read(cmp.Or(d.cfg.SmartDir, smart.Dir), serial, time.Now())
	if !ok {
		return placehealth.DiskSmart{}
	}
	return placehealth.DiskSmart{
		Known: true, Serial: serial, Failing: f.Failing, Concern: strings.Join(f.Concerns(), ", "), Reallocated: f.Reallocated,
		Pending: f.Pending, Uncorrectable: f.Uncorrectable, LinkCRC: f.LinkCRC, Wear: f.Wear, Temperature: f.Temperature,
	}
}

// retire takes a disk out of service.
func (d *disks) retire(s *slot, why string) {
	s.mu.Lock()
	disk, wal := s.disk, s.wal
	s.disk, s.wal, s.reason, s.lost = nil, nil, why, nil
	s.mu.Unlock()
	if disk == nil {
		return
	}
	d.pieces.Remove(s.id)
	d.scrub.Remove(s.id)
	d.roll.Remove(s.id)
	d.mover.Remove(s.id)
	if err := errors.Join(wal.Close(), disk.Close()); err != nil {
		d.log.Warn("close disk", "disk", s.name, "error", err)
	}
}

// report says how every disk is, for the heartbeat. It waits for no I/O.
func (d *disks) report() []client.Disk {
	d.shareFileSystems()
	var all []client.Disk
	for _, s := range d.all() {
		d.giveLost(s)
		if r, known := s.report(); known {
			r.Scrub = d.scrubbed(r.ID)
			r.Displaced.Bytes, r.Displaced.Known = d.mover.Displaced(r.ID)
			all = append(all, r)
		}
		d.leaveAlone(s)
	}
	return all
}

// leaveAlone takes a disk on which I/O hangs out of the way of requests, and gives it back
// when that ended well: the kernel may abort, reset and repeat for minutes.
func (d *disks) leaveAlone(s *slot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.disk == nil || (s.hung != "") == s.away:
	case s.away:
		d.log.Info("the disk responds again", "disk", s.name)
		d.pieces.Add(s.id, s.wal)
		s.away = false
	default:
		d.log.Warn("the disk does not respond", "disk", s.name, "why", s.hung)
		d.pieces.Remove(s.id)
		s.away = true
	}
}

// unused says which devices of the configuration are no disks of this host, and why.
func (d *disks) unused() (all []string) {
	for _, s := range d.all() {
		s.mu.Lock()
		if s.id == (ashlar.DiskID{}) && s.reason != "" && s.rebuilt == "" {
			all = append(all, s.path+": "+s.reason)
		} else if s.disk != nil && s.shares != "" {
			all = append(all, fmt.Sprintf("%s as an independent disk: it shares a file system with %s, and both will fail together", s.path, s.shares))
		}
		s.mu.Unlock()
	}
	return all
}

// scrubbed says how the scrub of a disk stands; a failed one has none.
func (d *disks) scrubbed(id ashlar.DiskID) placehealth.DiskScrub {
	st, _ := d.scrub.Status(id)
	return placehealth.DiskScrub{
		Period: st.Period, Last: st.Last, Due: st.Due, Oldest: st.Oldest, Bytes: st.Bytes,
		Waiting: st.Waiting, Repaired: st.Repaired, Unread: st.Unread,
	}
}

func (s *slot) report() (r client.Disk, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disk == nil {
		r = s.last
		r.ID, r.Name, r.Failed, r.Reason, r.Drive = s.id, s.name, true, s.reason, s.drive
		if r.Indexing = s.rebuilt != ""; r.Indexing && s.id == (ashlar.DiskID{}) {
			r.ID, r.Name = s.label.Disk, cmp.Or(s.label.Name, s.name)
		}
		return r, r.ID != ashlar.DiskID{}
	}
	facts, usage := s.disk.Tick(diskhealth.Latency{}), s.wal.Usage()
	if s.hung = facts.Hung; s.hung != "" && s.last.ID == s.id {
		r = s.last
		r.Failed, r.Reason = true, s.hung
		return r, true
	}
	s.last = client.Disk{
		ID: s.id, Name: s.name, CapacityBytes: steadyCapacity(s.last.CapacityBytes, usage), UsedBytes: uint64(usage.Used),
		FreeSegments: uint32(usage.SegmentsFree),
		Room:         placehealth.DiskRoom{Segments: uint32(usage.SegmentsWritable), SegmentBytes: uint64(usage.SegmentRoom)},
		ReadErrors:   facts.Counters.Errors[diskhealth.Read], WriteErrors: facts.Counters.Errors[diskhealth.Write],
		CorruptRecords: s.wal.Stats().CorruptReads, Smart: s.smart, Drive: s.drive,
		Sequence: s.wal.Sequence(), LostRecords: uint64(len(s.wal.Lost())),
	}
	r = s.last
	if s.setBackFrom != 0 { // the next report then goes back, which the quorum must see: see setBacks
		r.Sequence, s.setBackFrom = max(s.setBackFrom, r.Sequence), 0
	}
	return r, true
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
		wg.Go(func() { d.retire(s, "the host has stopped") })
	}
	wg.Wait()
}
