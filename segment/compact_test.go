package segment

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// sketch is a log of 40 segments of 1 MiB that exists only as counters. Its writers do not run.
type sketch struct{ *Log }

const sketchSpace = ashlar.MiB - 3*512

func newSketch(free int) sketch {
	l := &Log{block: 512, segBytes: ashlar.MiB, table: make([]segment, 40), opt: Options{}.withDefaults()}
	l.mu.free, l.writers = make([]int, free), []*writer{newWriter(l, 0), newWriter(l, 1)}
	l.compact.init(l)
	return sketch{l}
}

// seal adds a segment of one live record, which is newer than those before.
func (l sketch) seal(live, end int64) *segment {
	s := &l.table[l.generation.Load()]
	s.generation.Store(l.generation.Add(1))
	s.state.Store(uint32(segSealed))
	s.live.Store(live)
	s.records.Store(min(live, 1))
	s.end.Store(uint32(end))
	s.stuck.Store(-1)
	return s
}

func TestWhichSegmentIsCompacted(t *testing.T) {
	const plenty, short, full, none = 7, 6, ashlar.MiB - 1024, -1 // the reserve is 3, and a twentieth 2
	tenths := func(n int64) int64 { return sketchSpace * n / 10 }
	for name, c := range map[string]struct {
		free int
		live []int64
		want int
	}{
		"half dead":                        {plenty, []int64{sketchSpace / 2}, 0},
		"less than half":                   {plenty, []int64{sketchSpace/2 + 1}, none},
		"an empty one first":               {plenty, []int64{1, 0}, 1},
		"an old one before an emptier one": {plenty, []int64{tenths(4), tenths(3)}, 0},
		"the emptiest when space is short": {short, []int64{tenths(4), tenths(3)}, 1},
		"of equal ones the first":          {short, []int64{tenths(3), tenths(3)}, 0},
		"short, a segment's worth is dead": {short, []int64{sketchSpace / 4 * 3, sketchSpace / 4 * 3, sketchSpace / 4 * 3, sketchSpace / 4 * 3}, none},
		"short, more is dead":              {short, []int64{sketchSpace / 4 * 3, sketchSpace/4*3 - 1, sketchSpace / 4 * 3, sketchSpace / 4 * 3}, 1},
		"as much with free space":          {plenty, []int64{tenths(6), tenths(6), tenths(6)}, none},
		"a tenth of the log is dead":       {plenty, slices.Repeat([]int64{sketchSpace / 4 * 3}, 16), none},
		"more than a tenth":                {plenty, slices.Repeat([]int64{sketchSpace/4*3 - 1}, 16), 0},
	} {
		l := newSketch(c.free)
		for _, live := range c.live {
			l.seal(live, full)
		}
		if got, empty := l.compact.pick(true); got != c.want || empty != (got >= 0 && c.live[got] == 0) {
			t.Errorf("%s: segment %d, empty %t", name, got, empty)
		}
	}
	// Much is dead in these, but moving them would gain nothing.
	for name, add := range map[string]func(sketch){
		"its move has failed":         func(l sketch) { l.seal(tenths(1), full).stuck.Store(tenths(1)) },
		"only its end is unused":      func(l sketch) { l.seal(tenths(6), tenths(6)+4096) },
		"its footer takes that space": func(l sketch) { l.seal(tenths(4), full).records.Store(ashlar.MiB / format.EntryBytes) },
		"it is open":                  func(l sketch) { l.seal(1, full).state.Store(uint32(segOpen)) },
	} {
		l := newSketch(short)
		for range 5 {
			add(l)
		}
		if got, _ := l.compact.pick(true); got != none {
			t.Errorf("%s: segment %d", name, got)
		}
	}
	for free, class := range map[int]ashlar.IOClass{plenty: ashlar.IOScrub, short: ashlar.IOClient} {
		if got := ashlar.IOClassOf(newSketch(free).compact.classed(t.Context())); got != class {
			t.Errorf("with %d free segments compaction has class %v", free, got)
		}
	}
}

func TestWhoMayUseTheReserve(t *testing.T) {
	const quarter, half = ashlar.MiB / 4, ashlar.MiB / 2
	piece, tombstone, copied := &request{rec: &Record{}, bytes: 100}, &request{bytes: 100}, &request{rec: &Record{}, from: &row{}, bytes: 100}
	journal := func(bytes int64) *request { return &request{rec: &Record{}, urgent: true, bytes: bytes} }
	const own, shared = 0, 1
	for name, c := range map[string]struct {
		writer, free int
		open         class // of the writer's segment
		pos          int64
		r            *request
		opens        class
		excluded     bool // from the open segment
	}{
		"a piece":                             {own, 3, forPieces, 0, piece, forPieces, false},
		"a piece behind tombstones":           {own, 2, forDeletes, 0, piece, forPieces, true},
		"that piece once space is back":       {own, 3, forDeletes, 0, piece, forPieces, false},
		"a tombstone":                         {own, 2, forDeletes, half, tombstone, forDeletes, false},
		"the journal":                         {own, 4, forPieces, 0, journal(quarter), forPieces, false},
		"the journal of a full log":           {own, 3, forPieces, 0, journal(quarter), forDeletes, false},
		"a long record of it":                 {own, 3, forPieces, 0, journal(quarter + 1), forPieces, false},
		"the journal in the first half":       {own, 2, forDeletes, half - 100, journal(100), forPieces, false},
		"the journal in the second half":      {own, 2, forDeletes, half - 99, journal(100), forPieces, true},
		"that journal once space is back":     {own, 3, forDeletes, half - 99, journal(100), forDeletes, false},
		"a shared tombstone":                  {shared, 1, forCompaction, half, tombstone, forSharedDeletes, false},
		"a tombstone during the last move":    {shared, 0, forCompaction, 0, tombstone, forSharedDeletes, true},
		"a copy during the last move":         {shared, 0, forCompaction, half, copied, forCompaction, false},
		"the shared journal":                  {shared, 2, forDeletes, half, journal(100), forDeletes, false},
		"the shared journal, in a first half": {shared, 1, forDeletes, 0, journal(100), forDeletes, false},
		"the shared journal, in a second":     {shared, 1, forDeletes, half, journal(100), forDeletes, true},
	} {
		w := newSketch(c.free).writers[c.writer]
		w.class, w.pos = c.open, c.pos
		w.leaveReserve()
		if w.classFor(c.r) != c.opens || w.inReserve(c.r) != c.excluded {
			t.Errorf("%s: opens a segment of class %d; excluded from the open one: %t", name, w.classFor(c.r), w.inReserve(c.r))
		}
	}
}

// compacting returns a log that compacts by itself, with a sealed segment of six records. The last two are
// cheap to copy.
func compacting(t *testing.T, bytesPerSecond int64) (*disk, []*Record) {
	d := newDisk(t)
	d.opt.CompactBytesPerSecond = bytesPerSecond
	d.reopen()
	var all []*Record
	for key, bytes := range []int{10_000, 10_000, 10_000, 10_000, 7000, 7000, 10_000} {
		all = append(all, d.put(uint8(key), 1, bytes))
	}
	synctest.Wait()
	return d, all[:6]
}

func (d *disk) wantFreed(when string, after time.Duration, segments uint64) {
	d.Helper()
	time.Sleep(after)
	synctest.Wait()
	if d.log.Stats().SegmentsFreed != segments {
		d.Errorf("%s: %+v", when, d.log.Stats())
	}
}

func TestCompactionRunsNowAndThenAtItsPace(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const rate = 1000
		d, all := compacting(t, rate)
		d.drop(all[:4]...)
		bytes := d.log.table[0].live.Load()
		d.wantFreed("before its pause has ended", compactEvery+time.Duration(bytes)*time.Second/rate-time.Millisecond, 0)
		d.wantFreed("after it", 2*time.Millisecond, 1)
		if got := d.log.Stats().BytesCompacted; got != uint64(bytes) {
			t.Errorf("%d bytes were copied, want %d", got, bytes)
		}
	})
}

func TestSealingASegmentStartsCompaction(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := compacting(t, 0)
		d.drop(all...)
		d.wantFreed("at first", 0, 0)
		d.put(9, 1, 60_000)
		d.wantFreed("after a seal", 0, 1)
	})
}

func TestCloseEndsThePauseOfCompaction(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := compacting(t, 1)
		log := listen(&d.opt)
		d.drop(all[:4]...)
		d.reopen()
		synctest.Wait()
		began := time.Now()
		if err := d.log.Close(); err != nil || time.Since(began) > 0 || len(log.of("compaction")) > 0 {
			t.Errorf("closed after %v: %v, %v", time.Since(began), err, log.of("compaction"))
		}
	})
}

// keptTickers is a Pacer that keeps its tickers, so the garbage collector does not end them.
type keptTickers chan *time.Ticker

func (k keptTickers) Ticker(t *time.Ticker, _ time.Duration) { k <- t }
func (keptTickers) Pause(d time.Duration) time.Duration      { return d }

func TestCloseStopsTheTickerOfCompaction(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, tickers := newDisk(t), make(keptTickers, 1)
		d.opt.CompactBytesPerSecond, d.opt.Pacer = 0, tickers
		d.reopen()
		ticker := <-tickers
		if err := d.log.Close(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-ticker.C:
			t.Error("it still ticks")
		case <-time.After(2 * compactEvery):
		}
	})
}

func TestACompactionThatFailsIsLoggedAndWaitsForAChange(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := compacting(t, 0)
		log := listen(&d.opt)
		d.reopen()
		synctest.Wait()
		d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: d.place(all[5]) + 1000, To: d.place(all[5]) + 1001})
		d.drop(all[:4]...)
		time.Sleep(10 * compactEvery)
		if len(log.of("compaction")) != 1 {
			t.Errorf("logged: %v", log.of("compaction"))
		}
		freed := d.log.Stats().SegmentsFreed
		d.drop(all[5])
		time.Sleep(2 * compactEvery)
		if d.log.Stats().SegmentsFreed == freed {
			t.Errorf("after the delete of the unreadable record: %+v", d.log.Stats())
		}
		d.want(all[4])
	})
}

func TestASegmentIsFreedOnlyAfterItsReadersHaveLeft(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, all := compacting(t, -1)
		d.drop(all...)
		pins := &d.log.table[0].pins
		pins.Add(1)
		if err := d.log.Compact(t.Context()); !ashlar.Is(err, ashlar.Unavailable) || d.log.Err() != nil {
			t.Errorf("with a reader that stays: %v", err)
		}
		d.wantFreed("with a reader that stays", time.Minute, 0)
		time.AfterFunc(time.Second, func() { pins.Add(-1) })
		if err := d.log.Compact(t.Context()); err != nil {
			t.Error(err)
		}
		d.wantFreed("after it has left", 0, 1)
	})
}

func TestAFreedSegmentKeepsNothingOfItsLife(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 40_000)
	at, before := d.place(r), d.log.life(0)
	d.put(1, 2, 40_000)
	d.reopen() // so no writer opens a segment ahead, which might be the freed one
	written := d.log.Stats().BytesWritten
	if err := d.log.Compact(t.Context()); err != nil || d.log.Stats().BytesWritten != written+2*512 {
		t.Errorf("%v: %+v", err, d.log.Stats())
	}
	after := d.log.life(0)
	if err := d.dev.Flush(); err != nil {
		t.Fatal(err)
	}
	medium := d.dev.Medium()
	if h, err := format.DecodeHeader(medium[segmentAt(0):][:512]); err != nil || h.State != format.Free || h.Life != after || after.Generation <= before.Generation {
		t.Errorf("its header is %+v, %v; its life %+v", h, err, after)
	}
	last, _ := format.DecodeHeader(medium[segmentAt(1)-512:])
	if _, err := format.DecodeRecord(medium[at:][:1024], crashDisk); err == nil || last.Life != after {
		t.Error("its record or its trailer is still there")
	}
	d.kill()
	for _, open := range []func(){d.reopen, d.loseIndex, d.reopen} {
		open()
		if d.log.life(0) != after || !d.log.table[0].is(segFree) {
			t.Errorf("after a restart its life is %+v, want %+v", d.log.life(0), after)
		}
	}
}

func TestAnUnreadableSegmentIsFreedOnlyOnceItIsEmpty(t *testing.T) {
	d := newLongDisk(t)
	r := d.put(1, 1, 100)
	d.reopen()
	d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: format.EndBytes, To: format.EndBytes + longSegment})
	if err := d.log.Compact(t.Context()); !ashlar.Is(err, ashlar.Unavailable) {
		t.Errorf("the first attempt to copy the record: %v", err)
	}
	for freed := range uint64(2) {
		if err := d.log.Compact(t.Context()); err != nil || d.log.Stats().SegmentsFreed != freed || d.log.Has(r.Key) != (freed == 0) {
			t.Errorf("%v: %+v", err, d.log.Stats())
		}
		d.drop(r)
	}
}

// rows counts the rows of records in the index.
func (d *disk) rows() (n int) {
	if err := d.log.index.rows(func(*row, bool) (bool, error) { n++; return true, nil }); err != nil {
		d.Fatal(err)
	}
	return n
}

func TestDeletedKeysLeaveNoRow(t *testing.T) {
	for _, sameSegment := range []bool{false, true} {
		d := newDisk(t)
		r := d.put(1, 1, 40_000)
		d.put(2, 1, 100)
		if !sameSegment {
			d.reopen()
		}
		d.drop(r)
		d.reopen()
		if err := d.log.Compact(t.Context()); err != nil || d.rows() != 1 || d.log.gone.Load() != 0 {
			t.Errorf("the tombstone is in the same segment: %t; %d rows, %d bytes of tombstones: %v", sameSegment, d.rows(), d.log.gone.Load(), err)
		}
	}
}

func TestStatsCountEachOperationOnce(t *testing.T) {
	d := newDisk(t)
	before := d.dev.Counts()
	r := d.put(2, 1, 500)
	d.drop(r, r, crashRecord(3, 1, 0))
	d.put(1, 1, 1000)
	got, after := d.log.Stats(), d.dev.Counts()
	got.Reads, got.BytesRead = 0, 0 // those of Open
	if want := (Stats{Appends: 2, Deletes: 1, Batches: 3, Flushes: 3, BytesAppended: 1500, BytesWritten: uint64(after.BytesWritten - before.BytesWritten)}); got != want {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
	if n := d.log.flushing.coming.Load(); n != 0 || d.log.writers[0].queued.Load() != 0 || d.log.writers[0].busy.Load() != 0 {
		t.Errorf("an idle writer counts as busy, or %d as coming", n)
	}
	d.log.Close()
	if err := d.log.Append(context.Background(), r); !errors.Is(err, errClosed) {
		t.Errorf("an append to a closed log: %v", err)
	}
}
