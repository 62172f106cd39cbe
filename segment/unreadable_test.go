package segment

import (
	"fmt"
	"math"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// outage fails the reads with the numbers from first to last, but none after a write.
type outage struct {
	*simdev.Device
	first, last int64
	reads       atomic.Int64
	over, hit   atomic.Bool
}

func (d *outage) ReadAt(p []byte, off int64) (int, error) {
	if n := d.reads.Add(1) - 1; n >= d.first && n <= d.last && !d.over.Load() {
		d.hit.Store(true)
		return 0, syscall.EIO
	}
	return d.Device.ReadAt(p, off)
}

func (d *outage) WriteAt(p []byte, off int64) (int, error) {
	d.over.Store(true)
	return d.Device.WriteAt(p, off)
}

// newSpread returns a log as a kill leaves it, with six sealed segments and an open one. The open one
// has the deletes, and the index has none of its records.
func newSpread(t *testing.T) *scarred {
	d, s := newDisk(t), &scarred{}
	d.log.Close()
	d.fs = vfs.NewCrashableMem()
	d.dev, d.opt.hooks.fs = simdev.New(crashBytes, 512, 1), d.fs
	d.reopen()
	s.deleted = append(s.deleted, d.put(0, 1, 100))
	for key := range uint8(7) {
		s.live = append(s.live, d.put(1+key, 1, 40_000))
	}
	s.index = d.fs.CrashClone(vfs.CrashCloneCfg{})
	s.live = append(s.live, d.put(8, 1, 3000))
	d.drop(s.deleted...)
	s.live = append(s.live, d.put(9, 1, 3000))
	s.dev, s.opt = d.dev.Snapshot(100), d.opt
	return s
}

// overwriteFree overwrites every segment that the log may use, as writers would in time.
func (d *disk) overwriteFree() {
	for _, i := range d.log.mu.free {
		d.dev.Rot(d.log.offset(i), d.log.segBytes, true)
	}
}

// hasSetAside reports whether a log that has just been opened has a segment that is neither free nor sealed.
func (d *disk) hasSetAside() bool {
	for i := range d.log.table {
		if s := &d.log.table[i]; !s.is(segFree) && !s.is(segSealed) {
			return true
		}
	}
	return false
}

func TestAnOutageDuringOpenLosesNothing(t *testing.T) {
	t.Parallel()
	s := newSpread(t)
	step := racetest.Scaled(integrationtest.Scaled[int64](t, 1, 7), 29)
	for _, how := range []struct{ withIndex, direct bool }{{true, true}, {false, true}, {false, false}} {
		for _, length := range []int64{1, 5, 3 * unreadableMax, math.MaxInt32} {
			for first, hit := int64(0), true; hit && !t.Failed(); first += step {
				t.Run(fmt.Sprintf("%+v, %d reads from %d", how, length, first), func(t *testing.T) {
					d := s.copy(t, how.withIndex)
					d.opt.hooks.direct = how.direct // one read at a time
					dev := &outage{Device: d.dev, first: first, last: first + length - 1}
					l, err := Open(t.Context(), dev, d.opt)
					dev.over.Store(true)
					hit = dev.hit.Load()
					if err == nil {
						d.log = l
						d.overwriteFree()
						s.check(d)
					} else if !hit || !ashlar.Is(err, ashlar.Unavailable) {
						t.Fatal(err)
					}
					d.reopen()
					d.overwriteFree()
					s.check(d)
				})
			}
		}
	}
}

func TestLocalDamageKeepsTheDiskOpenAndLosesNothing(t *testing.T) {
	s := newSpread(t)
	const open, sealed = 6, 1
	for name, c := range map[string]struct {
		from, to int64
		readable int // of the live pieces, from the front
	}{
		"records of the open segment": {segmentAt(open) + 41_000, segmentAt(open) + 50_000, 6},
		"its unwritten end":           {segmentAt(open) + 56_320, segmentAt(open + 1), 9},
		"its front":                   {segmentAt(open), segmentAt(open) + 4096, 6},
		"all of it":                   {segmentAt(open), segmentAt(open + 1), 6},
		"a footer and a record":       {segmentAt(sealed) + 1024, segmentAt(sealed + 1), 1},
		"a deleted piece":             {segmentAt(0) + 1024, segmentAt(1), 0},
		"six segments":                {segmentAt(sealed), segmentAt(open + 1), 1},
		"an unused segment":           {segmentAt(crashSegments - 1), segmentAt(crashSegments), 9},
	} {
		for _, rebuild := range racetest.Sample([]Rebuild{RebuildIfLost, RebuildFromFooters, RebuildFromRecords}, 3) {
			t.Run(fmt.Sprint(name, ", from ", rebuild), func(t *testing.T) {
				d := s.copy(t, true)
				d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: c.from, To: c.to})
				want := &scarred{live: append([]*Record(nil), s.live...), deleted: s.deleted}
				d.opt.Rebuild = rebuild
				for run := range uint64(2) {
					d.reopen()
					d.opt.Rebuild = RebuildIfLost
					aside := d.hasSetAside()
					d.overwriteFree()
					for _, r := range want.live[:c.readable] {
						d.want(r)
					}
					want.live[8] = d.put(9, 2+run, 100) // it must supersede the unreadable version
					if from := d.log.SetBackFrom(); (from != 0) != aside || aside && from <= d.log.Sequence() {
						t.Errorf("set aside: %t; set back from %d to %d", aside, from, d.log.Sequence())
					}
				}
				d.dev.Clear()
				d.reopen()
				d.overwriteFree()
				if d.hasSetAside() {
					t.Error("a segment is still set aside")
				}
				want.check(d)
				d.loseIndex()
				want.check(d)
			})
		}
	}
}

func TestAnUnreadableTombstoneThatTheIndexHasStaysInForce(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 5000)
	at := segmentAt(0) + int64(d.log.table[0].end.Load())
	d.drop(r)
	d.kill()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + format.BatchBytes})
	d.reopen()
	d.wantKind(ashlar.NotFound, r)
}

func TestCompactionLeavesASegmentThatWasSetAside(t *testing.T) {
	d := newDisk(t)
	found, hidden := d.put(1, 1, 5000), d.put(2, 1, 100)
	at := d.place(hidden)
	d.kill()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
	d.loseIndex()
	d.drop(found)
	if err := d.log.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.dev.Clear()
	d.reopen()
	d.want(hidden)
	d.wantKind(ashlar.NotFound, found)
}

func TestAFreedSegmentWithUnreadableHeadersDoesNotComeBackForGood(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 5000)
	d.reopen()
	written := d.dev.Medium()[segmentAt(0)+1024 : segmentAt(1)-512]
	d.drop(r)
	d.reopen()
	if d.log.Compact(t.Context()) != nil || d.log.Stats().SegmentsFreed != 2 {
		t.Fatalf("the piece or its tombstone is left: %+v", d.log.Stats())
	}
	// A discard may do nothing.
	if _, err := d.dev.WriteAt(append(aligned(len(written), 512)[:0], written...), segmentAt(0)+1024); err != nil {
		t.Fatal(err)
	}
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: segmentAt(0), To: segmentAt(0) + 1024})
	d.loseIndex()
	d.reopen()
	if d.log.Compact(t.Context()) != nil {
		t.Fatal("compaction fails")
	}
	d.dev.Clear()
	if _, err := d.log.Verify(t.Context(), 0); err != nil { // it must not repair the header
		t.Fatal(err)
	}
	d.reopen()
	d.wantKind(ashlar.NotFound, r)
}

// The comparison with the device relies on a generation that never decreases.
func TestAFreeSegmentHasItsGenerationAgainOnceItsHeadersAreReadable(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 5000)
	d.drop(r)
	d.reopen()
	if d.log.Compact(t.Context()) != nil || !d.log.table[0].is(segFree) {
		t.Fatalf("the segment is not free: %+v", d.log.Stats())
	}
	want := d.log.table[0].generation.Load()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: segmentAt(0), To: segmentAt(1)})
	d.loseIndex()
	if !d.log.table[0].is(segLost) {
		t.Fatal("the segment is not set aside")
	}
	d.dev.Clear()
	d.reopen()
	if s := &d.log.table[0]; !s.is(segFree) || s.generation.Load() != want {
		t.Errorf("free: %t; the generation is %d, want %d", s.is(segFree), s.generation.Load(), want)
	}
}

// wantSetBack checks that the quorum would see a decrease, even if an append comes before any heartbeat.
func (d *disk) wantSetBack(version uint64) {
	d.Helper()
	d.put(200, version, 100)
	if from := d.log.SetBackFrom(); from <= d.log.Sequence() {
		d.Errorf("set back from %d to %d", from, d.log.Sequence())
	}
}

func TestALogCountsAsSetBackUntilOneStartAfterItsSegmentIsReadable(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 5000)
	hidden := d.put(2, 1, 100)
	at := d.place(hidden)
	d.kill()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
	d.loseIndex()
	d.wantKind(ashlar.NotFound, hidden)
	d.wantSetBack(1)
	d.reopen()
	d.wantSetBack(2)
	d.dev.Clear()
	d.reopen()
	d.want(hidden)
	d.wantSetBack(3)
	d.reopen()
	if d.log.SetBackFrom() != 0 {
		t.Error("the log still counts as set back")
	}
}

func TestATombstoneThatBecomesReadableCountsAsASetBack(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 5000)
	at := segmentAt(0) + int64(d.log.table[0].end.Load())
	d.drop(r)
	d.kill()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + format.BatchBytes})
	d.loseIndex()
	d.want(r)
	d.dev.Clear()
	d.reopen()
	d.wantKind(ashlar.NotFound, r)
	d.wantSetBack(1)
}

// The cluster may have counted on the piece meanwhile. Only the quorum's memory is left to show its loss.
func TestATombstoneThatBecomesReadableLowersTheSequence(t *testing.T) {
	for name, restart := range map[string]func(*disk){
		"the index is lost":         (*disk).loseIndex,
		"a run ends without a word": func(d *disk) { d.reopen(); d.reopen() },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			r := d.put(1, 1, 5000)
			at := segmentAt(0) + int64(d.log.table[0].end.Load())
			d.drop(r)
			d.kill()
			d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + format.BatchBytes})
			d.loseIndex()
			d.want(r)
			reported := d.log.Sequence()
			d.reopen()
			d.dev.Clear()
			restart(d)
			d.wantKind(ashlar.NotFound, r)
			d.put(2, 1, 100)
			if d.log.Sequence() >= reported {
				t.Errorf("the log was at %d with the piece, and is at %d without it", reported, d.log.Sequence())
			}
		})
	}
}

// newFull returns a log with one free segment, the last. Each of the others has three of the records.
func newFull(t *testing.T) (d *disk, all []*Record) {
	d = newDisk(t)
	d.log.mu.free = append(make([]int, d.log.reserve()-1), d.log.mu.free...) // placeholders let pieces into the reserve
	for key := range uint8(3 * (crashSegments - 1)) {
		all = append(all, d.put(key, 1, 19_000))
	}
	d.reopen()
	return d, all
}

func TestAFullLogDeletesAfterAMoveIntoASegmentThatWasSetAside(t *testing.T) {
	for name, restart := range map[string]func(*disk){"with the index": (*disk).reopen, "without": (*disk).loseIndex} {
		t.Run(name, func(t *testing.T) {
			d, all := newFull(t)
			c, copied := &d.log.compact, all[1]
			entries, err := d.log.entries(t.Context(), 0)
			if err == nil {
				err = c.eachGroup(0, entries[:2], func(group []row) error { _, err := c.copy(t.Context(), group); return err })
			}
			if err != nil {
				t.Fatal(err)
			}
			at := d.place(copied)
			d.kill()
			d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
			restart(d)
			if !d.hasSetAside() || d.log.freeSegments() > 0 {
				t.Fatalf("no segment is set aside, or %d are free", d.log.freeSegments())
			}
			d.log.dev = observed{d.dev, func(op simdev.Op, p []byte, off int64) {
				if op == simdev.Write && off <= at && at < off+int64(len(p)) { // the drive replaces the sector
					d.dev.Clear()
				}
			}}
			d.drop(all[0])
			d.dev.Clear()
			d.loseIndex()
			(&scarred{live: all[1:], deleted: all[:1]}).check(d)
		})
	}
}

// No segment is free here either, but the newest one has the only record of its pieces.
func TestUndoLeavesTheNewestSegmentIfAFreeOneWasSetAsideToo(t *testing.T) {
	d, all := newFull(t)
	d.kill()
	const newest = crashSegments - 2
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: segmentAt(newest) + 1024, To: segmentAt(crashSegments)})
	d.loseIndex()
	if !d.log.table[newest].is(segOpen) || d.log.freeSegments() > 0 {
		t.Fatalf("the newest segment is not set aside, or %d are free", d.log.freeSegments())
	}
	if freed, err := d.log.compact.undo(t.Context()); freed {
		t.Errorf("a segment was freed: %v", err)
	}
	d.dev.Clear()
	d.reopen()
	for _, r := range all {
		d.want(r)
	}
}

func TestAFailedReadDoesNotMakeAUsedSegmentFree(t *testing.T) {
	for name, c := range map[string]struct{ lostBytes, unread int64 }{
		"the second header": {512, segmentAt(0) + 512},
		"the trailer":       {1024, segmentAt(1) - 512},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisk(t)
			d.drop(d.put(1, 1, 100))
			d.reopen()
			if d.log.Compact(t.Context()) != nil {
				t.Fatal("compaction fails")
			}
			free := aligned(int(c.lostBytes), 512)
			copy(free, d.dev.Medium()[segmentAt(0):])
			r := d.put(2, 1, 5000)
			if _, err := d.dev.WriteAt(free, segmentAt(0)); err != nil { // as a lost write leaves it
				t.Fatal(err)
			}
			if c.lostBytes == 512 {
				d.kill()
			}
			d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: c.unread, To: c.unread + 1})
			d.loseIndex()
			d.overwriteFree()
			d.dev.Clear()
			d.reopen()
			d.want(r)
		})
	}
}

func TestAFailedReadDoesNotDiscardAFooter(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 5000)
	d.dev.Rot(segmentAt(0)+1024, 512, true)
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, Count: readTries, From: segmentAt(1) - 1024, To: segmentAt(1) - 512})
	d.opt.hooks.direct = true
	d.loseIndex()
	d.overwriteFree()
	d.dev.Clear()
	d.reopen()
	d.wantKind(ashlar.Corrupt, r)
}
