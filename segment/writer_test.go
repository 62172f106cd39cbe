package segment

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/simdev"
)

func TestABatchWaitsForMoreOnlyWhileItIsShort(t *testing.T) {
	for _, c := range []struct {
		batchBytes int
		bytes      int64
		queueLen   int
		enough     bool
	}{
		{defaultBatchBytes, longBytes - 1, 2, false},
		{defaultBatchBytes, longBytes, 2, true},
		{1000, 999, 2, false},
		{1000, 1000, 2, true},
		{1000, 1, 1, true},
	} {
		l := newSketch(0)
		l.opt.BatchBytes, l.opt.QueueLen = c.batchBytes, c.queueLen
		w := newWriter(l.Log, 0)
		w.aloft.Store(1)
		w.queue <- &request{bytes: c.bytes}
		w.notice(c.bytes)
		if (len(w.look) == 1) != c.enough {
			t.Errorf("%+v: the opposite", c)
		}
	}
}

func TestABatchIsBoundedInRecordsAndBytes(t *testing.T) {
	for _, c := range []struct {
		bytes     int64
		taken     int
		announced int32 // to the flush, which waits for short batches
	}{{1, batchRecordsMax, 1}, {longBytes / batchRecordsMax, batchRecordsMax, 0}, {defaultBatchBytes / 4, 4, 0}} {
		l := newSketch(0)
		l.opt.QueueLen = batchRecordsMax + 1
		w := newWriter(l.Log, 0)
		for range l.opt.QueueLen {
			w.queue <- &request{bytes: c.bytes}
			w.notice(c.bytes)
		}
		if n := len(w.take(nil)); n != c.taken || w.queued.Load() != int64(len(w.queue))*c.bytes || l.flushing.coming.Load() != c.announced {
			t.Errorf("%+v: %d are taken, %d bytes are left, %d are announced", c, n, w.queued.Load(), l.flushing.coming.Load())
		}
		w.commit(nil)
		if l.flushing.coming.Load() != 0 {
			t.Errorf("%+v: flushes wait for a batch that came to nothing", c)
		}
	}
}

// behindAFlush runs calls while the device holds a flush, in their order, and returns their results.
func (d *disk) behindAFlush(calls ...func() error) []error {
	d.dev.Inject(simdev.Rule{Ops: simdev.Flush, Fault: simdev.Hang})
	errs := make([]error, len(calls))
	var all sync.WaitGroup
	for i, call := range calls {
		all.Go(func() { errs[i] = call() })
		synctest.Wait()
	}
	d.dev.Clear()
	all.Wait()
	return errs
}

func TestCallsThatWaitTogetherShareABatchUnlessTheyConflict(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDisk(t)
		d.opt.BatchBytes = 8000
		d.reopen()
		put := func(key uint8, bytes int) func() error {
			return func() error { return d.log.Append(t.Context(), crashRecord(key, 1, bytes)) }
		}
		drop := func(key uint8) func() error {
			return func() error { return d.log.Delete(t.Context(), crashRecord(key, 1, 0).Key) }
		}
		seal := func() error { return d.log.compact.seal(t.Context(), d.log.writers[0]) }
		for _, c := range []struct {
			name    string
			calls   []func() error
			batches uint64
			records int64
		}{
			{"other keys", []func() error{put(1, 10), put(2, 10), put(3, 10)}, 1, 4},
			{"the same key", []func() error{put(4, 10), drop(4), put(4, 20)}, 3, 5},
			{"a delete", []func() error{drop(1), drop(2), drop(99)}, 1, 3},
			{"a seal between them", []func() error{put(5, 10), seal, put(6, 10)}, 2, 5},
		} {
			before := d.log.Stats().Batches
			err := errors.Join(d.behindAFlush(append([]func() error{put(0, 10)}, c.calls...)...)...)
			if got := d.log.Stats().Batches - before - 1; err != nil || got != c.batches || d.log.Usage().Records != c.records {
				t.Errorf("%s: %d batches, %+v, %v", c.name, got, d.log.Usage(), err)
			}
		}
		synctest.Wait()
		if n := d.log.flushing.coming.Load(); n != 0 {
			t.Errorf("%d writers count as coming", n)
		}
	})
}

func TestAHungDeviceIsWaitedForOnlyOnce(t *testing.T) {
	for _, op := range []simdev.Op{simdev.Write, simdev.Flush} {
		withFakeClock(t, func(t *testing.T) {
			d := newDisk(t)
			r := d.put(1, 1, 10)
			d.dev.Inject(simdev.Rule{Ops: op, Fault: simdev.Hang})
			for _, want := range []time.Duration{defaultIOTimeout + defaultIOTimeout/pulseBeats, 0} {
				began := time.Now()
				if err := d.log.Append(t.Context(), r); !ashlar.Is(err, ashlar.Unavailable) || time.Since(began) != want {
					t.Errorf("after %v, want %v: %v", time.Since(began), want, err)
				}
			}
			d.dev.Clear()
			time.Sleep(2 * defaultIOTimeout) // an idle device does not hang
			d.put(2, 1, 10)
		})
	}
}

func TestAFailedWriteIsTriedAgainInPlace(t *testing.T) {
	for failures := range writeTries + 1 {
		d := newDisk(t)
		if failures > 0 {
			d.dev.Inject(simdev.Rule{Ops: simdev.Write, Fault: simdev.EIO, Count: failures})
		}
		flushes := d.dev.Counts().Flushes
		err := d.log.Append(t.Context(), crashRecord(1, 1, 10))
		stored := failures < writeTries
		if s := d.log.Stats(); (err == nil) != stored || int(s.WriteRetries) != min(failures, writeTries-1) || (d.dev.Counts().Flushes > flushes) != stored {
			t.Errorf("%d failures: %v, %+v", failures, err, s)
		}
		if n := d.log.flushing.coming.Load(); n != 0 {
			t.Errorf("%d failures: %d writers count as coming", failures, n)
		}
	}
}

func TestABatchBehindAFooterThatFailsIsNotWritten(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 40_000)
	d.dev.Inject(simdev.Rule{Ops: simdev.Write, Fault: simdev.EIO, From: segmentAt(0), To: segmentAt(1)})
	writes := d.dev.Counts().Writes
	if err := d.log.Append(t.Context(), crashRecord(2, 1, 40_000)); err == nil || d.dev.Counts().Writes != writes {
		t.Errorf("%v after %d writes", err, d.dev.Counts().Writes-writes)
	}
}

// The caller gives up after the writer has opened a segment for it.
func TestASegmentThatWasNeverWrittenIsGivenBack(t *testing.T) {
	d := newDisk(t)
	r := newRequest(crashRecord(1, 1, 10), Key{}, nil, 100)
	r.state.Store(reqRefused)
	w := d.log.writers[0]
	w.queue <- r
	w.notice(r.bytes)
	if err := d.log.compact.seal(t.Context(), w); err != nil || d.log.Usage().SegmentsFree != crashSegments || w.filling.Load() != 0 {
		t.Errorf("%+v, %v", d.log.Usage(), err)
	}
	log := listen(&d.opt)
	d.reopen()
	if log.of("open")[0]["scanned"] != int64(0) {
		t.Errorf("the index still has it as open: %v", log.of("open"))
	}
}

func TestASealIsDurableInTheIndex(t *testing.T) {
	d := newDisk(t)
	d.fs = vfs.NewCrashableMem()
	d.opt.hooks.fs = d.fs
	d.reopen()
	d.put(1, 1, 10)
	if err := d.log.compact.seal(t.Context(), d.log.writers[0]); err != nil {
		t.Fatal(err)
	}
	log := listen(&d.opt)
	d.opt.hooks.fs = d.fs.CrashClone(vfs.CrashCloneCfg{})
	d.reopen()
	if log.of("open")[0]["scanned"] != int64(0) || log.of("open")[0]["index_known"] != true {
		t.Errorf("after a power cut: %v", log.of("open"))
	}
}

func TestFailedDeletesAreRememberedOnlyUntilTheyAreSettled(t *testing.T) {
	l := &Log{}
	first, second := make(chan error, 1), make(chan error, 1)
	l.deleteFailed(Key{Piece: 1}, first)
	first <- nil
	l.deleteFailed(Key{Piece: 2}, second)
	if len(l.unsettled.deletes) != 1 || !l.mayVanish(Key{Piece: 2}) {
		t.Errorf("remembered: %v", l.unsettled.deletes)
	}
	second <- nil
	if l.mayVanish(Key{Piece: 2}) || len(l.unsettled.deletes) > 0 || l.unsettled.used.Load() {
		t.Errorf("remembered in the end: %v", l.unsettled.deletes)
	}
}

func TestAResponseThatRacesWithTheDeadlineCounts(t *testing.T) {
	for _, c := range []struct {
		response  error
		fenced    bool
		mayVanish bool
	}{{nil, false, false}, {errClosed, false, false}, {errClosed, true, true}} {
		l, r := &Log{}, &request{answered: make(chan error, 1)}
		l.fenced.Store(c.fenced)
		r.answer(c.response)
		if err := l.abandon(r, context.Canceled); err != c.response || l.mayVanish(r.key) != c.mayVanish {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestACallerKeepsWaitingWhileItsDataIsCopied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, began := &request{rec: &Record{}}, time.Now()
		r.state.Store(reqTaken)
		time.AfterFunc(time.Millisecond, func() { r.state.Store(reqCopied) })
		if err := new(Log).abandon(r, context.Canceled); err != context.Canceled || time.Since(began) < time.Millisecond {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestAFlushLearnsHowLongTheDeviceTakes(t *testing.T) {
	for takes, waits := range map[time.Duration]time.Duration{flushSlow / 2: 0, 4 * flushSlow: flushSlow, time.Hour: flushLong / 4} {
		synctest.Test(t, func(t *testing.T) {
			l := &Log{dev: slowFlush{&counting{}, takes}}
			if err := l.flushing.flush(l, false); err != nil || l.flushing.slow() != waits {
				t.Errorf("after one flush of %v it counts as %v: %v", takes, l.flushing.slow(), err)
			}
			began := time.Now()
			l.flushing.letCallersBack()
			if time.Since(began) != waits/gatherPart {
				t.Errorf("after a flush of %v, callers get %v", takes, time.Since(began))
			}
		})
	}
}
