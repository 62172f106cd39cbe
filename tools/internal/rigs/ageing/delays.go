package ageing

// Requests have deadlines, so one may fail while a drive that it needs is slow or is being opened. No other GET may be
// repeated, not even one that meets bad sectors.

import (
	"slices"
	"time"
)

// burstFailuresMax is how many failed reads an opening gets to find both ends of a bad area, in growing steps.
const burstFailuresMax = 20

// mapLag is how long a disk that has been opened may be missing from the cluster map.
const mapLag = 5 * time.Second

// opening is the recovery of a drive's log. It ends with the first record that is flushed, or after serveLag
// without a failed read.
type opening struct {
	until    time.Time
	failures int
}

func (d *Drive) beginOpeningLocked() { d.opening = opening{until: time.Now().Add(serveLag)} }

func (d *Drive) endOpeningLocked() {
	if d.delayedOpeningLocked(time.Now()) {
		d.busyForLocked(mapLag)
	}
	d.opening = opening{}
}

// delayOpeningLocked notes a failed read.
func (d *Drive) delayOpeningLocked() {
	if time.Now().Before(d.opening.until) && d.opening.failures < burstFailuresMax+d.unreadableHeadersLocked() {
		d.opening = opening{time.Now().Add(d.retryTime + serveLag), d.opening.failures + 1}
	}
}

// unreadableHeadersLocked counts the segments that begin with a bad block. An opening must try each that may be in use.
func (d *Drive) unreadableHeadersLocked() (n int) {
	for off := int64(firstSegment); off < d.dataEnd(); off += d.segmentBytes {
		if d.defects[off/blockBytes].unreadable() {
			n++
		}
	}
	return n
}

// delayedOpeningLocked reports whether bad sectors may still have kept the drive from serving at that time.
func (d *Drive) delayedOpeningLocked(t time.Time) bool {
	return d.opening.failures > 0 && d.opening.until.After(t)
}

// awaitsOpening reports whether that holds for any drive now.
func (r *run) awaitsOpening() bool {
	return slices.ContainsFunc(r.drives, func(d *Drive) bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		return d.delayedOpeningLocked(time.Now())
	})
}

func (d *Drive) busyForLocked(lag time.Duration) {
	if until := time.Now().Add(lag); until.After(d.busyUntil) {
		d.busyUntil = until
	}
}

func (d *Drive) busySince(t time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mode == slow || d.busyUntil.After(t) || d.delayedOpeningLocked(t)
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
