package diskmgr

// What failed reads may cost a drive.
//
// While failures are quick, the monitor finds each bad block (media.go). Once they exceed the budget, it assumes
// the worst instead, as ddrescue does: it suspects an area around the failed read, and a longer one after each
// further failure nearby. Readers that have other sources are kept out of those areas, and off the drive until
// it has served others for long enough. A write that reads back ends the suspicion of what it covers.

import (
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/internal/diskstate"
)

const (
	// Failed reads get one part in failedShare of a drive's time, and failedBurst at once.
	failedShare = 10
	failedBurst = 500 * time.Millisecond
	// restMax bounds the rest after failures that no budget could prevent.
	restMax = 10 * time.Minute

	// The margin around a failed read begins at marginFirst, and grows by marginFactor with each failure nearby.
	marginFirst  = ashlar.MiB
	marginFactor = 4
	marginMax    = ashlar.GiB
	// marginsPerDevice keeps one margin from covering much of a small device.
	marginsPerDevice = 16
	// contiguousFrom failures in one area count as damage of all that lies between them.
	contiguousFrom = 3
	// areasMax bounds the memory. Beyond it the oldest area is forgotten.
	areasMax = 1024
)

var errSkipped = errors.New("this read is near it, and was skipped")

// budget is the account of the time that failed reads have taken.
type budget struct {
	paidAt   time.Time // when they will have had no more than their share
	last     time.Time // the end of the last one
	failures uint64
}

// charge counts a failed read. A drive serves one at a time, so waiting for an earlier one is not counted again.
// It reports whether the read has waited for one.
func (b *budget) charge(began, now time.Time) (queued bool) {
	queued = began.Before(b.last)
	if queued {
		began = b.last
	}
	if b.paidAt.Before(began) {
		b.paidAt = began
	}
	b.last, b.paidAt = now, b.paidAt.Add(failedShare*now.Sub(began))
	if b.paidAt.Sub(now) > restMax {
		b.paidAt = now.Add(restMax)
	}
	b.failures++
	return queued
}

func (b *budget) exhausted(now time.Time) bool { return b.paidAt.Sub(now) > failedShare*failedBurst }

// area is the suspected bytes [from, to) of a device.
type area struct {
	from, to int64
	margin   int64 // of its last failure
	failures int
	lastAt   int64 // the offset of that failure
}

// areas may overlap. The oldest comes first.
type areas []area

// overlapping returns one that has a part of the range.
func (all areas) overlapping(off int64, bytes int) (area, bool) {
	for _, a := range all {
		if max(a.from, off) < min(a.to, off+int64(bytes)) {
			return a, true
		}
	}
	return area{}, false
}

// add suspects the surroundings of a failed read, and joins them with the areas nearby. It returns the offset from
// which the damage counts as contiguous up to the read.
func (all *areas) add(off int64, bytes int, marginLimit int64) (since int64) {
	end := off + int64(bytes)
	if slices.ContainsFunc(*all, func(a area) bool { return a.from <= off && end <= a.to }) {
		return off // a last resort, which shows nothing new
	}
	joined := area{from: off, to: end, margin: min(marginFirst, marginLimit), failures: 1, lastAt: off}
	since = off
	*all = slices.DeleteFunc(*all, func(a area) bool {
		next := min(a.margin*marginFactor, marginLimit)
		if off > a.to+next || end < a.from-next {
			return false
		}
		joined.from, joined.to = min(joined.from, a.from), max(joined.to, a.to)
		joined.margin, joined.failures = max(joined.margin, next), max(joined.failures, a.failures+1)
		if a.failures+1 >= contiguousFrom {
			since = a.lastAt
		}
		return true
	})
	if joined.from == off { // it grows only where the failure has extended it
		joined.from -= joined.margin
	}
	if joined.to == end {
		joined.to += joined.margin
	}
	all.keep(joined)
	return since
}

func (all *areas) keep(a area) { *all = append((*all)[max(0, len(*all)+1-areasMax):], a) }

// remove ends the suspicion of a range.
func (all *areas) remove(off int64, bytes int) {
	if _, found := all.overlapping(off, bytes); !found {
		return
	}
	var left areas
	for _, a := range *all {
		before, after := a, a
		before.to, after.from = min(a.to, off), max(a.from, off+int64(bytes))
		for _, part := range []area{before, after} {
			if part.from < part.to {
				left.keep(part)
			}
		}
	}
	*all = left
}

// admit returns the error of a read that is not to be tried with that effort.
func (m *monitor) admit(off int64, bytes int, effort diskstate.Effort) error {
	if effort == diskstate.FullEffort {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if a, found := m.mu.suspected.overlapping(off, bytes); found {
		return m.badBlockError(health.Read, a.lastAt, errSkipped)
	}
	if effort >= diskstate.WithinBudget && m.mu.budget.exhausted(m.now()) || effort == diskstate.SoundDriveOnly && !m.soundLocked() {
		return m.declinedError()
	}
	return nil
}

// sound reports whether the drive has neither a bad block nor a suspected area.
func (m *monitor) sound() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.soundLocked()
}

func (m *monitor) soundLocked() bool { return len(m.mu.suspected) == 0 && len(m.mu.bad) == 0 }

func (m *monitor) declinedError() error {
	return ashlar.E("diskmgr: read", m.subject, ashlar.Busy, diskstate.ErrDeclined)
}

func (m *monitor) readDevice(p []byte, off int64) (int, error) {
	n, _, err := m.readCharged(p, off)
	return n, err
}

// readCharged is the only read of the device. It charges a failure to the budget: see budget.charge for queued.
func (m *monitor) readCharged(p []byte, off int64) (n int, queued bool, err error) {
	began := m.now()
	n, err = m.IO.ReadAt(p, off)
	if outcomeOf(health.Read, err) == health.Error {
		m.mu.Lock()
		defer m.mu.Unlock()
		queued = m.mu.budget.charge(began, m.now())
	}
	return n, queued, err
}

// clearedFor is how long a failure in a cleared area counts as the known damage. Later it may be new, in a margin.
const clearedFor = 24 * time.Hour

func (m *monitor) wasCleared(off int64, bytes int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, found := m.mu.cleared.overlapping(off, bytes)
	return found && m.now().Sub(m.mu.clearedAt) < clearedFor
}

// suspect adds the area around a failed read if the budget is exhausted, and reports whether it is. See areas.add for since.
func (m *monitor) suspect(off int64, bytes int) (since int64, exhausted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.mu.budget.exhausted(m.now()) {
		return off, false
	}
	m.suspicions.Add(1)
	if _, persists := m.mu.cleared.overlapping(off, bytes); persists {
		for _, a := range m.mu.cleared {
			m.mu.suspected.keep(a)
		}
		m.mu.cleared = nil
	}
	return m.mu.suspected.add(off, bytes, min(marginMax, m.Bytes()/marginsPerDevice)), true
}

// Suspected returns the first byte and the end of each suspected area of the device.
func (d *Disk) Suspected() (ranges [][2]int64) {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	for _, a := range d.monitor.mu.suspected {
		ranges = append(ranges, [2]int64{a.from, a.to})
	}
	return ranges
}

// Suspect adds the areas that Suspected has returned for an earlier opening.
func (d *Disk) Suspect(ranges [][2]int64) {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	for _, r := range ranges {
		d.monitor.mu.suspected.keep(area{from: r[0], to: r[1], margin: marginFirst, failures: 1, lastAt: r[0]})
		d.monitor.suspicions.Add(1)
	}
}

// dataArea is the device of a disk's log.
type dataArea struct {
	*blockdev.Range
	monitor *monitor
	off     int64 // on the device
	efforts [diskstate.SoundDriveOnly + 1]*blockdev.Range
	trials  *blockdev.Range
}

// withEffort is a monitor whose reads have one effort.
type withEffort struct {
	*monitor
	effort diskstate.Effort
}

func (w withEffort) ReadAt(p []byte, off int64) (int, error) { return w.read(p, off, w.effort) }

// withTrials is a monitor whose writes are expected to fail.
type withTrials struct{ *monitor }

func (w withTrials) WriteAt(p []byte, off int64) (int, error) {
	return w.write(p, off, health.Expected)
}

func newDataArea(m *monitor, off, bytes int64, block int) (_ *dataArea, err error) {
	d := &dataArea{monitor: m, off: off}
	for effort := range d.efforts {
		d.efforts[effort], err = blockdev.NewRange(withEffort{m, diskstate.Effort(effort)}, off, bytes, block)
		if err != nil {
			return nil, err
		}
	}
	d.Range = d.efforts[diskstate.FullEffort]
	d.trials, err = blockdev.NewRange(withTrials{m}, off, bytes, block)
	return d, err
}

// ReadWith, TryWriteAt, Admit and Suspicions implement segment.SparingDevice.
func (d *dataArea) ReadWith(p []byte, off int64, effort diskstate.Effort) (int, error) {
	return d.efforts[effort].ReadAt(p, off)
}

func (d *dataArea) TryWriteAt(p []byte, off int64) (int, error) { return d.trials.WriteAt(p, off) }

func (d *dataArea) Admit(off, bytes int64, effort diskstate.Effort) error {
	return d.monitor.admit(d.off+off, int(bytes), effort)
}

func (d *dataArea) Suspicions() uint64 { return d.monitor.suspicions.Load() }
