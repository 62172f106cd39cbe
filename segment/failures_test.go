package segment

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// Tests that fail each call of an operation in turn.

// failingOnce fails one of the calls of some kinds, without any effect on the device.
type failingOnce struct {
	*simdev.Device
	ops  simdev.Op
	left atomic.Int64 // calls before that one; negative once it has failed, or if none will
}

func (d *failingOnce) fails(op simdev.Op) bool { return d.ops&op != 0 && d.left.Add(-1) == -1 }

func (d *failingOnce) ReadAt(p []byte, off int64) (int, error) {
	if d.fails(simdev.Read) {
		return 0, syscall.EIO
	}
	return d.Device.ReadAt(p, off)
}

func (d *failingOnce) WriteAt(p []byte, off int64) (int, error) {
	if d.fails(simdev.Write) {
		return 0, syscall.EIO
	}
	return d.Device.WriteAt(p, off)
}

func (d *failingOnce) Flush() error {
	if d.fails(simdev.Flush) {
		return syscall.EIO
	}
	return d.Device.Flush()
}

// scarred is a log as a kill leaves it. Its first segment is dead, the second mostly, and the third open.
type scarred struct {
	dev           *simdev.Device
	index         *vfs.MemFS
	opt           Options
	live, deleted []*Record
}

func newScarred(t *testing.T) *scarred {
	d, s := newDisk(t), &scarred{}
	d.log.Close()
	d.fs = vfs.NewCrashableMem()
	d.dev, d.opt.hooks.fs = simdev.New(crashBytes, 512, 1), d.fs
	d.reopen()
	for key := range uint8(14) { // six fill a segment
		r := d.put(key, 1, 9000)
		if key < 10 {
			s.deleted = append(s.deleted, r)
		} else {
			s.live = append(s.live, r)
		}
	}
	d.drop(s.deleted...)
	if err := d.log.index.db.LogData(nil, pebble.Sync); err != nil {
		t.Fatal(err)
	}
	s.dev, s.index, s.opt = d.dev.Snapshot(100), d.fs.CrashClone(vfs.CrashCloneCfg{}), d.opt
	return s
}

func (d *disk) drop(records ...*Record) {
	d.Helper()
	for _, r := range records {
		if err := d.log.Delete(d.Context(), r.Key); err != nil {
			d.Fatal(err)
		}
	}
}

// copy returns the disk with a log that is not open.
func (s *scarred) copy(t *testing.T, withIndex bool) *disk {
	d := &disk{T: t, dev: s.dev.Snapshot(100), fs: vfs.NewMem(), opt: s.opt}
	if withIndex {
		d.fs = s.index.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
	}
	d.opt.hooks.fs = d.fs
	return d
}

// check requires the acknowledged state, and closes the log.
func (s *scarred) check(d *disk) {
	d.Helper()
	defer d.log.Close()
	for _, r := range s.live {
		d.want(r)
	}
	for _, r := range s.deleted {
		d.wantKind(ashlar.NotFound, r)
	}
	if u := d.log.Usage(); int(u.Records) != len(s.live) || len(d.log.Lost()) > 0 {
		d.Errorf("%+v; lost: %v", u, d.log.Lost())
	}
}

// recoveries are the ways in which Open finds the records.
var recoveries = []struct {
	name      string
	withIndex bool
	prepare   func(*disk)
}{
	{"with the index", true, func(*disk) {}},
	{"from footers", false, func(*disk) {}},
	{"without a header", false, func(d *disk) { d.dev.Rot(segmentAt(2), 1024, true); d.opt.hooks.direct = true }},
	{"from records", true, func(d *disk) { d.opt.Rebuild = RebuildFromRecords }},
	{"without anchors", false, func(d *disk) {
		d.dev.Rot(0, format.EndBytes, true)
		d.dev.Rot(crashBytes-format.EndBytes, format.EndBytes, true)
	}},
	{"after it has grown", true, func(d *disk) {
		space := &sparseFile{}
		space.free.Store(ashlar.GiB)
		d.dev, d.opt.Space = simdev.FromMedium(append(d.dev.Medium(), make([]byte, 2*format.SegmentBytesMin)...), 512, 1), space
	}},
}

func TestOpenFailsIfAnyWriteOrFlushDoes(t *testing.T) {
	s := newScarred(t)
	for _, how := range recoveries {
		for n, failed := int64(0), true; failed && !t.Failed(); n += racetest.Scaled[int64](1, 5) {
			t.Run(fmt.Sprint(how.name, " ", n), func(t *testing.T) {
				d := s.copy(t, how.withIndex)
				how.prepare(d)
				dev := &failingOnce{Device: d.dev, ops: simdev.Write | simdev.Flush}
				dev.left.Store(n)
				l, err := Open(t.Context(), dev, d.opt)
				if failed = dev.left.Swap(-1) < 0; failed != errors.Is(err, syscall.EIO) || failed != ashlar.Is(err, ashlar.Unavailable) {
					t.Fatalf("a call has failed: %t; Open: %v", failed, err)
				}
				d.log = l
				if failed {
					d.reopen()
				}
				s.check(d)
			})
		}
	}
}

func TestACancelledOpenChangesNothing(t *testing.T) {
	s := newScarred(t)
	for _, how := range recoveries[:3] {
		for n, cancelled := int64(0), true; cancelled && !t.Failed(); n += racetest.Scaled[int64](1, 7) {
			t.Run(fmt.Sprint(how.name, " ", n), func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				d := s.copy(t, how.withIndex)
				how.prepare(d)
				dev := &cancelling{Device: d.dev, cancel: cancel}
				dev.left.Store(n)
				l, err := Open(ctx, dev, d.opt)
				if cancelled = ctx.Err() != nil; cancelled != errors.Is(err, context.Canceled) || cancelled != ashlar.Is(err, ashlar.Unavailable) || dev.lateWrites.Load() > 0 {
					t.Fatalf("cancelled: %t; Open: %v, with %d writes afterwards", cancelled, err, dev.lateWrites.Load())
				}
				d.log = l
				if !cancelled {
					dev.left.Store(1 << 30)
					s.check(d)
				} else if how.withIndex { // it may be half changed
					d.reopen()
					s.check(d)
				}
			})
		}
	}
}

func TestCompactionSurvivesTheFailureOfAnyCall(t *testing.T) {
	s := newScarred(t)
	for _, op := range []simdev.Op{simdev.Read, simdev.Write, simdev.Flush} {
		for n, failed := int64(0), true; failed && !t.Failed(); n += racetest.Scaled[int64](1, 7) {
			t.Run(fmt.Sprint(op, " ", n), func(t *testing.T) {
				d := s.copy(t, true)
				dev := &failingOnce{Device: d.dev, ops: op}
				dev.left.Store(-1)
				var err error
				if d.log, err = Open(t.Context(), dev, d.opt); err != nil {
					t.Fatal(err)
				}
				dev.left.Store(n)
				err = d.log.Compact(t.Context())
				failed = dev.left.Swap(-1) < 0
				stats := d.log.Stats()
				// Only a batch is written again. A footer that cannot be read is replaced by a scan.
				fences := failed && op != simdev.Read && stats.WriteRetries == 0
				if fences != (d.log.Err() != nil) || fences && err == nil || err != nil && !errors.Is(err, syscall.EIO) || err == nil && stats.SegmentsFreed < 2 {
					t.Errorf("a call has failed: %t; Compact: %v; fenced: %v; %+v", failed, err, d.log.Err(), stats)
				}
				d.dev = d.dev.Reboot(50)
				d.reopen()
				if d.log.Compact(t.Context()) != nil || d.log.Usage().SegmentsFree < crashSegments-2 {
					t.Errorf("after a restart: %+v", d.log.Usage())
				}
				d.loseIndex()
				s.check(d)
			})
		}
	}
}

func TestACancelledCompactionLosesNothing(t *testing.T) {
	s := newScarred(t)
	for n, cancelled := int64(0), true; cancelled && !t.Failed(); n += racetest.Scaled[int64](1, 3) {
		ctx, cancel := context.WithCancel(t.Context())
		d := s.copy(t, true)
		dev := &cancelling{Device: d.dev, cancel: cancel}
		dev.left.Store(1 << 30)
		var err error
		if d.log, err = Open(t.Context(), dev, d.opt); err != nil {
			t.Fatal(err)
		}
		dev.left.Store(n)
		err = d.log.Compact(ctx)
		if cancelled = ctx.Err() != nil; cancelled != errors.Is(err, context.Canceled) || cancelled != ashlar.Is(err, ashlar.Unavailable) || dev.lateWrites.Load() > 0 {
			t.Errorf("cancelled at read %d: %t; %v, with %d writes afterwards", n, cancelled, err, dev.lateWrites.Load())
		}
		dev.left.Store(1 << 30)
		cancel()
		if !ashlar.Is(d.log.Compact(ctx), ashlar.Unavailable) {
			t.Error("compaction begins for a caller that is gone")
		}
		s.check(d)
		if err := d.log.Compact(t.Context()); !errors.Is(err, errClosed) {
			t.Errorf("compaction of a closed log: %v", err)
		}
	}
}

// damageRow replaces the row of a key by one that cannot be decoded.
func (d *disk) damageRow(key Key) {
	if err := d.log.index.db.Set(key.row(nil), []byte("damaged"), pebble.Sync); err != nil {
		d.Fatal(err)
	}
}

func TestADamagedRowStopsWhatNeedsItUntilTheNextOpen(t *testing.T) {
	s := newScarred(t)
	compact := func(d *disk, _ *Record) error { return d.log.Compact(d.Context()) }
	for name, c := range map[string]struct {
		record *Record
		do     func(*disk, *Record) error
		fences bool
	}{
		"an append":                {s.live[0], func(d *disk, r *Record) error { return d.log.Append(d.Context(), r) }, true},
		"a delete":                 {s.live[0], func(d *disk, r *Record) error { return d.log.Delete(d.Context(), r.Key) }, false},
		"the move of a segment":    {s.live[0], compact, false},
		"the freeing of a segment": {s.deleted[0], compact, true},
	} {
		t.Run(name, func(t *testing.T) {
			d := s.copy(t, true)
			d.reopen()
			d.damageRow(c.record.Key)
			if err := c.do(d, c.record); err == nil || !strings.Contains(err.Error(), "index row") || (d.log.Err() != nil) != c.fences {
				t.Errorf("%v; fenced: %v", err, d.log.Err())
			}
			d.reopen()
			s.check(d)
		})
	}
}

func TestAnIndexThatContradictsItselfIsRebuilt(t *testing.T) {
	s := newScarred(t)
	moved := func(change func(*row)) func(*disk, *pebble.Batch) error {
		return func(d *disk, b *pebble.Batch) error {
			r, _, err := get(d.log.index.db, s.live[0].Key)
			change(&r)
			return errors.Join(err, set(b, &r))
		}
	}
	for name, damage := range map[string]func(*disk, *pebble.Batch) error{
		"a row beyond the device":  moved(func(r *row) { r.segment = crashSegments }),
		"a row of another life":    moved(func(r *row) { r.generation++ }),
		"a damaged segment row":    func(_ *disk, b *pebble.Batch) error { return b.Set([]byte("s1"), nil, nil) },
		"a segment beyond the end": func(_ *disk, b *pebble.Batch) error { return setSeg(b, crashSegments, segRow{state: segOpen}) },
	} {
		t.Run(name, func(t *testing.T) {
			d := s.copy(t, true)
			d.reopen()
			b := d.log.index.db.NewBatch()
			if err := errors.Join(damage(d, b), b.Commit(pebble.Sync), b.Close()); err != nil {
				t.Fatal(err)
			}
			d.reopen()
			if d.log.SetBackFrom() != 0 {
				t.Error("the device counts as set back")
			}
			s.check(d)
		})
	}
}

// freezeIndex makes every change of the index fail.
func (d *disk) freezeIndex() {
	for !d.log.seen.complete.Load() { // until then a goroutine reads the index
		runtime.Gosched()
	}
	x := d.log.index
	err := x.db.Close()
	if err == nil {
		x.db, err = pebble.Open(d.opt.IndexDir, &pebble.Options{FS: d.fs, Lock: x.dir.Lock, ReadOnly: true, Logger: pebbleLogger{d.log.opt.Log}})
	}
	if err != nil {
		d.Fatal(err)
	}
}

func TestAnIndexThatCannotBeWrittenFencesTheLog(t *testing.T) {
	s := newScarred(t)
	for name, do := range map[string]func(*disk) error{
		"an append":  func(d *disk) error { return d.log.Append(d.Context(), s.live[0]) },
		"compaction": func(d *disk) error { return d.log.Compact(d.Context()) },
		"an unused segment": func(d *disk) error {
			i, err := d.log.take(forPieces)
			return errors.Join(err, d.log.discardOpen(i))
		},
		"damage that Pebble meets": func(d *disk) error {
			d.log.index.corruption(pebble.DataCorruptionInfo{Details: pebble.ErrReadOnly})
			return d.log.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := s.copy(t, true)
			d.reopen()
			d.put(s.live[0].Piece, 1, 9000) // a segment is open
			d.freezeIndex()
			writes := d.dev.Counts().Writes
			if err := do(d); !errors.Is(err, pebble.ErrReadOnly) || d.log.Err() == nil {
				t.Errorf("%v; fenced: %v", err, d.log.Err())
			}
			if err := d.log.Compact(t.Context()); err != d.log.Err() || name != "an append" && d.dev.Counts().Writes != writes {
				t.Errorf("%d writes that the index does not know of; compaction: %v", d.dev.Counts().Writes-writes, err)
			}
			d.reopen()
			s.check(d)
		})
	}
}

func TestOpenNamesAnIndexDirectoryThatFails(t *testing.T) {
	s := newScarred(t)
	for _, kind := range []errorfs.OpKind{errorfs.OpMkdirAll, errorfs.OpRemoveAll} {
		d := s.copy(t, true)
		d.reopen()
		d.damageRow(s.live[0].Key)
		d.log.Close()
		opt := d.opt
		opt.hooks.fs = errorfs.Wrap(d.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == kind && strings.HasPrefix(op.Path, opt.IndexDir) {
				return errorfs.ErrInjected
			}
			return nil
		}))
		if _, err := Open(t.Context(), d.dev, opt); !errors.Is(err, errorfs.ErrInjected) || !ashlar.Is(err, ashlar.Internal) {
			t.Errorf("if operation %d fails: %v", kind, err)
		}
		d.reopen()
		s.check(d)
	}
}
