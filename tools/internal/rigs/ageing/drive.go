package ageing

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"ashlar"
	"ashlar/segment/simdev"
)

const (
	// DriveBytes is the size of a new drive, unless it is large.
	DriveBytes = 130 * ashlar.MiB
	blockBytes = 4096
	flushTime  = 2 * time.Millisecond
)

// mode is how a drive behaves as a whole.
type mode string

const (
	working  mode = "working"
	slow     mode = "slow"
	hanging  mode = "hanging"
	readOnly mode = "read-only"
	dropped  mode = "dropped"
	dead     mode = "dead"
)

// defect is what is wrong with a block.
type defect uint8

const (
	intact defect = iota
	// These read without an error, and a write heals them.
	flipped
	zeroed
	// These cannot be read. A write heals the first, fails on the second, and only seems to succeed on the third.
	pending
	unwritable
	worn
)

func (d defect) String() string {
	return [...]string{"intact", "flipped", "zeroed", "pending", "unwritable", "worn"}[d]
}

func (d defect) unreadable() bool { return d >= pending }

// span is a range of bytes of a drive.
type span struct{ from, to int64 }

func blockAt(off int64) span {
	from := off / blockBytes * blockBytes
	return span{from, from + blockBytes}
}

func (s span) middle() span         { return blockAt((s.from + s.to) / 2) }
func (s span) overlaps(o span) bool { return s.from < o.to && o.from < s.to }
func (s span) contains(o span) bool { return s.from <= o.from && o.to <= s.to }
func (s span) blocks() (from, to int64) {
	return s.from / blockBytes, (s.to + blockBytes - 1) / blockBytes
}

// Drive is a device that ages. It implements blockdev.IO, and its errors are of type syscall.Errno.
type Drive struct {
	// Number counts all drives of a run, and Server its servers, both from 0.
	Number, Server int
	// Name is that of its disk, such as a1/d02. The cluster sets it for the drives that it starts with.
	Name string

	medium *simdev.Device // what was written, without the defects
	paths  *pathCounts

	size
	addedBytes atomic.Int64 // see grow.go

	mu      sync.Mutex
	mode    mode
	changed chan struct{} // closed when the mode changes
	// slowTime is what each request takes in mode slow, and retryTime what a failing one takes.
	slowTime, retryTime time.Duration
	defects             []defect // by block
	aims                []aimed
	failedReads         map[int64]int  // by the first bad block of the request
	shown               map[int64]bool // the blocks whose defect was met
	corrupted           []corruption
	met                 string // how a fault has shown itself to the server; empty if none has
	contents            contents
	busyUntil           time.Time // see delays.go
	opening             opening
	serial              bool // it serves one request at a time: see trial.go
	freeAt              time.Time

	// The rest belongs to the goroutine of Play.
	suspect  bool      // it has had a fault, so the status may name it
	erased   bool      // in part or entirely
	erasedAt int       // the number of flushes before that
	masked   bool      // a label was damaged before that, so the labels may not show it
	replaced bool      // another drive has its name
	cleared  bool      // the operator has cleared it, and the status may not show that yet
	claimed  time.Time // as a replacement
	bursts   []span    // of bad sectors
}

// aimed is a place with the hard path that meeting one of its bad blocks counts as.
type aimed struct {
	span
	path string
}

func (d *Drive) aimLocked(block int64) string {
	for _, a := range slices.Backward(d.aims) {
		if a.overlaps(blockAt(block * blockBytes)) {
			return a.path
		}
	}
	return ""
}

// corruption is a cell with wrong bytes. Whoever reads all of it must notice.
type corruption struct {
	record *record
	cell   span
}

func newDrive(number, server int, size size, paths *pathCounts) *Drive {
	d := &Drive{
		Number: number, Server: server, medium: simdev.New(size.grownBytes(), blockBytes, uint64(number)), paths: paths, size: size,
		mode: working, changed: make(chan struct{}), defects: make([]defect, size.grownBytes()/blockBytes),
		shown: map[int64]bool{}, failedReads: map[int64]int{},
	}
	d.contents = contents{size: size, newest: map[pieceID]*record{}, lastFlush: map[uint64]int{}, lastWritten: map[*record]bool{}, intact: d.intactLocked}
	return d
}

// Bytes implements blockdev.IO.
func (d *Drive) Bytes() int64 { return d.newBytes + d.addedBytes.Load() }

// BlockBytes implements blockdev.IO.
func (d *Drive) BlockBytes() int { return blockBytes }

// Discard does nothing, as on a hard disk.
func (d *Drive) Discard(off, length int64) error { return nil }

// ReadAt implements blockdev.IO.
func (d *Drive) ReadAt(p []byte, off int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.respondLocked(len(p)); err != nil {
		return 0, err
	}
	request := span{off, off + int64(len(p))}
	first, end := request.blocks()
	for b := first; b < end; b++ {
		if d.defects[b].unreadable() {
			d.failedReads[b]++
			if !d.isUnused(blockAt(b * blockBytes)) {
				d.meetLocked(b, "a read has failed")
			}
			d.paths.reach(d.aimLocked(b))
			d.retryLocked()
			return 0, syscall.EIO
		}
	}
	n, err := d.medium.ReadAt(p, off)
	for i, defect := range d.defects[first:end] {
		switch block := p[i*blockBytes:][:blockBytes]; defect {
		case flipped:
			block[flippedByte] ^= 4
		case zeroed:
			clear(block)
		}
	}
	for _, c := range d.corrupted {
		if request.contains(c.cell) && d.contents.has(c.record) && !d.contents.lastWritten[c.record] {
			d.meetLocked(c.cell.middle().from/blockBytes, "it has returned wrong bytes of an object")
			d.paths.reach(pathCorruptRead)
		}
	}
	return n, err
}

// flippedByte lies within every structure that begins a block.
const flippedByte = 40

// WriteAt implements blockdev.IO.
func (d *Drive) WriteAt(p []byte, off int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.respondLocked(len(p)); err != nil {
		return 0, err
	}
	if d.mode == readOnly {
		return 0, syscall.EROFS
	}
	request := span{off, off + int64(len(p))}
	first, end := request.blocks()
	for b := first; b < end; b++ {
		if d.defects[b] == unwritable {
			d.meetLocked(b, "a write has failed")
			d.paths.reach(pathWriteFails)
			d.retryLocked()
			return 0, syscall.EIO
		}
	}
	for b := first; b < end; b++ {
		switch d.defects[b] {
		case worn:
			d.paths.reach(pathWriteInVain)
			continue
		case pending:
			d.paths.reach(pathWriteHeals)
		}
		d.defects[b] = intact
		delete(d.shown, b)
	}
	d.contents.written(request)
	return d.medium.WriteAt(p, off)
}

// Flush implements blockdev.IO.
func (d *Drive) Flush() error {
	time.Sleep(flushTime)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.respondLocked(0); err != nil {
		return err
	}
	if err := d.medium.Flush(); err != nil {
		return err
	}
	err := d.contents.flushed(d.medium)
	if d.contents.lastBatch == d.contents.flushes {
		d.endOpeningLocked()
	}
	return err
}

// meetLocked notes that a defect has shown itself. It counts once: an operator who clears a disk accepts
// the defects that are known.
func (d *Drive) meetLocked(block int64, how string) {
	if !d.shown[block] {
		d.shown[block] = true
		d.met = fmt.Sprintf("%s at %#x", how, block*blockBytes)
	}
}

// respondLocked waits as long as the mode demands, and fails if the drive is gone.
func (d *Drive) respondLocked(bytes int) error {
	if d.serial {
		d.occupyLocked(accessTime + time.Duration(bytes)*byteTime)
	}
	if d.mode == slow {
		d.sleepLocked(d.slowTime)
	}
	for d.mode == hanging {
		changed := d.changed
		d.mu.Unlock()
		<-changed
		d.mu.Lock()
	}
	if d.mode == dropped || d.mode == dead {
		return syscall.EIO
	}
	return nil
}

// retryLocked takes the time of a request that fails.
func (d *Drive) retryLocked() {
	d.delayOpeningLocked()
	if d.serial {
		d.occupyLocked(d.retryTime)
	} else {
		d.sleepLocked(d.retryTime)
	}
}

func (d *Drive) sleepLocked(t time.Duration) {
	d.mu.Unlock()
	defer d.mu.Lock()
	time.Sleep(t)
}

func (d *Drive) locked(do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	do()
}

func (d *Drive) setMode(m mode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mode = m
	d.contents.interrupt()
	d.busyForLocked(serveLag)
	d.beginOpeningLocked()
	close(d.changed)
	d.changed = make(chan struct{})
}

// impaired reports whether the drive has a fault as a whole. Only Play's goroutine changes the mode,
// so it needs no lock to read it.
func (d *Drive) impaired() bool { return d.mode != working || d.erased }

func (d *Drive) responds() bool { return d.mode != hanging && d.mode != dropped && d.mode != dead }

// cutPower loses what was not flushed.
func (d *Drive) cutPower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.medium.CutKeeping(0)
	d.contents.unflushed = nil
	d.beginOpeningLocked()
	d.contents.interrupt()
}

// spoil gives blocks a defect, unless they have a worse one.
func (d *Drive) spoil(s span, with defect, aim string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.suspect = true
	for b, end := s.blocks(); b < min(end, int64(len(d.defects))); b++ {
		d.defects[b] = max(d.defects[b], with)
	}
	if with.unreadable() {
		d.aims = append(d.aims, aimed{s, aim})
	}
}

func (d *Drive) intactLocked(s span) bool {
	for b, end := s.blocks(); b < min(end, int64(len(d.defects))); b++ {
		at := b*blockBytes + flippedByte
		if d.defects[b] > flipped || d.defects[b] == flipped && s.contains(span{at, at + 1}) {
			return false
		}
	}
	return true
}
