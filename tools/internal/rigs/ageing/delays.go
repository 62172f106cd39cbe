package ageing

// Requests have deadlines, so one may fail while a drive that it needs is busy. No other GET may be repeated.

import (
	"slices"
	"time"
)

// retryLag is how long after a failed request a drive may still count as hanging, or work off its queue.
const retryLag = 15 * time.Second

func (d *Drive) busyForLocked(lag time.Duration) {
	if until := time.Now().Add(lag); until.After(d.busyUntil) {
		d.busyUntil = until
	}
}

func (d *Drive) busySince(t time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mode == slow || d.busyUntil.After(t)
}

// mayBeDelayed reports whether a GET that began at that time may fail although the object is readable.
func (r *run) mayBeDelayed(s survey, o *object, began time.Time) bool {
	prompt := slices.DeleteFunc(slices.Clone(r.drives), func(d *Drive) bool { return d.busySince(began) || !d.responds() })
	if began.Before(r.started.Add(serveLag)) {
		return true
	}
	if began.Before(r.openedBy) && len(r.drives)-len(prompt) > parity { // the metadata waits for its journal
		return true
	}
	return !s.readable(o, func(_ stripe, p piece, _ int) bool { return slices.Contains(prompt, p.drive) })
}
