package segment

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/segment/internal/sched"
	"ashlar/segment/simdev"
)

// newCramped returns a log with three sealed segments of three records each. Of the others only so many are free.
func newCramped(t *testing.T, free int) (d *disk, all []*Record) {
	d = newDisk(t)
	for key := range uint8(9) {
		all = append(all, d.put(key, 1, 19_000))
	}
	d.reopen()
	d.leaveFree(free)
	return d, all
}

func (d *disk) leaveFree(segments int) {
	l := d.log
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.free = l.mu.free[len(l.mu.free)-segments:]
}

func TestADeleteOnAFullLogMovesASegmentOnlyAsALastResort(t *testing.T) {
	for free, moves := range map[int]uint64{3: 0, 2: 0, 1: 1} {
		withFakeClock(t, func(t *testing.T) {
			d, all := newCramped(t, free)
			d.drop(all[4])
			shared := d.log.shared().filling.Load() != 0
			if d.log.Stats().SegmentsFreed != moves || shared != (free <= compactReserve) || d.log.freeSegments() == 0 {
				t.Errorf("with %d free segments: in the shared segment %t; %+v", free, shared, d.log.Stats())
			}
			d.loseIndex()
			(&scarred{live: slices.Concat(all[:4], all[5:]), deleted: all[4:5]}).check(d)
		})
	}
}

func TestADeleteWaitsForItsMoveOnlyForAWhile(t *testing.T) {
	for patience, waits := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: defaultIOTimeout / 2} {
		withFakeClock(t, func(t *testing.T) {
			d, all := newCramped(t, 1)
			d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.Hang})
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			began := time.Now()
			if err := d.log.Delete(ctx, all[0].Key); !ashlar.Is(err, ashlar.Full) || time.Since(began) != waits {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
			d.dev.Clear()
			d.wantFreed("the move continues", 0, 1)
			d.drop(all[0])
		})
	}
}

// failReadsAt makes the block at each offset unreadable.
func (d *disk) failReadsAt(offsets ...int64) {
	for _, at := range offsets {
		d.dev.Inject(simdev.Rule{Ops: simdev.Read, Fault: simdev.EIO, From: at, To: at + 1})
	}
}

func TestADeleteWhoseMovesFailReportsWhy(t *testing.T) {
	unreadable := func(d *disk) { d.failReadsAt(segmentAt(0)+2000, segmentAt(1)+2000, segmentAt(2)+2000) }
	for name, c := range map[string]struct {
		damage func(*disk)
		kind   ashlar.Kind
		logged int // a fence has a message of its own
	}{
		"no segment can be read": {unreadable, ashlar.Full, 3},
		"the flush fails":        {func(d *disk) { d.dev.Inject(simdev.Rule{Ops: simdev.Flush, Fault: simdev.EIO}) }, ashlar.Unavailable, 0},
		"undo finds no original": {func(d *disk) { d.leaveFree(0) }, ashlar.Full, 1},
	} {
		withFakeClock(t, func(t *testing.T) {
			d, all := newCramped(t, 1)
			log := listen(&d.log.opt)
			c.damage(d)
			if err := d.log.Delete(t.Context(), all[0].Key); !ashlar.Is(err, c.kind) || len(log.of("compaction")) != c.logged {
				t.Errorf("%s: %v; logged: %v", name, err, log.of("compaction"))
			}
		})
	}
}

func TestNothingIsMovedForACallerIfASegmentWasFreedMeanwhile(t *testing.T) {
	d, _ := newCramped(t, 1)
	d.log.stats.segsFreed.Add(1)
	if again := d.log.compact.reclaim(0, 120, true); !again || d.log.Stats().BytesCompacted > 0 {
		t.Errorf("another attempt: %t; %+v", again, d.log.Stats())
	}
}

func TestWhichSegmentIsMovedByForce(t *testing.T) {
	const bytes, none = 120, -1
	const forDelete, forJournal = bytes + 2*512, ashlar.MiB * 2 / 100
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		isDelete bool
		free     int
		gains    []int64
		want     int
	}{
		"enough for a tombstone":        {true, 1, []int64{forDelete}, 0},
		"too little for it":             {true, 1, []int64{forDelete - 1}, none},
		"no segment to copy to":         {true, 0, []int64{forJournal}, none},
		"the first that gains most":     {true, 1, []int64{5000, 6000, 6000, 5500}, 1},
		"enough for the journal":        {false, 2, []int64{forJournal}, 0},
		"too little for the journal":    {false, 2, []int64{forJournal - 1}, none},
		"the last segment is not taken": {false, 1, []int64{forJournal}, none},
	} {
		l := newSketch(c.free)
		l.dev, l.queue = simdev.New(41*ashlar.MiB, 512, 1), sched.New(false, 1)
		for _, gain := range c.gains {
			s := l.seal(1, ashlar.MiB/2)
			s.live.Add(l.gain(s) - gain)
		}
		worked, err := l.compact.force(cancelled, bytes, c.isDelete)
		got := none
		for i := range c.gains {
			if l.table[i].stuck.Load() >= 0 { // its move has failed
				got = i
			}
		}
		if got != c.want || worked != (got != none) || worked != errors.Is(err, context.Canceled) {
			t.Errorf("%s: segment %d: %t, %v", name, got, worked, err)
		}
	}
}

func TestAnOpenSegmentIsSealedBeforeItIsMovedByForce(t *testing.T) {
	for _, fails := range []bool{false, true} {
		d := newDisk(t)
		r := d.put(1, 1, 100)
		if fails {
			d.dev.Inject(simdev.Rule{Ops: simdev.Flush, Fault: simdev.EIO})
		}
		worked, err := d.log.compact.force(t.Context(), 120, true)
		if !worked || errors.Is(err, syscall.EIO) != fails || d.log.table[0].is(segFree) == fails || d.log.writers[0].filling.Load() != 0 {
			t.Errorf("the seal fails %t: %t, %v", fails, worked, err)
		}
		d.want(r)
	}
}

func TestAnOpenSegmentIsSealedOnlyIfOverAQuarterIsKnownToBeDead(t *testing.T) {
	for _, c := range []struct {
		dead     int64
		inFlight int32
		seals    bool
	}{{ashlar.MiB / 4, 0, false}, {ashlar.MiB/4 + 1, 0, true}, {ashlar.MiB / 2, 1, false}} {
		l := newSketch(0)
		l.fence("test", errBroken) // so that the seal does not wait for a writer
		l.table[0].end.Store(uint32(2*512 + c.dead))
		l.shared().filling.Store(1)
		l.shared().aloft.Store(c.inFlight)
		if seals, _ := l.compact.sealDead(t.Context()); seals != c.seals {
			t.Errorf("%+v: the opposite", c)
		}
	}
}

func TestAHalfEmptySegmentIsMovedEvenIfNothingInItIsDead(t *testing.T) {
	for gain, want := range map[int64]int{sketchSpace / 2: 0, sketchSpace/2 - 1: -1} {
		l := newSketch(0)
		s := l.seal(1, 0)
		s.live.Add(l.gain(s) - gain)
		s.end.Store(uint32(l.packed(s)))
		if got, _ := l.compact.pick(true); got != want {
			t.Errorf("with a gain of %d: segment %d", gain, got)
		}
	}
}

// The records of a key must reach the index in order, although two writers write them.
func TestAWriterStandsStillWhileTheSharedOneWritesForIt(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		l := newStalled(t)
		w, shared := l.writers[0], l.shared()
		journal := appending(0, 120)
		journal.urgent = true
		earlier := w.takeFlight(nil)
		if n, batch := w.plan([]*request{journal, appending(0, 120)}); n != 1 || len(batch) > 0 {
			t.Error("a later append of the key passes it")
		}
		done := make(chan struct{})
		go func() { defer close(done); w.handOver() }()
		synctest.Wait()
		if len(shared.queue) > 0 {
			t.Error("it passes an earlier batch")
		}
		w.back <- earlier
		synctest.Wait()
		if isClosed(done) || len(shared.queue) != 1 || len(shared.look) != 1 {
			t.Fatal("the writer does not wait, or the shared one does not learn of the record")
		}
		(<-shared.queue).answer(nil)
		<-done
		if len(w.flying) > 0 || len(w.handing) > 0 || journal.handed != nil {
			t.Errorf("left behind: %v, %v", w.flying, w.handing)
		}
	})
}

func TestAnAppendToAFullLogWaitsOnlyForSpaceThatIsToBeHad(t *testing.T) {
	for _, dead := range []bool{false, true} {
		withFakeClock(t, func(t *testing.T) {
			d := newDisk(t)
			d.opt.CompactBytesPerSecond = 0
			all := []*Record{d.put(1, 1, 30_000), d.put(2, 1, 30_000)}
			d.reopen()
			synctest.Wait()
			if dead {
				d.drop(all...)
			}
			d.leaveFree(d.log.reserve())
			began := time.Now()
			if err := d.log.Append(t.Context(), crashRecord(9, 1, int(d.log.dataMax())+1000)); (err == nil) != dead || time.Since(began) > 0 {
				t.Errorf("a segment is dead: %t; after %v: %v", dead, time.Since(began), err)
			}
		})
	}
}
