package segment

// The device calls of a writer.

import (
	"fmt"
	"slices"
	"time"
)

// store writes what is not written yet, and flushes.
func (w *writer) store(f *flight) error {
	l := w.log
	err := l.Err()
	if err == nil && w.hasAbandoned(f.before.trailer.Generation) {
		err = l.abandonedError(f)
	}
	f.footers = slices.DeleteFunc(f.footers, func(t footer) bool { return w.hasAbandoned(t.generation) })
	for _, t := range f.footers {
		if err == nil {
			err = w.writeFooter(t)
		}
	}
	complete := w.writeSlices(f, err == nil)
	if err == nil && !complete {
		err = w.write(f.bytes, f.at)
	}
	if err == nil {
		w.prefill(f)
	} else if isBadBlock(err) && !l.fenced.Load() {
		err = w.abandonSegment(f, err)
	}
	w.busy.Store(0)
	if err == nil {
		err = w.flush()
	}
	if err != nil || len(f.batch) == 0 || f.abandoned {
		return err
	}
	l.table[f.segment].end.Store(f.end)
	l.stats.batches.Add(1)
	return nil
}

// writeSlices begins what is missing of a long batch, if it may, waits, and reports
// whether all of it was written. A failure counts as the first try of write.
func (w *writer) writeSlices(f *flight, may bool) bool {
	if f.wait == nil {
		return len(f.bytes) == 0
	}
	w.busy.Store(w.log.pulse.beats.Load())
	if may {
		f.begin(len(f.bytes))
	}
	switch err := f.wait(); {
	case err != nil:
		w.log.stats.writeRetries.Add(1)
		return false
	case f.begun < len(f.bytes):
		return false
	}
	w.log.stats.bytesWritten.Add(uint64(len(f.bytes)))
	return true
}

func (w *writer) write(p []byte, off int64) error {
	return w.log.write(p, off, func() { w.busy.Store(w.log.pulse.beats.Load()) })
}

// write tries a few times in place: the bytes are the same, so whatever a failed try left is
// overwritten or completed. Then it fences, unless the cause is a bad block. It calls begin before each try.
func (l *Log) write(p []byte, off int64, begin func()) error {
	began := time.Now()
	for try := 1; ; try++ {
		begin()
		err := l.writeAt(p, off)
		switch {
		case err == nil:
			l.stats.bytesWritten.Add(uint64(len(p)))
			return nil
		case isBadBlock(err) && (try == writeTries || time.Since(began) > l.opt.IOTimeout/pulseBeats):
			return err // while the callers have time for another place
		case try == writeTries:
			return l.fence("write", fmt.Errorf("off=%#x length=%d: %w", off, len(p), err))
		}
		l.stats.writeRetries.Add(1)
	}
}

func (w *writer) flush() error {
	w.busy.Store(w.log.pulse.beats.Load())
	err := w.log.flushing.flush(w.log, w.coming.CompareAndSwap(true, false))
	w.busy.Store(0)
	return err
}

// comes says that a batch will ask for a flush soon.
func (w *writer) comes() {
	if w.coming.CompareAndSwap(false, true) {
		w.log.flushing.coming.Add(1)
	}
}

// stays says that it will not.
func (w *writer) stays() {
	if w.coming.CompareAndSwap(true, false) {
		w.log.flushing.came()
	}
}
