package segment

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/simdev"
)

// Tests of an index that cannot be read or written.

// beginOpen runs Open as far as the index is opened, and returns the rest. The disk's log becomes that of the recovery.
func (d *disk) beginOpen(ctx context.Context, known bool) *recovery {
	d.Helper()
	if d.log != nil {
		d.log.Close()
	}
	r := newRecovery(ctx, d.dev, d.opt)
	l := r.log
	var err error
	if l.index, err = openIndex(l.opt.IndexDir, l.opt.hooks.fs, l.opt.IndexCacheBytes, l.opt.Log); err != nil {
		d.Fatal(err)
	}
	l.closing, l.seen = make(chan struct{}), newSeen(l.hash, 0)
	l.seen.complete.Store(true)
	d.log, r.sink, r.known, r.run_ = l, r.enter, known, 1
	d.Cleanup(func() { l.Close() })
	if err := r.findAnchor(); err != nil {
		d.Fatal(err)
	}
	r.reset()
	return r
}

func TestEachStepOfOpenFailsIfTheIndexCannotBeWritten(t *testing.T) {
	s := newScarred(t)
	for name, step := range map[string]func(*recovery) error{
		"the replay":  (*recovery).collectOpen,
		"a rebuild":   func(r *recovery) error { r.known = false; return r.collect() },
		"the sweep":   (*recovery).sweep,
		"the anchor":  (*recovery).writeAnchor,
		"the new run": (*recovery).settle,
	} {
		d := s.copy(t, true)
		r := d.beginOpen(t.Context(), true)
		if err := r.collect(); err != nil {
			t.Fatal(err)
		}
		d.freezeIndex()
		if err := step(r); !errors.Is(err, pebble.ErrReadOnly) || d.anchorAt(format.SlotBytes).Count != 1 || d.dev.Counts().Writes > 1 {
			t.Errorf("%s: %v, after %d writes", name, err, d.dev.Counts().Writes)
		}
	}
}

// The log has segments of each kind: sealed, free, open, without a header, and unreadable.
func TestRecoveryFailsIfAnySegmentCannotBeEntered(t *testing.T) {
	s := newScarred(t)
	for n, failed := 0, true; failed; n++ {
		dev := crafted{t, s.dev.Snapshot(100), format.SegmentBytesMin}
		dev.header(3, 0, lifeOf(9), format.Free)
		dev.header(4, 0, lifeOf(9), format.Open)
		dev.batch(5, 9)
		dev.unreadable(6, 0)
		r, calls := dev.recovery(t.Context()), 0
		r.sink = func(int, format.Life, []format.Entry, *segRow) error {
			calls++
			if calls == n+1 {
				return errBroken
			}
			return nil
		}
		err := r.collectAll()
		if failed = calls > n; failed != errors.Is(err, errBroken) || !failed && calls != 7 {
			t.Errorf("call %d of %d fails: %v", n+1, calls, err)
		}
	}
}

func TestEachStepOfOpenFailsOnADamagedRow(t *testing.T) {
	s := newScarred(t)
	damaged, other := format.Entry{Stripe: s.live[0].Stripe, Piece: s.live[0].Piece}, format.Entry{Type: format.Piece}
	for name, step := range map[string]func(*recovery) error{
		"entering records": func(r *recovery) error { return r.enter(0, lifeOf(1), []format.Entry{damaged, other}, &segRow{}) },
		"an empty segment": func(r *recovery) error { return r.replay(5, verdict{state: segOpen}) },
		"lost pieces":      func(r *recovery) error { return r.noteVanished([]Info{{Key: s.live[0].Key}}) },
		"the list of segments": func(r *recovery) error {
			return errors.Join(r.log.index.db.Set([]byte("s1"), nil, nil), r.collectOpen())
		},
		"a segment that was set aside": func(r *recovery) error {
			r.log.table[0].state.Store(uint32(segLost))
			return r.take(0, &contents{entries: []format.Entry{damaged}})
		},
	} {
		d := s.copy(t, true)
		r := d.beginOpen(t.Context(), true)
		d.damageRow(s.live[0].Key)
		if err := step(r); err == nil || !strings.Contains(err.Error(), " row of ") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestACancelledSweepDoesNotBlameTheIndex(t *testing.T) {
	d := newScarred(t).copy(t, true)
	ctx, cancel := context.WithCancel(t.Context())
	r := d.beginOpen(ctx, true)
	err := r.collectOpen()
	cancel()
	if err = errors.Join(err, r.sweep()); !ashlar.Is(err, ashlar.Unavailable) || !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// A row that cannot be decoded shows whether it was read.
func TestAKeyThatIsKnownToBeNewIsNotLookedUp(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		d, record := newDisk(t), crashRecord(1, 1, 100)
		synctest.Wait() // the log has learned its keys
		d.damageRow(record.Key)
		d.want(d.put(1, 1, 100))
		r := d.beginOpen(t.Context(), false)
		r.sink = func(i int, life format.Life, entries []format.Entry, seg *segRow) error {
			if len(entries) > 0 {
				d.damageRow(record.Key)
			}
			return r.enter(i, life, entries, seg)
		}
		if err := r.collect(); err != nil {
			t.Error(err)
		}
	})
}

func TestATombstoneIsKeptIfTheIndexCannotTellWhatItHides(t *testing.T) {
	for name, step := range map[string]func(d *disk, piece, tombstone *row) error{
		"its segment is moved": func(d *disk, _, tombstone *row) error { _, err := d.log.compact.needed(tombstone); return err },
		"a piece is freed":     func(d *disk, piece, _ *row) error { return d.log.compact.forgetOne(piece) },
	} {
		d := newDisk(t)
		var broken atomic.Bool
		d.opt.hooks.fs = errorfs.Wrap(d.fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if broken.Load() && strings.HasSuffix(op.Path, ".sst") {
				return errorfs.ErrInjected
			}
			return nil
		}))
		d.put(1, 1, 100)
		d.reopen()
		r := d.put(1, 2, 100)
		piece := d.rowOf(r)
		d.drop(r)
		tombstone := d.rowOf(r)
		for !d.log.seen.complete.Load() { // until then a goroutine reads the index
			runtime.Gosched()
		}
		if err := d.log.index.db.Flush(); err != nil {
			t.Fatal(err)
		}
		d.setRow(tombstone) // only the rows of the pieces need a table
		broken.Store(true)
		err := step(d, piece, tombstone)
		broken.Store(false)
		if !errors.Is(err, errorfs.ErrInjected) || *d.rowOf(r) != *tombstone {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEachStepOfCompactionFailsIfTheIndexCannotBeWritten(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 100)
	d.drop(r)
	tombstone, w := d.rowOf(r), newWriter(d.log, 0)
	if err := w.roll(appending(1, 120)); err != nil {
		t.Fatal(err)
	}
	w.pos = d.log.segBytes
	w.openUpcoming()
	<-w.upcoming.done
	d.freezeIndex()
	if _, err := d.log.compact.needed(tombstone); !errors.Is(err, pebble.ErrReadOnly) || d.log.gone.Load() == 0 {
		t.Errorf("dropping a tombstone: %v", err)
	}
	if err := d.log.compact.forgetOne(&row{Entry: format.Entry{Type: format.Piece}}); !errors.Is(err, pebble.ErrReadOnly) {
		t.Errorf("dropping a piece: %v", err)
	}
	if err := w.roll(appending(1, 120)); !errors.Is(err, pebble.ErrReadOnly) {
		t.Errorf("giving back an empty segment: %v", err)
	}
}

func TestASegmentIsNotReleasedUntilTheIndexHasItAsFree(t *testing.T) {
	d := newDisk(t)
	r := d.put(1, 1, 100)
	d.reopen()
	d.drop(r)
	d.reopen()
	if err := d.log.compact.free(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	freeze, free := sync.OnceFunc(d.freezeIndex), d.log.freeSegments()
	d.log.dev = observed{d.dev, func(op simdev.Op, _ []byte, _ int64) {
		if op == simdev.Write { // the free header
			freeze()
		}
	}}
	if err := d.log.compact.free(t.Context(), 1); !errors.Is(err, pebble.ErrReadOnly) || d.log.freeSegments() != free {
		t.Errorf("%d more segments are free: %v", d.log.freeSegments()-free, err)
	}
}

func TestOpenFailsIfTheOpeningsCannotBeCounted(t *testing.T) {
	d := newDisk(t)
	d.log.Close()
	opt := d.opt
	opt.hooks.fs = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileWriteAt && strings.HasSuffix(op.Path, openingsName) {
			return errorfs.ErrInjected
		}
		return nil
	}))
	if _, err := Open(t.Context(), d.dev, opt); !errors.Is(err, errorfs.ErrInjected) {
		t.Error(err)
	}
}

func TestARebuildThatFailsDoesNotLeaveAnEmptyLog(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r := newDisk(t).beginOpen(ctx, true)
	cancel()
	if err := r.rebuild(false); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
