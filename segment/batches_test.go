package segment

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// newDiskOf returns an empty log of another geometry than that of newDisk.
func newDiskOf(t *testing.T, segments, segmentBytes int64, block int) *disk {
	d := newDisk(t)
	d.log.Close()
	d.dev, d.opt.SegmentBytes = simdev.New(2*format.EndBytes+segments*segmentBytes, block, 1), segmentBytes
	d.opt.IOTimeout, d.opt.Unused = time.Hour, true
	d.loseIndex()
	return d
}

// appending returns a request that is not pooled.
func appending(key uint8, bytes int64) *request {
	return &request{rec: &Record{}, key: Key{Piece: key}, bytes: bytes, answered: make(chan error, 1)}
}

func TestWhereABatchEnds(t *testing.T) {
	const batchBytes = 8000
	// What the headers, the batch header and a footer of one block of entries leave of a segment.
	const space = format.SegmentBytesMin - 4*512 - format.BatchBytes
	d := newDisk(t)
	d.opt.BatchBytes = batchBytes
	d.reopen()
	for name, c := range map[string]struct {
		first, second int64
		together      int
	}{
		"below the limit":        {batchBytes - format.BatchBytes - 8, 120, 2},
		"at the limit":           {batchBytes - format.BatchBytes, 120, 1},
		"it fills the segment":   {120, space - 120, 2},
		"it exceeds the segment": {128, space - 120, 1},
	} {
		if n, batch := newWriter(d.log, 0).plan([]*request{appending(1, c.first), appending(2, c.second)}); n != c.together || len(batch) != n {
			t.Errorf("%s: %d requests are dealt with, %d are in the batch", name, n, len(batch))
		}
	}
}

func TestWhatNobodyWaitsForOrMayWriteIsLeftOutOfABatch(t *testing.T) {
	d := newDisk(t)
	w, abandoned := newWriter(d.log, 0), appending(1, 120)
	abandoned.state.Store(reqRefused)
	abandoned.handed = &sync.WaitGroup{}
	abandoned.handed.Add(1)
	if _, batch := w.plan([]*request{abandoned}); len(batch) > 0 || abandoned.handed != nil {
		t.Error("an abandoned request is written, or its own writer still waits for it")
	}
	fenced, late := d.log.fence("test", errBroken), &request{answered: make(chan error, 2)}
	if _, batch := w.plan([]*request{late}); len(batch) > 0 || len(late.answered) != 1 || <-late.answered != fenced {
		t.Error("a delete that was queued before the fence does not get exactly that error")
	}
}

func TestAWriterWithoutASegmentStartsCompaction(t *testing.T) {
	d := newDisk(t)
	d.put(1, 1, 30_000)
	if len(d.log.compact.kick) > 0 {
		t.Error("compaction is started while segments are free")
	}
	d.leaveFree(0)
	if err := d.log.Append(t.Context(), crashRecord(2, 1, 40_000)); !ashlar.Is(err, ashlar.Full) || len(d.log.compact.kick) == 0 {
		t.Errorf("compaction is not started: %v", err)
	}
}

func TestTheNextSegmentIsOpenedAheadAndGivenBackByASeal(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDisk(t)
		d.put(1, 1, 40_000)
		synctest.Wait()
		ahead := d.log.Usage().SegmentsFree
		err := d.log.compact.seal(t.Context(), d.log.writers[0])
		if free := d.log.Usage().SegmentsFree; err != nil || ahead != crashSegments-2 || free != crashSegments-1 {
			t.Errorf("%d segments are free before the seal, and %d after it: %v", ahead, free, err)
		}
	})
}

func TestAfterASealTheJournalMayOpenAnotherSegmentOfTheReserve(t *testing.T) {
	w := newSketch(3).writers[0]
	w.class = forDeletes
	if err := w.sealNow(); err != nil || w.classFor(&request{rec: &Record{}, urgent: true}) != forDeletes {
		t.Errorf("it may not: %v", err)
	}
}

func TestHowALongBatchIsSliced(t *testing.T) {
	const half = sliceBytes / 2
	for _, c := range []struct {
		bytes    int
		rotating bool
		writes   []int
	}{
		{longBytes - 4096, false, []int{longBytes - 4096}},
		{longBytes, false, []int{sliceBytes, sliceBytes}},
		{longBytes, true, []int{longBytes}},
		{longBytes + half - 4096, false, []int{sliceBytes, sliceBytes + half - 4096}},
		{longBytes + half, false, []int{half, sliceBytes, sliceBytes}},
	} {
		d := newDiskOf(t, 5, ashlar.MiB, 4096)
		d.opt.Rotating = c.rotating
		d.reopen()
		var writes []int
		d.dev.Trace(func(op simdev.Op, _ int64, p []byte) {
			if op == simdev.Write {
				writes = append(writes, len(p))
			}
		})
		if err := d.log.Append(t.Context(), &Record{Data: make([]byte, c.bytes-2*4096-1000)}); err != nil {
			t.Fatal(err)
		}
		slices.Sort(writes)
		if !slices.Equal(writes, c.writes) || d.log.Stats().BytesWritten != uint64(c.bytes) {
			t.Errorf("%+v: writes of %v; %+v", c, writes, d.log.Stats())
		}
	}
}

// Each case is a long batch of which nothing has been begun, because it was laid out behind another one.
func TestWhatBecomesOfTheSlicesOfABatch(t *testing.T) {
	for name, c := range map[string]struct {
		fenced         bool
		failure        error
		slices, writes int
		stats          Stats
	}{
		"all are written":   {false, nil, 2, 0, Stats{Flushes: 1, BytesWritten: longBytes}},
		"one fails":         {false, errBroken, 2, 1, Stats{Flushes: 1, BytesWritten: longBytes, WriteRetries: 1}},
		"the log is fenced": {true, nil, 0, 0, Stats{}},
	} {
		l, dev := newSketch(0), simdev.New(ashlar.MiB, 512, 1)
		l.dev = dev
		l.pulse.start()
		if c.fenced {
			l.fence("test", errBroken)
		}
		w, begun, watched := l.writers[0], 0, false
		err := w.store(&flight{
			bytes: aligned(longBytes, 512),
			start: func([]byte, int64) { begun++ },
			wait:  func() error { watched = w.busy.Load() != 0; return c.failure },
		})
		if err != l.Err() || begun != c.slices || dev.Counts().Writes != c.writes || l.Stats() != c.stats {
			t.Errorf("%s: %d slices, %d writes, %+v, %v", name, begun, dev.Counts().Writes, l.Stats(), err)
		}
		if !watched || w.busy.Load() != 0 {
			t.Errorf("%s: a hang of a slice would go unnoticed, or the writer stays busy", name)
		}
	}
}

func TestAfterAShortBatchTheWriterWaitsForCallersOnlyIfThereAreSeveral(t *testing.T) {
	for _, c := range []struct {
		callers, queued int
		long, waits     bool
	}{{1, 0, false, false}, {2, 0, false, true}, {1, 1, false, true}, {2, 1, true, false}} {
		synctest.Test(t, func(t *testing.T) {
			l := newSketch(0)
			l.flushing.took = flushLong
			w, f, began := l.writers[0], &flight{err: errBroken}, time.Now()
			for range c.callers {
				f.batch = append(f.batch, appending(1, 120))
			}
			for range c.queued {
				w.queue <- appending(1, 120)
			}
			if c.long {
				f.wait = func() error { return nil }
			}
			w.landed <- f
			close(w.landed)
			l.running.Add(1)
			w.settle()
			if time.Since(began) > 0 != c.waits {
				t.Errorf("%+v: it waits for %v", c, time.Since(began))
			}
		})
	}
}

func TestHowLongAFlushWaitsForOtherWriters(t *testing.T) {
	const linger = flushSlow / lingerPart
	for name, c := range map[string]struct {
		took    time.Duration // the flushes before
		coming  int32
		arrive  []time.Duration
		flushAt time.Duration
	}{
		"a fast device":   {flushSlow - 1, 1, nil, 0},
		"nobody comes":    {flushSlow, 0, nil, 0},
		"all arrive":      {flushSlow, 2, []time.Duration{linger / 4, linger / 2}, linger / 2},
		"one never comes": {flushSlow, 2, []time.Duration{linger / 4}, linger},
	} {
		synctest.Test(t, func(t *testing.T) {
			dev := &counting{}
			l, began := &Log{dev: dev}, time.Now()
			g := &l.flushing
			g.took = c.took
			g.coming.Store(c.coming)
			others := make(chan error, len(c.arrive))
			for _, after := range c.arrive {
				time.AfterFunc(after, func() {
					err := g.flush(l, true)
					if time.Since(began) != c.flushAt {
						t.Errorf("%s: a writer continues after %v", name, time.Since(began))
					}
					others <- err
				})
			}
			err := g.flush(l, false)
			for range c.arrive {
				err = errors.Join(err, <-others)
			}
			if err != nil || dev.flushes != 1 || time.Since(began) != c.flushAt {
				t.Errorf("%s: %d flushes after %v: %v", name, dev.flushes, time.Since(began), err)
			}
		})
	}
}

func TestEachVersionOfAKeyGetsABatchOfItsOwn(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDisk(t)
		var calls []func() error
		for version := range uint64(2 * flightsMax) {
			calls = append(calls, func() error { return d.log.Append(t.Context(), crashRecord(1, version, 10)) })
		}
		if err := errors.Join(d.behindAFlush(calls...)...); err != nil || d.log.Stats().Batches != 2*flightsMax {
			t.Errorf("%+v, %v", d.log.Stats(), err)
		}
		d.want(crashRecord(1, 2*flightsMax-1, 10))
		d.log.Close()
		if len(d.log.writers[0].flying) > 0 {
			t.Errorf("keys still count as under way: %v", d.log.writers[0].flying)
		}
	})
}

// A writer uses its flights and its counters again, for long and short batches and for the next segment.
func TestCloseSealsEachSegmentWithItsOwnEndAndSum(t *testing.T) {
	d := newDiskOf(t, 6, ashlar.MiB, 4096)
	for key, bytes := range []int{longBytes, 100, longBytes, 100} {
		if err := d.log.Append(t.Context(), &Record{Key: Key{Piece: uint8(key)}, Data: make([]byte, bytes)}); err != nil {
			t.Fatal(err)
		}
	}
	d.log.Close()
	if s := d.log.Stats(); s.Flushes != s.Batches+1 {
		t.Errorf("want a flush for each batch and one for the last footer: %+v", s)
	}
	log := listen(&d.opt)
	d.reopen()
	if log.of("open")[0]["scanned"] != int64(0) {
		t.Errorf("a segment was left open: %v", log.of("open"))
	}
	for i := range 2 {
		report, err := d.log.Verify(t.Context(), i)
		trailer, _ := d.log.trailer(t.Context(), i)
		if err != nil || report.Records != 2 || !report.SumMatches || trailer.End != d.log.table[i].end.Load() || trailer.SequenceTop != trailer.SequenceLow+1 {
			t.Errorf("segment %d: %+v, %+v, %v", i, report, trailer, err)
		}
	}
}

func TestAFencedLogWritesNoFooter(t *testing.T) {
	l, dev := newSketch(0), simdev.New(ashlar.MiB, 512, 1)
	l.dev = dev
	fenced := l.fence("test", errBroken)
	if err := l.writers[0].store(&flight{footers: []footer{{bytes: aligned(512, 512)}}}); err != fenced || dev.Counts().Writes > 0 {
		t.Errorf("%v after %d writes", err, dev.Counts().Writes)
	}
}

func TestADeleteOfAnAbsentKeyOpensNoSegment(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDisk(t)
		d.drop(crashRecord(1, 1, 0))
		synctest.Wait()
		if d.log.freeSegments() != crashSegments {
			t.Errorf("%+v", d.log.Usage())
		}
	})
}

func TestASealedSegmentIsNeitherWrittenNorReplayedAgain(t *testing.T) {
	d := newDisk(t)
	d.fs = vfs.NewCrashableMem()
	d.opt.hooks.fs = d.fs
	d.reopen()
	for key := range uint8(2) {
		x := d.rowOf(d.put(key, 1, 10))
		if err := d.log.compact.seal(t.Context(), d.log.writers[0]); err != nil || x.segment != uint32(key) {
			t.Fatalf("record %d is in segment %d: %v", key, x.segment, err)
		}
	}
	log := listen(&d.opt)
	d.opt.hooks.fs = d.fs.CrashClone(vfs.CrashCloneCfg{})
	d.reopen()
	if log.of("open")[0]["records"] != int64(0) {
		t.Errorf("after a power cut: %v", log.of("open"))
	}
}

// A flight with nothing but a footer gets no buffer. Two users of one buffer would corrupt each other's data.
func TestAFlightGivesItsBufferBackOnlyOnce(t *testing.T) {
	f := &flight{buf: getLong(1)}
	f.release()
	f.release()
	first, second := getLong(1), getLong(1)
	putBuffer(first)
	if first == second {
		t.Fatal("a buffer is handed out twice")
	}
	putBuffer(second)
}

// There later requests can still join them.
func TestRequestsStayInTheQueueUntilAFlightIsIdle(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDisk(t)
		d.opt.BatchBytes = 1
		d.reopen()
		put := func() error { return d.log.Append(t.Context(), crashRecord(1, 1, 10)) }
		queued := 0
		count := func() error { queued = len(d.log.writers[0].queue); return nil }
		if err := errors.Join(d.behindAFlush(append(slices.Repeat([]func() error{put}, flightsMax+1), count)...)...); err != nil || queued != 1 {
			t.Errorf("%d are queued: %v", queued, err)
		}
	})
}
