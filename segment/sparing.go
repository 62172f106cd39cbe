package segment

// How the log spares a drive whose failed reads take seconds.
//
// A read has the diskstate.Effort of its context. The log treats a place that the device skips like a bad block: its
// piece is reported, and stays where it is until it is appended again or deleted. The log's own scrub and compaction
// skip suspected areas, and pause while the device declines reads. Open skips them where the index lists the records.
// It reads the rest with full effort: see bursts.go.

import (
	"context"
	"errors"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/segment/format"
)

// SparingDevice is a Device that has a budget for failed reads.
type SparingDevice interface {
	// ReadWith is ReadAt with less than full effort. It may fail with a *diskstate.Postponed.
	ReadWith(p []byte, off int64, effort diskstate.Effort) (int, error)
	// TryWriteAt is WriteAt for a place that may be bad. No number of bad blocks that it meets fences the device.
	TryWriteAt(p []byte, off int64) (int, error)
	// Admit returns the error with which ReadWith would skip or decline a range now. It does no I/O.
	Admit(off, bytes int64, effort diskstate.Effort) error
	// Suspicions grows whenever more of the device may have become suspected.
	Suspicions() uint64
}

const (
	// restPoll is how often a scrub asks whether the device takes reads again.
	restPoll = time.Second
	// skippedMax pieces of suspected areas are reported at once.
	skippedMax = 4096
	// The index is walked for them at most one part in walkShare of the time.
	walkShare = 10
)

func isDeclined(err error) bool { return errors.Is(err, diskstate.ErrDeclined) }

func skippingSuspected(ctx context.Context) context.Context {
	return diskstate.WithEffort(ctx, diskstate.SkipSuspected)
}

func (l *Log) readDevice(ctx context.Context, p []byte, off int64) (int, error) {
	if dev, ok := l.dev.(SparingDevice); ok {
		return dev.ReadWith(p, off, diskstate.EffortOf(ctx))
	}
	return l.dev.ReadAt(p, off)
}

// writeDevice uses TryWriteAt for the writes that free or test a segment. They go through all of a bad area, and on an idle
// disk no other write between them shows that the rest of it works.
func (l *Log) writeDevice(p []byte, off int64) (int, error) {
	if dev, ok := l.dev.(SparingDevice); ok && off >= l.offset(0) && off < l.offset(len(l.table)) {
		if s := &l.table[(off-l.offset(0))/l.segBytes]; s.is(segFreeing) || s.marked(markQuarantined) {
			return dev.TryWriteAt(p, off)
		}
	}
	return l.dev.WriteAt(p, off)
}

func (l *Log) admitRead(off, bytes int64, effort diskstate.Effort) error {
	if dev, ok := l.dev.(SparingDevice); ok {
		return dev.Admit(off, bytes, effort)
	}
	return nil
}

// admitRecord is admitRead for a part of record x, which it reports if it is skipped.
func (l *Log) admitRecord(ctx context.Context, x *row, off, bytes int64) error {
	err := l.admitRead(off, bytes, diskstate.EffortOf(ctx))
	if isBadBlock(err) {
		l.damagedRecord(*x, true)
	}
	return err
}

// sparingIndexed is segmentReader for the scan of a writer's segment. It skips suspected areas before the end of what
// the index has. The pieces there stay listed, so a reader without another source can still try them.
func (l *Log) sparingIndexed(ctx context.Context, i int) readSegment {
	sparing, full := l.segmentReader(skippingSuspected(ctx), i), l.segmentReader(ctx, i)
	if _, ok := l.dev.(SparingDevice); !ok {
		return full
	}
	indexedEnd := sync.OnceValue(func() int64 { // it walks the whole index
		end, _ := l.indexedEnd(ctx, i) // after an error nothing is skipped, and the sweep meets it again
		return end
	})
	return func(p []byte, off int64) error {
		err := l.admitRead(l.offset(i)+off, int64(len(p)), diskstate.SkipSuspected)
		if err == nil {
			err = sparing(p, off)
		}
		if isBadBlock(err) && off >= indexedEnd() {
			return full(p, off)
		}
		return err
	}
}

// resting reports whether the device has used up its time for failed reads.
func (l *Log) resting() bool { return l.admitRead(0, 0, diskstate.WithinBudget) != nil }

// awaitBudget returns when the scrub may read a range, would skip it anyway, or has no more reason to.
func (v *verification) awaitBudget(ctx context.Context, off, bytes int64) {
	l := v.log
	for isDeclined(l.admitRead(l.offset(v.segment)+off, bytes, diskstate.WithinBudget)) && v.inUse() && ctx.Err() == nil {
		ashlar.Sleep(ctx, restPoll)
	}
}

// yields reports whether compaction waits for the device's budget. It does not while space is short.
func (c *compactor) yields(paced bool) bool { return paced && c.log.resting() && !c.short() }

// skipped is the state of reportSkipped.
type skipped struct {
	suspicions uint64
	more       bool      // the last walk has not reported all pieces
	first      Key       // of those that it has
	notBefore  time.Time // the next walk
}

// reportSkipped reports the pieces in areas that have become suspected. Otherwise they would count as intact
// until the scrub gets there, which can take days.
func (l *Log) reportSkipped(ctx context.Context, s *skipped) {
	dev, ok := l.dev.(SparingDevice)
	began := time.Now()
	if !ok || dev.Suspicions() == s.suspicions && !s.more || began.Before(s.notBefore) {
		return
	}
	s.suspicions = dev.Suspicions()
	pieces := l.suspectedPieces(ctx)
	for _, x := range pieces {
		l.damagedRecord(x, true)
	}
	s.more, s.notBefore = len(pieces) == skippedMax, began.Add(walkShare*time.Since(began))
	if !s.more {
		return
	}
	if pieces[0].key() == s.first { // the repairs have not got far
		s.notBefore = s.notBefore.Add(time.Minute)
	}
	s.first = pieces[0].key()
}

// suspectedPieces returns up to skippedMax stored pieces that the device skips.
func (l *Log) suspectedPieces(ctx context.Context) (pieces []row) {
	segments := map[uint32]bool{}
	for i := range l.table {
		if l.table[i].records.Load() > 0 && l.admitRead(l.offset(i), l.segBytes, diskstate.SkipSuspected) != nil {
			segments[uint32(i)] = true
		}
	}
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed || len(segments) == 0 {
		return nil
	}
	_ = l.index.rows(func(x *row, old bool) (bool, error) { // after an error, the scrub reports the rest
		at := l.offset(int(x.segment)) + int64(x.Offset)
		if !old && x.Type == format.Piece && segments[x.segment] && l.admitRead(at, x.TotalBytes(), diskstate.SkipSuspected) != nil {
			pieces = append(pieces, *x)
		}
		return len(pieces) < skippedMax, ctx.Err()
	})
	return pieces
}
