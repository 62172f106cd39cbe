package diskmgr

// How the monitor tells a media error from a dead device, and keeps readers away from bad blocks.
//
// The kernel reports both as a failed request, and does not say which block failed. So the monitor
// tries other places, and then reads the range again in parts. It reads forward instead of bisecting,
// because only failures are slow: finding a bad block takes two more of them, whatever the range. If failures
// are slow, it does that only for a reader without another source: see budget.go.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

const (
	// searchBlocks is the length of the parts in which a failed range is read again.
	searchBlocks = 16
	// A drive that needs slowPart for one of them would miss the deadline of a reader that needs them all.
	slowPart = 200 * time.Millisecond
	// surfacePlaces is how many places, spread over the device, show whether it can be read.
	surfacePlaces = 8
)

// ReadAt implements blockdev.IO. An error with the cause diskstate.ErrBadBlock concerns one block. The
// count is then of good bytes before that block, and is zero for a block that was known to be bad.
func (m *monitor) ReadAt(p []byte, off int64) (int, error) {
	return m.read(p, off, diskstate.FullEffort)
}

// read is ReadAt with any effort. With less than the full one, ErrBadBlock may concern any block of the range, or none.
func (m *monitor) read(p []byte, off int64, effort diskstate.Effort) (int, error) {
	if err := m.allowed(health.Read); err != nil {
		return 0, err
	}
	own, err := m.awaitTurn(off, len(p), effort)
	if err != nil {
		return 0, err
	}
	defer func() { m.underway.leave(own, m.now()) }()
	m.searches.await(off, len(p))
	if err := m.checkBadBlocks(off, len(p)); err != nil {
		return 0, err
	}
	if effort == diskstate.FullEffort && m.admit(off, len(p), diskstate.SkipSuspected) != nil { // which saves a likely failure
		defer m.searches.begin(off, len(p))()
		return m.readInParts(p, off, false)
	}
	var queued bool
	resting := m.admit(0, 0, diskstate.WithinBudget) != nil
	n, err := m.run(health.Read, health.Local, off, len(p), func() (n int, err error) {
		n, queued, err = m.readCharged(p, off)
		return n, err
	})
	if outcomeOf(health.Read, err) != health.Error {
		return n, err
	}
	if !m.responds() {
		return 0, err
	}
	// A reset of the link fails all reads in the queue, so only the first failure of a stall shows a bad place.
	if effort != diskstate.FullEffort && queued && m.admit(0, 0, diskstate.WithinBudget) != nil {
		if err := m.admit(off, len(p), effort); err != nil {
			if errors.Is(err, diskstate.ErrDeclined) && m.isFirstUnrepeated(own.began) {
				m.mediaError(MediaError{Offset: off})
			}
			return 0, err
		}
		if err = m.probeRead(p, off); err == nil {
			m.mediaError(MediaError{Offset: off})
			return len(p), nil
		}
	}
	if effort != diskstate.FullEffort {
		cleared := m.wasCleared(off, len(p))
		if since, exhausted := m.suspect(off, len(p)); exhausted {
			m.mediaError(MediaError{Offset: off, BadBlock: true, Since: since, Cleared: cleared})
			return 0, m.badBlockError(health.Read, off, err)
		}
	}
	if resting && !queued && len(p) == m.BlockBytes() { // there is no budget for a second try, and nothing to search
		m.remember(off)
		return 0, m.badBlockError(health.Read, off, err)
	}
	defer m.searches.begin(off, len(p))()
	if n, err = m.readInParts(p, off, true); err == nil {
		m.mediaError(MediaError{Offset: off})
	}
	return n, err
}

// isFirstUnrepeated reports whether a failed read that is not repeated is the first such one of its stall. That one
// is reported, because the stall may have begun at a known bad block, which is not.
func (m *monitor) isFirstUnrepeated(began time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if began.Before(m.mu.unrepeated) {
		return false
	}
	m.mu.unrepeated = m.now()
	return true
}

// checkBadBlocks fails if a range has a bad block. It tries those again whose time has come.
func (m *monitor) checkBadBlocks(off int64, bytes int) error {
	for {
		at, due, found := m.takeBadBlock(off, bytes)
		if !found {
			return nil
		}
		if !due || !m.healed(at) {
			return m.badBlockError(health.Read, at, unix.EIO)
		}
	}
}

// takeBadBlock returns a bad block of a range. It is due only if all of them are, and only for one caller.
// Except for its first try after an opening, it also waits for the budget.
func (m *monitor) takeBadBlock(off int64, bytes int) (at int64, due, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	bad := m.mu.bad.within(off, bytes)
	if len(bad) == 0 {
		return 0, false, false
	}
	now := m.now()
	for _, b := range bad {
		if now.Before(b.retry) || b.pause > 0 && m.mu.budget.exhausted(now) {
			return b.off, false, true
		}
	}
	bad[0].postpone(now)
	return bad[0].off, true, true
}

// healed reads a bad block, and forgets it if that succeeds. Otherwise readers skip ahead as after any failure, instead
// of spending the budget on each known block nearby.
func (m *monitor) healed(off int64) bool {
	if m.probeRead(blockdev.Aligned(m.BlockBytes()), off) != nil {
		m.suspect(off, m.BlockBytes())
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.bad.remove(off)
	return true
}

// readInParts reads a range up to its first bad block, and remembers that. If the drive is slow, it tries the
// remainder in one request, unless such a request has already failed.
func (m *monitor) readInParts(p []byte, off int64, tried bool) (int, error) {
	block := m.BlockBytes()
	singlyUntil := 0 // the end of a part that has failed
	if len(p) <= searchBlocks*block {
		singlyUntil = len(p)
	}
	for done := 0; done < len(p); {
		part, at := p[done:min(done+searchBlocks*block, len(p))], off+int64(done)
		if done < singlyUntil {
			part = part[:block]
		}
		began := m.now()
		switch err := m.readUnlessBad(part, at); {
		case err == nil:
			done += len(part)
			if !tried && done < len(p) && m.slowSince(began) {
				tried = true
				if m.readUnlessBad(p[done:], off+int64(done)) == nil {
					done = len(p)
				}
			}
		case len(part) > block:
			singlyUntil = done + len(part)
		case !m.responds():
			return 0, err
		default:
			m.remember(at)
			return done, m.badBlockError(health.Read, at, err)
		}
	}
	return len(p), nil
}

// readUnlessBad is probeRead for a range in which another reader may have found a bad block meanwhile.
func (m *monitor) readUnlessBad(p []byte, off int64) error {
	if err := m.checkBadBlocks(off, len(p)); err != nil {
		return err
	}
	return m.probeRead(p, off)
}

// slowSince reports whether a read that began then has been slow, and no failure of another one explains that.
func (m *monitor) slowSince(began time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now().Sub(began) >= slowPart && !m.mu.budget.last.After(began)
}

func (m *monitor) remember(off int64) {
	b := badBlock{off: off}
	b.postpone(m.now())
	m.mu.Lock()
	added := m.mu.bad.add(b)
	m.mu.Unlock()
	if added {
		cleared := m.wasCleared(off, m.BlockBytes())
		since, _ := m.suspect(off, m.BlockBytes())
		m.mediaError(MediaError{Offset: off, BadBlock: true, Since: since, Cleared: cleared})
	}
}

// responds reports whether any block of the device can be read. If none can, the disk has failed.
func (m *monitor) responds() bool {
	if m.allowed(health.Read) != nil {
		return false
	}
	if !m.surfaceLost.Load() && m.surfaceReadable() {
		return true
	}
	buf := blockdev.Aligned(m.BlockBytes())
	for _, off := range m.labels {
		ticket := m.begin(health.Read)
		_, err := m.readDevice(buf, off)
		m.apply(func(h *health.Machine) { h.End(ticket, off, len(buf), outcomeOf(health.Read, err), m.now()) })
		if err == nil {
			m.surfaceLost.Store(true)
			m.fence("most of its surface cannot be read")
			return m.allowed(health.Read) == nil
		}
	}
	return false
}

// surfaceReadable reads places all over the device until one succeeds. It begins with the one that did last.
func (m *monitor) surfaceReadable() bool {
	block := int64(m.BlockBytes())
	distance := m.Bytes() / (surfacePlaces + 1) / block * block
	buf, first := blockdev.Aligned(int(block)), m.goodPlace.Load()
	for i := range int64(surfacePlaces) {
		place := (first + i) % surfacePlaces
		if m.probeRead(buf, (place+1)*distance) == nil {
			m.goodPlace.Store(place)
			m.surfaceLost.Store(false)
			return true
		}
	}
	return false
}

// acceptsWrites writes zeros to the unused space behind the copies of the label, until that succeeds.
func (m *monitor) acceptsWrites() bool {
	zeros := blockdev.Aligned(m.BlockBytes())
	for _, off := range m.labels {
		ticket := m.begin(health.Write)
		_, err := m.IO.WriteAt(zeros, off+label.AreaBytes/4)
		m.endProbe(ticket)
		if err == nil {
			return true
		}
	}
	return false
}

// checkWrite returns the error for the caller of a write that ended with err.
func (m *monitor) checkWrite(off int64, bytes int, err error) error {
	switch {
	case err == nil:
		return m.readBack(off, bytes)
	case outcomeOf(health.Write, err) != health.Error || m.allowed(health.Write) != nil:
		return err
	case !m.acceptsWrites():
		m.fence("writes fail everywhere")
		return err
	}
	m.mediaError(MediaError{Offset: off})
	return m.badBlockError(health.Write, off, err)
}

// readBack checks the bad blocks and suspected areas that a write has covered. A drive replaces a sector only while it
// has spare ones, and may accept the write either way.
func (m *monitor) readBack(off int64, bytes int) error {
	m.mu.Lock()
	_, suspected := m.mu.suspected.overlapping(off, bytes)
	covered := slices.Clone(m.mu.bad.within(off, bytes))
	m.mu.cleared.remove(off, bytes)
	m.mu.Unlock()
	for _, b := range covered {
		if !m.healed(b.off) {
			return m.badBlockError(health.Write, b.off, unix.EIO)
		}
	}
	if !suspected {
		return nil
	}
	if err := m.probeRead(blockdev.Aligned(bytes), off); err != nil {
		m.mediaError(MediaError{Offset: off})
		return m.badBlockError(health.Write, off, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.suspected.remove(off, bytes)
	return nil
}

// probeRead is a read for the monitor itself. It can make the disk hang, but is not counted.
func (m *monitor) probeRead(p []byte, off int64) error {
	ticket := m.begin(health.Read)
	defer m.endProbe(ticket)
	_, err := m.readDevice(p, off)
	return err
}

func (m *monitor) endProbe(ticket health.Ticket) {
	m.apply(func(h *health.Machine) { h.End(ticket, 0, 0, health.Ignored, m.now()) })
}

func (m *monitor) badBlockError(op health.Op, off int64, cause error) error {
	return ashlar.E("diskmgr: "+op.String(), m.subject, ashlar.Unavailable, fmt.Errorf("%w at %#x: %w", diskstate.ErrBadBlock, off, cause))
}

// MediaError is a read or write that failed while the rest of the device worked.
type MediaError struct {
	// Offset is its place on the device.
	Offset int64
	// BadBlock is set if a block there is unreadable, and was not known to be.
	BadBlock bool
	// Since is set with BadBlock. The bytes between it and Offset were skipped, and are taken for unreadable too.
	Since int64
	// Cleared is set if the place was suspected until a recent RetryBadPlaces, so that the damage is not new.
	Cleared bool
}

// MostlyUnreadable reports whether the label could be read, but none of the places that were tried across the device.
func (d *Disk) MostlyUnreadable() bool { return d.monitor.surfaceLost.Load() }

// BadBlocks returns the offsets on the device of the blocks that are known to be unreadable.
func (d *Disk) BadBlocks() (offsets []int64) {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	for _, b := range d.monitor.mu.bad {
		offsets = append(offsets, b.off)
	}
	return offsets
}

// RetryBadPlaces sends the next reads of bad blocks and suspected areas to the device. It renews the budget. If
// a failure in one of the areas exhausts that, all are suspected again.
func (d *Disk) RetryBadPlaces() {
	m := d.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.mu.suspected) > 0 {
		m.mu.cleared, m.mu.suspected, m.mu.clearedAt = m.mu.suspected, nil, m.now()
	}
	m.mu.budget.paidAt = time.Time{}
	for i := range m.mu.bad {
		m.mu.bad[i].retry = time.Time{}
	}
}

// SetBadBlocks replaces the blocks that are known to be unreadable. The next read of each goes to the device.
func (d *Disk) SetBadBlocks(offsets []int64) {
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	d.monitor.mu.bad = nil
	for _, off := range offsets {
		if off%int64(d.monitor.BlockBytes()) == 0 {
			d.monitor.mu.bad.add(badBlock{off: off})
		}
	}
}
