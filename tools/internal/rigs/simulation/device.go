package simulation

// Disks with the real segment log. What a disk has acknowledged is still recorded in disk.pieces,
// and never taken from the log, so that an index that hides or invents pieces is noticed.

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/segment"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// Indexed is the property of the real log.
const Indexed Property = "(k) a log has what its device holds"

const (
	// deviceBytes is more than a run stores. The capacity of a disk is that of the map of pieces.
	deviceBytes = 2*format.EndBytes + 64*format.SegmentBytesMin
	indexDir    = "/index"
	// logTimeout keeps the log's clock from ticking through the days. A disk hangs before a call reaches its log.
	logTimeout = 1000 * time.Hour
)

// device is what a real log is stored on. world.mu guards it.
type device struct {
	medium *simdev.Device
	index  *vfs.MemFS
	// unsure has the appends and deletes that have begun and were not acknowledged. After a crash,
	// the next opening decides on them.
	unsure map[segment.Key]*deviceWrite
	// missing has the pieces that the log has reported as lost, until they are written again or deleted.
	// It may list them meanwhile. A daemon's scrub would find them again after a restart.
	missing map[segment.Key]segment.Info
	// overwritten has the pieces that a snapshot has brought back after they were written again. A newer
	// index reports the later write as lost, and must not serve the earlier one in its place.
	overwritten map[segment.Key]*segment.Record
	// sequence is that of the log when it was closed.
	sequence uint64
	// bad is nil unless some blocks are or were unreadable.
	bad *badBlocks
}

// deviceWrite is an append, or a delete if it has no record.
type deviceWrite struct {
	record *segment.Record
	class  ashlar.IOClass
	done   chan struct{}
}

// newDevice mostly has large blocks: a few writes then fill a segment.
func newDevice(r *rand.Rand) *device {
	return &device{
		medium: simdev.New(deviceBytes, oneOf(r, 512, 4096, 4096), r.Uint64()), index: vfs.NewCrashableMem(),
		unsure: map[segment.Key]*deviceWrite{}, missing: map[segment.Key]segment.Info{},
	}
}

// crashClone copies a file system with the given share of what was not synced. The caller holds mu.
func (w *world) crashClone(fs *vfs.MemFS, unsyncedPercent int) *vfs.MemFS {
	return fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsyncedPercent, RNG: rand.New(rand.NewPCG(w.rand.Uint64(), 0))})
}

// detach takes the device and the index away from the log that has them open. The index keeps the
// given share of what was not synced. Unless that is all, the device loses its power too.
func (w *world) detach(dev *device, unsyncedPercent int) {
	dev.index = w.crashClone(dev.index, unsyncedPercent)
	if unsyncedPercent < 100 {
		unsyncedPercent = oneOf(w.rand, 0, 50, 90, 100)
	}
	dev.medium = dev.medium.Reboot(unsyncedPercent)
}

// slowDevice lets time pass between a write and its flush, so that power cuts fall there.
type slowDevice struct {
	*simdev.Device
	w    *world
	disk *disk
	slow atomic.Bool // not while the log opens, which the director waits for
	bad  *badBlocks  // that of the device
}

func (s *slowDevice) ReadAt(p []byte, off int64) (int, error) {
	if s.bad != nil && s.bad.anyIn(off, off+int64(len(p))) {
		return 0, fmt.Errorf("%w: %w", diskstate.ErrBadBlock, syscall.EIO) // as package diskmgr reports it
	}
	return s.Device.ReadAt(p, off)
}

func (s *slowDevice) WriteAt(p []byte, off int64) (int, error) {
	n, err := s.Device.WriteAt(p, off)
	if err == nil && s.bad != nil {
		s.bad.remove(off, off+int64(n))
	}
	if err == nil && s.slow.Load() {
		s.w.delay(s.w.ctx, s.w.shape.DiskDelay/2)
		s.w.holdBatch(s.disk, p)
	}
	return n, err
}

// open runs segment.Open if the disk has a device. It reports whether the disk serves then.
func (l *diskLog) open() bool {
	w, d := l.w, l.d
	w.mu.Lock()
	defer w.mu.Unlock()
	if d.opening == l && d.device != nil {
		dev := &slowDevice{Device: d.device.medium, w: w, disk: d, bad: d.device.bad}
		opt := segment.Options{
			Disk: d.id, IndexDir: indexDir, IndexFS: d.device.index, IndexCacheBytes: ashlar.MiB, SegmentBytes: format.SegmentBytesMin,
			IOTimeout: logTimeout, CompactBytesPerSecond: 1 << 60, Unused: d.closed.IsZero(), Pacer: d.host.pacer, Log: w.log.With("name", d.name),
			Rotating: w.shape.HardDisks, Prefill: d.id[0]%2 == 0,
		}
		w.mu.Unlock()
		log, listed, err := openLog(dev, opt)
		var unreadable map[segment.Key]segment.Info
		if err == nil && dev.bad != nil {
			unreadable, err = unreadablePieces(log)
		}
		dev.slow.Store(true)
		w.mu.Lock()
		l.real = log
		switch {
		case d.opening != l: // the power was cut meanwhile
			l.release()
		case err != nil:
			w.failLocked(Indexed, "the log of %s does not open: %v", d.name, err)
			return false
		default:
			l.setBackFrom = log.SetBackFrom()
			if dev.bad != nil {
				l.followBadBlocks(listed, unreadable)
			}
			l.noteLost(listed)
			w.checkIndex(d, listed)
		}
	}
	if d.opening != l {
		return false
	}
	d.opening, d.log = nil, l
	return true
}

// openLog also returns the pieces that the log lists.
func openLog(dev segment.Device, opt segment.Options) (*segment.Log, map[segment.Key]bool, error) {
	log, err := segment.Open(context.Background(), dev, opt)
	if err != nil {
		return nil, nil, err
	}
	listed := map[segment.Key]bool{}
	err = log.EachFrom(context.Background(), ashlar.StripeID{}, func(i segment.Info) bool {
		listed[i.Key] = true
		return true
	})
	return log, listed, err
}

// noteLost takes the pieces that the log admits to have lost out of those that it lists, and keeps them for giveLost.
func (l *diskLog) noteLost(listed map[segment.Key]bool) {
	missing := l.d.device.missing
	maps.DeleteFunc(missing, func(key segment.Key, _ segment.Info) bool { return !listed[key] || l.d.pieces[key] != nil })
	for _, i := range l.real.Lost() {
		missing[i.Key] = i
		if r := l.d.device.overwritten[i.Key]; r != nil && r == l.d.pieces[i.Key] {
			l.d.lost[i.Key] = time.Now()
			l.d.drop(i.Key)
		}
	}
	for _, key := range slices.SortedFunc(maps.Keys(missing), compareKeys) {
		delete(listed, key)
		l.lost = append(l.lost, missing[key])
	}
}

// giveLost queues the lost pieces for repair, as a daemon does with each heartbeat.
func (w *world) giveLost(h *host, p *process) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range h.disks {
		for l, set := d.log, p.disks; l != nil && h.run == p && set != nil && len(l.lost) > 0; l.lost = l.lost[1:] {
			w.mu.Unlock()
			taken := set.Repair(l.lost[0])
			w.mu.Lock()
			if !taken {
				return
			}
		}
	}
}

// release ends the goroutines of a log that has lost its device.
func (l *diskLog) release() {
	if l.real != nil {
		l.w.wg.Go(func() { _ = l.real.Close() }) // it cannot seal its segments
	}
}

// checkIndex requires that a log which has just opened lists what the device has acknowledged.
func (w *world) checkIndex(d *disk, listed map[segment.Key]bool) {
	for key, write := range d.device.unsure {
		switch {
		case write.record != nil && listed[key]:
			d.put(write.record)
		case write.record == nil && !listed[key]:
			d.drop(key)
		}
	}
	clear(d.device.unsure)
	hidden := slices.DeleteFunc(slices.SortedFunc(maps.Keys(d.pieces), compareKeys), func(key segment.Key) bool { return listed[key] })
	invented := slices.DeleteFunc(slices.SortedFunc(maps.Keys(listed), compareKeys), func(key segment.Key) bool { return d.pieces[key] != nil })
	if len(hidden) > 0 {
		w.failLocked(Indexed, "%s opens without %d of the %d pieces on its device, such as %v", d.name, len(hidden), len(d.pieces), hidden[0])
	}
	if len(invented) > 0 {
		w.failLocked(Indexed, "%s opens with %d pieces that its device lacks, such as %v", d.name, len(invented), invented[0])
	}
}

// write has the real log, if there is one, append the record, or delete the key if that is nil. The
// caller holds mu, and records the outcome before it unlocks. The log gets no deadline, because
// the outcome must be known.
func (l *diskLog) write(ctx context.Context, key segment.Key, r *segment.Record) (err error) {
	if l.real == nil {
		return nil
	}
	w, dev := l.w, l.d.device
	for l.d.log == l && dev.unsure[key] != nil {
		before := dev.unsure[key]
		w.mu.Unlock()
		<-before.done
		w.mu.Lock()
	}
	if l.d.log != l {
		return errClosed
	}
	this := &deviceWrite{r, ashlar.IOClassOf(ctx), make(chan struct{})}
	defer close(this.done)
	dev.unsure[key] = this
	earlier := l.d.appended[key]
	if r != nil {
		l.d.appended[key] = r
	}
	w.mu.Unlock()
	ctx = context.WithoutCancel(ctx)
	if r != nil {
		err = l.real.Append(ctx, r)
	} else {
		err = l.real.Delete(ctx, key)
	}
	w.mu.Lock()
	if l.d.log != l {
		return errClosed
	}
	delete(dev.unsure, key)
	if r != nil && r.Unawaited && ashlar.Is(err, ashlar.Full) { // a warning, which writes nothing
		delete(l.d.appended, key)
		if earlier != nil {
			l.d.appended[key] = earlier
		}
		return err
	}
	delete(dev.missing, key)
	if err != nil && !l.stopping {
		w.failLocked(Indexed, "%s fails to write piece %v: %v", l.d.name, key, err)
	}
	return err
}

// readReal requires that the log returns the bytes that it was given. The journal may use a name again.
func (l *diskLog) readReal(ctx context.Context, key segment.Key, dst []byte, off int64) error {
	err := l.real.ReadAt(ctx, key, dst, off)
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	if err == nil && !key.Stripe.IsJournal() && !bytes.Equal(dst, l.w.model.written[key][off:][:len(dst)]) {
		l.w.failLocked(Indexed, "%s returns other bytes for piece %v than were written", l.d.name, key)
	}
	return err
}

// eachReal lists first: the log holds a mutex meanwhile, and fn may wait.
func (l *diskLog) eachReal(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error {
	var all []segment.Info
	err := l.real.EachFrom(ctx, from, func(i segment.Info) bool {
		all = append(all, i)
		return true
	})
	for _, i := range all {
		if !fn(i) {
			break
		}
	}
	return err
}

// closeLogs seals the real logs of a daemon that has stopped cleanly.
func (w *world) closeLogs(h *host) {
	for _, d := range h.disks {
		w.mu.Lock()
		l := d.log
		if l != nil {
			l.stopping = true
		}
		w.mu.Unlock()
		if l != nil && l.real != nil {
			if err := l.real.Close(); err != nil {
				w.fail(Indexed, "the log of %s does not close: %v", d.name, err)
			}
		}
	}
}
