package segment

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// Tests of what happens between two steps of one operation.

func TestATombstoneThatCannotBeDroppedStaysAccounted(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		options := &pebble.Options{FS: vfs.NewMem(), Logger: pebbleLogger{Options{}.withDefaults().Log}}
		readOnly, err := pebble.Open("", options)
		if err == nil {
			options.ReadOnly, err = true, readOnly.Close()
		}
		if err == nil {
			readOnly, err = pebble.Open("", options)
		}
		if err != nil {
			t.Fatal(err)
		}
		defer readOnly.Close()
		d := newDisk(t)
		var armed atomic.Bool
		d.opt.hooks.fs = errorfs.Wrap(d.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, ".sst") && armed.Swap(false) { // the tombstone is looked up
				d.log.index.db = readOnly
			}
			return nil
		}))
		d.reopen()
		r := d.put(1, 1, 100)
		piece, db := d.rowOf(r), d.log.index.db
		d.drop(r)
		if err := db.Flush(); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		armed.Store(true)
		err = d.log.compact.forgetOne(piece)
		d.log.index.db = db
		if !errors.Is(err, pebble.ErrReadOnly) || d.log.gone.Load() == 0 {
			t.Errorf("%v; %d bytes of tombstones", err, d.log.gone.Load())
		}
	})
}

func TestAMoveThatFailsDoesNotBeginToFreeEvenADeadSegment(t *testing.T) {
	d, all := newCramped(t, 10)
	d.drop(all[:3]...)
	d.damageRow(all[0].Key)
	if err := d.log.compact.move(t.Context(), 0, false); err == nil || !d.log.table[0].is(segSealed) || d.log.Err() != nil {
		t.Errorf("%v; the log: %v", err, d.log.Err())
	}
}

func TestAFlushThatHadToWaitLetsTheAnsweredCallersComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Log{dev: &counting{}}
		g, began, done := &l.flushing, time.Now(), make(chan error)
		g.took = flushLong
		g.device.Lock() // the flush before
		go func() { done <- g.flush(l, false) }()
		// synctest.Wait does not return while a goroutine waits for a mutex.
		for stacks := make([]byte, 1<<20); !waitsForDevice(string(stacks[:runtime.Stack(stacks, true)])); {
			runtime.Gosched()
		}
		g.device.Unlock()
		if err := <-done; err != nil || time.Since(began) != flushLong/gatherPart {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// waitsForDevice reports whether the goroutine of the test above is blocked on a mutex.
func waitsForDevice(stacks string) bool {
	for stack := range strings.SplitSeq(stacks, "\n\n") {
		if strings.Contains(stack, "[sync.Mutex.Lock") && strings.Contains(stack, "TestAFlushThatHadToWait") {
			return true
		}
	}
	return false
}

func TestARebuildThatFailsWaitsForItsReaders(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		c := newCrafted(t, 5, format.SegmentBytesMin)
		c.unreadable(1, 0)
		r := c.recovery(t.Context())
		r.log.opt.hooks.direct = false
		var reading atomic.Int32
		r.log.checkOutage = func(context.Context) {
			reading.Add(1)
			time.Sleep(time.Second)
			reading.Add(-1)
		}
		err := r.inOrder(2, func(int, *contents) error { synctest.Wait(); return errBroken })
		if err != errBroken || reading.Load() > 0 {
			t.Errorf("%v; %d readers are left", err, reading.Load())
		}
	})
}

// The trailer also covers the numbers of records that were torn, and so have no entry.
func TestTheNumbersOfASealedSegmentAreNotUsedAgain(t *testing.T) {
	r := newCrafted(t, 5, format.SegmentBytesMin).recovery(t.Context())
	sealed := verdict{state: segSealed, life: lifeOf(5), trailer: format.Trailer{SequenceTop: 99}}
	if err := r.take(0, &contents{verdict: sealed}); err != nil || r.top != 99 || r.log.generation.Load() != 5 {
		t.Errorf("sequence %d, generation %d: %v", r.top, r.log.generation.Load(), err)
	}
}

func TestUndoReportsARecordThatFailsAndReinstatesTheNext(t *testing.T) {
	d, all := newCramped(t, 1)
	d.copyRecords(all[6], all[7])
	d.log.dev = observed{d.dev, func(op simdev.Op, p []byte, _ int64) {
		if op == simdev.Read && len(p) > len(all[6].Data) {
			d.damageRow(all[6].Key)
		}
	}}
	err := d.log.compact.restore(t.Context(), 2, int(d.rowOf(all[7]).segment))
	if at := d.rowOf(all[7]).segment; err == nil || at != 2 {
		t.Errorf("the next record is in segment %d: %v", at, err)
	}
}

func TestUndoReadsExactlyCopyBytesAtOnce(t *testing.T) {
	const block, headBytes = 4096, format.RecordBytes // version 0 has an empty key
	d := newDiskOf(t, 5, 2*copyBytes, block)
	first := d.put(1, 0, 100)
	bytes := copyBytes - block // the second record begins one block later
	for format.TotalBytes(headBytes, uint32(bytes)) > copyBytes-block {
		bytes--
	}
	second := d.put(2, 0, bytes)
	if span := d.place(second) + d.rowOf(second).TotalBytes() - d.place(first); span != copyBytes {
		t.Fatalf("the records span %d bytes", span)
	}
	d.reopen()
	d.copyRecords(first, second)
	start := d.log.offset(0) + 2*block
	d.log.dev = observed{d.dev, func(op simdev.Op, p []byte, off int64) {
		if op == simdev.Read && off == start && len(p) == block {
			t.Error("the first record is read alone")
		}
	}}
	if err := d.log.compact.restore(t.Context(), 0, 1); err != nil || d.log.table[1].records.Load() > 0 {
		t.Errorf("%d copies are left: %v", d.log.table[1].records.Load(), err)
	}
}
