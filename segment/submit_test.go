package segment

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/maphash"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/internal/sched"
	"ashlar/segment/simdev"
)

// newStalled returns a log whose writers do not run, and whose queues hold one request. It needs the fake clock.
func newStalled(t *testing.T) *Log {
	l := newSketch(0).Log
	l.opt.QueueLen, l.hash, l.queue = 1, maphash.MakeSeed(), sched.New(true, 1)
	l.closing, l.partitions = make(chan struct{}), make([]partition, 1)
	l.writers = []*writer{newWriter(l, 0), newWriter(l, 1)}
	l.pulse.start()
	go l.pulse.run(l.opt.IOTimeout, l.writers)
	t.Cleanup(l.endWriters)
	return l
}

func (l *Log) endWriters() {
	for _, w := range l.writers {
		if !isClosed(w.ended) {
			close(w.ended)
		}
	}
}

func TestWhenAndWhyACallerStopsWaiting(t *testing.T) {
	const deadline = defaultIOTimeout + defaultIOTimeout/pulseBeats
	type step func(l *Log, cancel func())
	busyFor := func(beats int64) step {
		return func(l *Log, _ func()) { l.writers[0].busy.Store(1); l.pulse.beats.Store(1 + beats) }
	}
	var (
		nothing step = func(*Log, func()) {}
		fence   step = func(l *Log, _ func()) { l.fence("test", errBroken) }
		shut    step = func(l *Log, _ func()) { close(l.closing) }
		end     step = func(l *Log, _ func()) { l.endWriters() }
		leave   step = func(_ *Log, cancel func()) { cancel() }
		fill    step = func(l *Log, _ func()) { l.writers[0].queue <- &request{} }
		drain   step = func(l *Log, _ func()) { <-l.writers[0].queue }
		respond step = func(l *Log, _ func()) { (<-l.writers[0].queue).answer(l.fail("test", "", ashlar.Full, errNoSegment)) }
	)
	for name, c := range map[string]struct {
		before, afterASecond step
		waits                time.Duration
		kind                 ashlar.Kind
		cause                string
		queued               bool
	}{
		"fenced":                       {fence, nothing, 0, ashlar.Unavailable, errBroken.Error(), false},
		"closed":                       {shut, nothing, 0, ashlar.Unavailable, errClosed.Error(), false},
		"a slow device":                {busyFor(pulseBeats), nothing, deadline, ashlar.Unavailable, "no response", true},
		"a hung device":                {busyFor(pulseBeats + 1), nothing, 0, ashlar.Unavailable, "hangs", false},
		"the writer responds":          {nothing, respond, time.Second, ashlar.Full, errNoSegment.Error(), true},
		"the writer ends":              {nothing, end, time.Second, ashlar.Unavailable, errClosed.Error(), true},
		"the caller leaves":            {nothing, leave, time.Second, ashlar.Unavailable, context.Canceled.Error(), true},
		"a full queue":                 {fill, nothing, deadline, ashlar.Busy, "stayed full", false},
		"a full queue that drains":     {fill, drain, deadline, ashlar.Unavailable, "no response", true},
		"a full queue, the log closes": {fill, shut, time.Second, ashlar.Unavailable, errClosed.Error(), false},
		"a full queue, it leaves":      {fill, leave, time.Second, ashlar.Unavailable, context.Canceled.Error(), false},
	} {
		withFakeClock(t, func(t *testing.T) {
			l := newStalled(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			w, r, began := l.writers[0], newRequest(&Record{}, Key{}, nil, 100), time.Now()
			c.before(l, cancel)
			time.AfterFunc(time.Second, func() { c.afterASecond(l, cancel) })
			err := l.submit(ctx, "append", r, w)
			if !ashlar.Is(err, c.kind) || !strings.Contains(err.Error(), c.cause) || time.Since(began) != c.waits {
				t.Errorf("%s: after %v: %v", name, time.Since(began), err)
			}
			if (w.queued.Load() == 100) != c.queued {
				t.Errorf("%s: the writer knows of %d bytes", name, w.queued.Load())
			}
			if r.rec != nil && r.state.Load() != reqRefused {
				t.Errorf("%s: the request still refers to the caller's record", name)
			}
		})
	}
}

func TestOnlyARotatingDiskLearnsTheClassOfThoseWhoWait(t *testing.T) {
	for rotating, want := range map[bool]int{false: 0, true: 1} {
		withFakeClock(t, func(t *testing.T) {
			l := newStalled(t)
			l.opt.Rotating, l.repairWrites = rotating, newRepairWrites()
			w, done := l.writers[0], make(chan error)
			go func() { done <- l.Append(ashlar.WithIOClass(t.Context(), ashlar.IORepair), &Record{}) }()
			synctest.Wait()
			waiting := w.turns.callers[ashlar.IORepair]
			(<-w.queue).answer(nil)
			if err := <-done; err != nil || waiting != want || w.turns.callers[ashlar.IORepair] != 0 {
				t.Errorf("rotating %t: %d repairs wait, and then %v: %v", rotating, waiting, w.turns.callers, err)
			}
		})
	}
}

func TestALargeSegmentDoesNotRaiseTheLimitOfARecord(t *testing.T) {
	l := newSketch(0)
	l.segBytes, l.hash, l.partitions = format.SegmentBytesMax, maphash.MakeSeed(), make([]partition, 1)
	fenced, data := l.fence("test", errBroken), make([]byte, RecordDataMax+1)
	if err := l.Append(t.Context(), &Record{Data: data[1:]}); err != fenced {
		t.Errorf("at the limit: %v", err)
	}
	if err := l.Append(t.Context(), &Record{Data: data}); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("beyond it: %v", err)
	}
}

func TestAFullFileSystemRejectsOnlyPieces(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, space := newDisk(t), &sparseFile{}
		space.free.Store(ashlar.GiB)
		d.opt.Space = space
		d.reopen()
		r := d.put(1, 1, 100)
		if n := d.log.space.writing.Load(); n != 0 {
			t.Errorf("%d bytes still count as being written", n)
		}
		space.free.Store(0)
		time.Sleep(2 * spaceEvery)
		if err := d.log.Append(t.Context(), crashRecord(2, 1, 100)); !errors.Is(err, errNoSpace) {
			t.Errorf("an append: %v", err)
		}
		marker := &Record{Owner: ashlar.Owner{Key: "shard-1/1/bypass"}, Data: make([]byte, 64)}
		binary.BigEndian.PutUint64(marker.Stripe[8:], uint64(ashlar.JournalWrite))
		if err := d.log.Append(t.Context(), marker); err != nil {
			t.Errorf("a bypass marker: %v", err)
		}
		d.drop(r)
	})
}

func TestADeleteThatTimesOutOnTheDeviceMayStillTakeEffect(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d := newDisk(t)
		deleted, replaced := d.put(1, 1, 100), d.put(2, 1, 100)
		for r, call := range map[*Record]func() error{
			deleted:  func() error { return d.log.Delete(t.Context(), deleted.Key) },
			replaced: func() error { return d.log.Append(t.Context(), replaced) },
		} {
			d.dev.Inject(simdev.Rule{Ops: simdev.Flush, Fault: simdev.Hang})
			if err := call(); err == nil || d.log.Has(r.Key) != (r == replaced) {
				t.Errorf("%v is reported as stored: %t; %v", r.Key, d.log.Has(r.Key), err)
			}
			d.dev.Clear()
			synctest.Wait()
		}
	})
}
