package segment

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// observed is a device that shows each read and write to a test before it makes it.
type observed struct {
	Device
	before func(op simdev.Op, p []byte, off int64)
}

func (d observed) ReadAt(p []byte, off int64) (int, error) {
	d.before(simdev.Read, p, off)
	return d.Device.ReadAt(p, off)
}

func (d observed) WriteAt(p []byte, off int64) (int, error) {
	d.before(simdev.Write, p, off)
	return d.Device.WriteAt(p, off)
}

// groups returns the records of a segment that a move would copy.
func (d *disk) groups(i int, entries []format.Entry) (all [][]row) {
	d.Helper()
	if err := d.log.compact.eachGroup(i, entries, func(group []row) error { all = append(all, group); return nil }); err != nil {
		d.Fatal(err)
	}
	return all
}

func (d *disk) rowOf(r *Record) *row {
	d.Helper()
	x, ok, err := get(d.log.index.db, r.Key)
	if !ok {
		d.Fatalf("%v has no row: %v", r.Key, err)
	}
	return &x
}

func (d *disk) setRow(x *row) {
	b := d.log.index.db.NewBatch()
	if err := errors.Join(set(b, x), b.Commit(pebble.Sync), b.Close()); err != nil {
		d.Fatal(err)
	}
}

// copyRecords leaves what a move leaves that is interrupted after these records.
func (d *disk) copyRecords(records ...*Record) {
	d.Helper()
	for _, r := range records {
		if _, err := d.log.compact.copy(d.Context(), []row{*d.rowOf(r)}); err != nil {
			d.Fatal(err)
		}
	}
}

func TestAMoveReadsAsManyRecordsAtOnceAsCopyBytesCover(t *testing.T) {
	const first = 5000 // the record before it is dead
	d := newDisk(t)
	var entries []format.Entry
	for i, offset := range []uint32{1024, first, first + copyBytes - format.RecordBytes, first + copyBytes, first + copyBytes + 200} {
		entries = append(entries, format.Entry{Piece: uint8(i), Type: format.Piece, HeadBytes: format.RecordBytes, Offset: offset})
		if i > 0 {
			d.setRow(&row{Entry: entries[i]})
		}
	}
	if got := d.groups(0, entries); len(got) != 2 || len(got[0]) != 2 || len(got[1]) != 2 {
		t.Errorf("groups: %v", got)
	}
	if got := d.groups(0, entries[:1]); len(got) > 0 {
		t.Errorf("groups of a dead record: %v", got)
	}
	entries[1].DataBytes = copyBytes
	if group, _, err := d.log.compact.gather(0, d.log.life(0), []format.Entry{entries[1], entries[4]}); err != nil || len(group) != 1 {
		t.Errorf("a longer record is not read alone: %v, %v", group, err)
	}
}

func TestADamagedSegmentIsCopiedOnlyWhileSegmentsAreToSpare(t *testing.T) {
	for free, copies := range map[int]uint64{compactReserve: 0, compactReserve + 1: 2} {
		d, all := newCramped(t, free)
		d.dev.Rot(d.place(all[1])+1000, 1, false)
		err := d.log.compact.move(t.Context(), 0, false)
		if s := d.log.Stats(); err != nil || s.BytesCompacted != copies*uint64(d.rowOf(all[0]).TotalBytes()) || s.CorruptReads != 1 || s.SegmentsFreed > 0 {
			t.Errorf("with %d free segments: %+v, %v", free, s, err)
		}
		d.wantKind(ashlar.Corrupt, all[1])
	}
}

func TestACopyIsMadeOnlyOfTheRecordThatTheIndexNames(t *testing.T) {
	d := newDisk(t)
	x, other := d.rowOf(d.put(1, 1, 0)), d.rowOf(d.put(2, 1, 0))
	medium := d.dev.Medium()[segmentAt(0):]
	damaged := slices.Clone(medium[x.Offset:][:x.TotalBytes()])
	damaged[50] ^= 1
	for cause, p := range map[error][]byte{format.ErrSum: damaged, format.ErrAbsent: medium[other.Offset:]} {
		if _, err := d.log.decodeWhole(x, p, 0); !errors.Is(err, cause) || !ashlar.Is(err, ashlar.Corrupt) {
			t.Errorf("%v, want %v", err, cause)
		}
	}
}

func TestACopyDoesNotUndoAChangeThatOvertookIt(t *testing.T) {
	d := newDisk(t)
	replaced, deleted := d.put(1, 1, 100), d.put(2, 1, 100)
	group := []row{*d.rowOf(replaced), *d.rowOf(deleted)}
	want := &scarred{live: []*Record{d.put(1, 2, 200)}, deleted: []*Record{deleted}}
	d.drop(deleted)
	if _, err := d.log.compact.copy(t.Context(), group); err != nil {
		t.Fatal(err)
	}
	d.want(want.live[0])
	d.wantKind(ashlar.NotFound, deleted)
	// The tombstone must outlive its segment, because it now hides the copy.
	if err := errors.Join(d.log.compact.seal(t.Context(), d.log.writers[0]), d.log.compact.move(t.Context(), 0, false)); err != nil {
		t.Fatal(err)
	}
	d.loseIndex()
	want.check(d)
}

func TestATombstoneStaysUntilTheLastPieceThatItHidesIsGone(t *testing.T) {
	d := newDisk(t)
	var r *Record
	for version := range uint64(2) {
		r = d.put(1, version, 100)
		d.reopen()
	}
	d.drop(r)
	for i, rows := range []int{2, 0} {
		if err := d.log.compact.free(t.Context(), i); err != nil || d.rows() != rows || d.log.table[2].records.Load() != int64(rows/2) {
			t.Errorf("after segment %d is freed, %d rows are left: %v", i, d.rows(), err)
		}
	}
}

func TestASegmentThatIsBeingFreedGetsNoNewReaders(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := compacting(t, -1)
		x := d.rowOf(all[0])
		d.drop(all...)
		done := make(chan error)
		d.log.pin(x)
		go func() { done <- d.log.Compact(t.Context()) }()
		synctest.Wait()
		if d.log.pin(x) {
			t.Error("a new reader is admitted")
			d.log.unpin(x)
		}
		d.log.unpin(x)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestADiscardThatFailsIsOnlyLogged(t *testing.T) {
	d := newDisk(t)
	log := listen(&d.log.opt)
	d.dev.Inject(simdev.Rule{Ops: simdev.Write, Fault: simdev.EIO, Count: 1})
	if err := d.log.erase(t.Context(), 0); err != nil || len(log.of("discard")) != 1 {
		t.Errorf("%v; logged: %v", err, log.of("discard"))
	}
}

func TestACompactorThatMeetsAFenceLogsNothingMore(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, _ := compacting(t, 0)
		log := listen(&d.opt)
		d.reopen()
		synctest.Wait()
		d.log.fence("test", errBroken)
		time.Sleep(2 * compactEvery)
		if len(log.of("compaction")) > 0 {
			t.Errorf("logged: %v", log.of("compaction"))
		}
	})
}

func TestAMoveIsPacedOnlyWhileSpaceIsPlentiful(t *testing.T) {
	for _, c := range []struct {
		free          int
		paced, pauses bool
	}{{10, true, true}, {10, false, false}, {4, true, false}} {
		withFakeClock(t, func(t *testing.T) {
			d, _ := newCramped(t, c.free)
			synctest.Wait() // the compactor has ended
			d.log.opt.CompactBytesPerSecond = 1000
			began := time.Now()
			if err := d.log.compact.move(t.Context(), 0, c.paced); err != nil || time.Since(began) > 0 != c.pauses {
				t.Errorf("%+v: after %v: %v", c, time.Since(began), err)
			}
		})
	}
}

// tightFile is on a file system that has space only for compaction, once full is set.
type tightFile struct {
	full     bool
	prepared []int64
}

func (f *tightFile) Free() (pieces, compaction int64) {
	if f.full {
		return 0, ashlar.GiB
	}
	return ashlar.GiB, ashlar.GiB
}

func (f *tightFile) Prepare(bytes int64) { f.prepared = append(f.prepared, bytes) }

func TestAFullFileSystemHasEvenAnOpenSegmentCompacted(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, space := newDisk(t), &tightFile{}
		d.opt.Space = space
		d.reopen()
		d.drop(d.put(1, 1, 10_000))
		r := d.put(2, 1, 10_000)
		synctest.Wait()
		for _, space.full = range []bool{false, true} {
			if err := d.log.Compact(t.Context()); err != nil || d.log.table[0].is(segFree) != space.full {
				t.Errorf("full %t: %+v, %v", space.full, d.log.Stats(), err)
			}
		}
		if len(space.prepared) != 1 || space.prepared[0] < int64(len(r.Data)) {
			t.Errorf("announced writes: %v", space.prepared)
		}
		d.want(r)
	})
}

// The collector does not free long buffers, so one that is not given back is lost for good.
func TestLongBuffersAreGivenBack(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDiskOf(t, 5, ashlar.MiB, 4096)
		var used sync.Map
		d.log.Close()
		d.opt.Rotating = true // a batch is one write
		dev := observed{d.dev, func(_ simdev.Op, p []byte, _ int64) {
			if len(p) > heapBytesMax {
				used.Store(&p[0], true)
			}
		}}
		var err error
		if d.log, err = Open(t.Context(), dev, d.opt); err != nil {
			t.Fatal(err)
		}
		r := &Record{Data: make([]byte, heapBytesMax)}
		err = errors.Join(d.log.Append(t.Context(), r), d.log.segmentReader(t.Context(), 0)(make([]byte, heapBytesMax+4096), 0))
		if _, failed := d.log.compact.read(t.Context(), []row{*d.rowOf(r)}); err != nil || failed != nil {
			t.Fatal(err, failed)
		}
		d.log.Close()
		longBuffers.Lock()
		defer longBuffers.Unlock()
		idle := slices.Concat(longBuffers.idle[:]...)
		for start := range used.Range {
			if !slices.ContainsFunc(idle, func(b *buffer) bool { return &b.bytes[0] == start }) {
				t.Error("a buffer was not given back")
			}
		}
	})
}

// undoable returns a log without a free segment, in which a move of the last of three segments was interrupted.
func undoable(t *testing.T) (*disk, []*Record) {
	d, all := newCramped(t, 1)
	d.copyRecords(all[6])
	return d, all
}

func TestUndoReadsOnlyTheOriginalsOfItsCopies(t *testing.T) {
	d, all := undoable(t)
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: segmentAt(0), To: segmentAt(2)})
	d.failReadsAt(d.place(all[8]))
	if freed, err := d.log.compact.undo(t.Context()); !freed || err != nil || d.dev.Counts().Faults > 0 {
		t.Errorf("%t, %v, with %d other reads", freed, err, d.dev.Counts().Faults)
	}
	reads := d.dev.Counts().Reads
	if again, err := d.log.compact.undo(t.Context()); !again || err != nil || d.dev.Counts().Reads != reads {
		t.Errorf("with a free segment: %t, %v, with %d reads", again, err, d.dev.Counts().Reads-reads)
	}
	d.want(all[6])
}

func TestUndoDoesNotMakeAFailedMoveLookPromising(t *testing.T) {
	for _, failed := range []bool{false, true} {
		d, _ := undoable(t)
		source := &d.log.table[2]
		if failed {
			source.stuck.Store(source.live.Load())
		}
		if _, err := d.log.compact.undo(t.Context()); err != nil || (source.stuck.Load() == source.live.Load()) != failed {
			t.Errorf("the move has failed: %t; after undo, the opposite: %v", failed, err)
		}
	}
}

func TestUndoLeavesAKeyThatHasChanged(t *testing.T) {
	d, all := newCramped(t, 5)
	original := d.rowOf(all[0])
	d.copyRecords(all[0])
	copies := int(d.rowOf(all[0]).segment)
	newer := d.put(0, 2, 100)
	if err := d.log.compact.reinstate(original, copies); err != nil {
		t.Error(err)
	}
	d.want(newer)
}

func TestACancelledUndoKeepsTheCopiesAndTriesNoOtherSegment(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := undoable(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		d.log.dev = observed{d.dev, func(op simdev.Op, _ []byte, off int64) {
			if op != simdev.Read {
				return
			}
			cancel()
			if off < segmentAt(2) {
				t.Errorf("a read at %d", off)
			}
		}}
		d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO})
		if freed, err := d.log.compact.undo(ctx); freed || !errors.Is(err, context.Canceled) {
			t.Errorf("%t, %v", freed, err)
		}
		synctest.Wait()
		d.dev.Clear()
		d.want(all[6])
	})
}

func TestUndoOfALogWithoutASealedSegmentDoesNothing(t *testing.T) {
	d := newDisk(t)
	d.leaveFree(0)
	if freed, err := d.log.compact.undo(t.Context()); freed || err != nil {
		t.Errorf("%t, %v", freed, err)
	}
}

func TestAFencedLogCopiesNothing(t *testing.T) {
	d := newDisk(t)
	x := d.rowOf(d.put(1, 1, 100))
	fenced := d.log.fence("test", errBroken)
	if _, err := d.log.compact.copy(t.Context(), []row{*x}); err != fenced || d.log.Compact(t.Context()) != fenced {
		t.Errorf("a copy: %v; compaction: %v", err, d.log.Compact(t.Context()))
	}
}

func TestAfterAFailureTheCompactorWaitsForItsNextTurn(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := newCramped(t, 10)
		d.drop(all[0], all[1], all[3], all[4])
		d.failReadsAt(d.place(all[2])+1000, d.place(all[5])+1000)
		file := &sparseFile{} // which wants the space of deletes back
		file.free.Store(ashlar.GiB)
		d.opt.CompactBytesPerSecond, d.opt.Space = 0, file
		d.log.Close()
		log := listen(&d.opt)
		d.reopen()
		synctest.Wait()
		if len(log.of("compaction")) != 1 {
			t.Errorf("logged: %v", log.of("compaction"))
		}
	})
}

// A scan would miss the record whose header is damaged.
func TestTheRecordsOfASealedSegmentAreThoseOfItsFooter(t *testing.T) {
	d, all := newCramped(t, 10)
	d.dev.Rot(d.place(all[1]), 8, true)
	if entries, err := d.log.entries(t.Context(), 0); err != nil || len(entries) != 3 {
		t.Errorf("%d entries: %v", len(entries), err)
	}
}

func TestASegmentIsHandedOutOnlyAfterEachStepOfFreeingIt(t *testing.T) {
	for name, c := range map[string]struct {
		rule simdev.Rule
		rows int // of the replaced piece and the current one
	}{
		"nothing fails":      {simdev.Rule{}, 1},
		"the header's flush": {simdev.Rule{Ops: simdev.Flush, Fault: simdev.EIO}, 2},
		"the trailer":        {simdev.Rule{Ops: simdev.Write, Fault: simdev.EIO, From: segmentAt(1) - 512}, 1},
	} {
		d := newDisk(t)
		d.put(1, 1, 100)
		d.reopen()
		d.put(1, 2, 100)
		d.dev.Inject(c.rule)
		waiting, fails := d.log.room.join(), c.rule.Ops != 0
		err := d.log.compact.free(t.Context(), 0)
		if (err != nil) != fails || d.log.table[0].is(segFree) == fails || isClosed(waiting.over) == fails || d.rows() != c.rows {
			t.Errorf("%s: %v; %d rows; a waiting append is told: %t", name, err, d.rows(), isClosed(waiting.over))
		}
	}
}

// undo reads at most copyBytes at once, and each original once.
func TestTheReadsOfUndo(t *testing.T) {
	d, all := interrupted(t)
	if err := d.log.compact.seal(t.Context(), d.log.shared()); err != nil {
		t.Fatal(err)
	}
	var long []int
	d.log.dev = observed{d.dev, func(op simdev.Op, p []byte, _ int64) {
		if op == simdev.Read && len(p) > len(all[0].Data) {
			long = append(long, len(p))
		}
	}}
	if err := d.log.compact.restore(t.Context(), 0, 1); err != nil || len(long) != 2 || slices.Max(long) > copyBytes {
		t.Errorf("reads of %v: %v", long, err)
	}
	if d.rows() != 2*len(all) {
		t.Errorf("%d rows: the index has forgotten copies that are still on the device", d.rows())
	}
}

func TestUndoFreesASegmentThatWasSetAsideOnlyOnce(t *testing.T) {
	d, _ := undoable(t)
	c := &d.log.compact
	c.asideCopies = &d.log.table[3]
	if freed, err := c.undo(t.Context()); !freed || err != nil || c.asideCopies != nil {
		t.Errorf("%t, %v; its next life would count as copies: %t", freed, err, c.asideCopies != nil)
	}
}

func TestUndoEndsIfItsSealFails(t *testing.T) {
	d, _ := undoable(t)
	fenced := d.log.fence("test", errBroken)
	if more, err := d.log.compact.undo(t.Context()); more || err != fenced {
		t.Errorf("%t, %v", more, err)
	}
}
