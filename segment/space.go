package segment

// A log in a sparse file can run out of space while it has free segments. It then behaves as a
// full log: it rejects pieces, accepts deletes and some of the journal, and compacts what gives space back.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
)

// Space is the file system under a device that takes space as it is written, and gives back what
// is discarded. A write that finds none fails with kind Full, and may be repeated.
type Space interface {
	// Free returns how many bytes pieces may still take, and how many compaction may use for a moment.
	Free() (pieces, compaction int64)
	// Prepare announces that compaction is about to write that many bytes.
	Prepare(bytes int64)
}

const (
	spaceEvery = 100 * time.Millisecond
	// forTombstones is kept from the journal, beside the space to copy half a segment.
	forTombstones = ashlar.MiB
	// deadInFileMax is the dead space that an open segment may keep, however little of it is live.
	deadInFileMax = 8 * ashlar.MiB
)

var errNoSpace = errors.New("the file system is full")

// space is the last result of Space.Free.
type space struct {
	measuring          sync.Mutex
	at                 atomic.Pointer[time.Time]
	pieces, compaction atomic.Int64
	// left is pieces less what was admitted and may not have been written by then.
	left, writing atomic.Int64
	// journal is the same for urgent records.
	journal atomic.Int64
}

// measureSpace does not wait for another measurement, unless the result must be current.
func (l *Log) measureSpace(current bool) {
	s := &l.space
	switch {
	case l.opt.Space == nil:
		return
	case current:
		s.measuring.Lock()
	case !s.measuring.TryLock():
		return
	}
	defer s.measuring.Unlock()
	pieces, compaction := l.opt.Space.Free()
	s.pieces.Store(pieces)
	s.compaction.Store(compaction)
	s.left.Store(pieces - s.writing.Load())
	journal := compaction - forTombstones - l.segBytes/2
	if pieces <= 0 { // a log of less than a segment has less to copy, but each record adds to that
		journal = max(journal, (compaction-forTombstones-l.writtenBytes()/2)/3*2)
	}
	s.journal.Store(max(pieces, journal) - s.writing.Load())
	s.at.Store(new(time.Now()))
}

func (l *Log) outOfSpace() bool { return l.opt.Space != nil && l.space.pieces.Load() <= 0 }

// admit adds a record to those that are being written, if the file system has space for its kind.
func (l *Log) admit(ctx context.Context, key Key, bytes int64, urgent bool) error {
	s, left := &l.space, &l.space.left
	if urgent {
		left = &s.journal
	}
	if left.Load() <= 0 || time.Since(*s.at.Load()) > spaceEvery {
		if err := l.timed(ctx, func() error { l.measureSpace(false); return nil }); err != nil {
			return l.fail("append", key, ashlar.Unavailable, err)
		}
	}
	if left.Add(-bytes)+bytes <= 0 {
		return l.fail("append", key, ashlar.Full, errNoSpace)
	}
	s.writing.Add(bytes)
	return nil
}

// writeAt waits while another program has taken the last of the space. A fence would report
// an intact disk as failed.
func (l *Log) writeAt(p []byte, off int64) error {
	for n := 0; ; n++ {
		_, err := l.writeDevice(p, off)
		if l.opt.Space == nil || !ashlar.Is(err, ashlar.Full) || isClosed(l.closing) {
			return err
		}
		if n == 0 {
			l.opt.Log.Error("segment: the file system is full and the reserve is used up; writes wait until you free some space", "disk", l.opt.Disk)
		}
		l.measureSpace(false)
		_ = ashlar.SleepUnless(context.Background(), spaceEvery, l.closing)
	}
}

func (l *Log) writtenBytes() (sum int64) {
	for i := range l.table {
		if s := &l.table[i]; !s.is(segFree) {
			sum += int64(s.end.Load())
		}
	}
	return sum
}

// limitUsage lowers the capacity to what the file system has left.
func (l *Log) limitUsage(u *Usage) {
	free := max(0, l.space.pieces.Load())
	u.Capacity = min(u.Capacity, max(l.writtenBytes()+free, u.SegmentRoom))
	u.SegmentsWritable = min(u.SegmentsWritable, int(max(free/l.segBytes, min(free, 1))))
	u.OpenRoom = min(u.OpenRoom, max(0, free-int64(u.SegmentsWritable)*l.segBytes))
}

// shrink moves the segment, open or sealed, that gives most space back for what it copies. Its
// unwritten end takes none. It reports whether there was one.
func (c *compactor) shrink(ctx context.Context) (bool, error) {
	l := c.log
	best, bestShare := -1, 1-utilizationMax
	var owner *writer
	l.eachWritten(func(i int, w *writer) {
		s := &l.table[i]
		end := int64(s.end.Load())
		settled := w == nil || w.aloft.Load() == 0 // see sealDead
		packed := l.packed(s)
		if !settled || end-packed < max(l.segBytes/256, 2*int64(l.block)) || packed > l.space.compaction.Load() || !l.movable(s) {
			return
		}
		if share := float64(end-packed) / float64(end); share > bestShare {
			best, bestShare, owner = i, share, w
		}
	})
	if best < 0 {
		return false, nil
	}
	return true, c.sealAndMove(ctx, best, owner)
}

// discardFreed repeats the last discards, which a crash may have prevented or undone.
func (l *Log) discardFreed() {
	freed := slices.DeleteFunc(slices.Clone(l.mu.free), func(i int) bool { return l.life(i).Generation == 0 })
	slices.SortFunc(freed, func(a, b int) int { return cmp.Compare(l.life(b).Generation, l.life(a).Generation) })
	for _, i := range freed[:min(len(freed), 2*l.reserve())] {
		l.discard(i)
	}
}
