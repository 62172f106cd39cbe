package simulation

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	// ioTimeout is that of the segment log, and the time after which a disk counts as hung.
	ioTimeout = 10 * time.Second
	// recordOverhead is what the capacity report expects a piece to need besides its data.
	recordOverhead = 2048
	segmentBytes   = 16 * ashlar.KiB
	// journalReserve is what a full disk still takes of the journal's changes.
	journalReserve = segmentBytes / 2
	// warningShare: in this last part of its capacity, a disk rejects the pieces that their writers do not wait for.
	warningShare = 40
)

// disk is a device with its log. world.mu guards it. Pieces is what the device holds. Without a
// real log, it serves the daemon too.
type disk struct {
	id     ashlar.DiskID
	name   string
	host   *host
	device *device // nil unless the log is real
	drive  topology.Drives

	pieces   map[segment.Key]*segment.Record
	sorted   []segment.Key // nil after a change
	used     int64
	sequence uint64
	counted  contentAt
	// appended has the last record of each key that a real log was given. Bad blocks can bring one back.
	appended map[segment.Key]*segment.Record
	// badCells has the cell of a piece that cannot be read until the piece is written again.
	badCells map[segment.Key]int
	// keysVersion is that of the sealed keys beside its label, or 0.
	keysVersion uint64
	// slowBy is added to each access, from the next opening on.
	slowBy time.Duration

	readOnly  int // the number of events that make it reject all writes
	failed    int // the number of events that keep it out of service
	crammed   int // the number of events that leave it no space, not even the journal's reserve
	filled    int // the number of events that leave it space only for the journal
	forgets   int // the number of events that make it acknowledge copies of pieces without storing them
	stalled   int // the number of events that make it fail the journal's writes
	squeezed  int // the number of events that lower its capacity to left
	left      int64
	destroyed bool      // it never serves again
	unlisted  bool      // the configuration of its host does not name it
	replaced  bool      // the operator has claimed another in its place
	hung      time.Time // since when; zero if it responds
	late      []*segment.Record
	// lost has the time at which the simulation destroyed each piece. Code that verified the piece just
	// before is not at fault.
	lost map[segment.Key]time.Time

	opening *diskLog  // nil unless a daemon is opening it
	log     *diskLog  // nil unless a daemon has it open
	closed  time.Time // when one last had
}

func (d *disk) put(r *segment.Record) {
	d.drop(r.Key)
	d.pieces[r.Key] = r
	d.used += space(r)
}

// space is what a piece takes. The journal's pieces have short keys.
func space(r *segment.Record) int64 {
	if r.Stripe.IsJournal() {
		return int64(len(r.Data))
	}
	return int64(len(r.Data)) + recordOverhead
}

// fits follows the segment log, which keeps some space for the first stripe of a journal record, and always
// accepts a bypass marker or a revocation record.
func (d *disk) fits(r *segment.Record, capacity int64) bool {
	if r.Stripe.IsJournal() && strings.HasSuffix(r.Owner.Key, "/bypass") {
		return true
	}
	if r.Stripe.IsJournal() && r.Owner.Offset == 0 {
		capacity += journalReserve
	}
	return d.crammed == 0 && (d.filled == 0 || r.Stripe.IsJournal()) && d.used+space(r) <= capacity
}

// isCopy tells a piece that is moved or rebuilt from a new one.
func isCopy(written time.Time) bool { return time.Since(written) > time.Second }

func (d *disk) drop(key segment.Key) {
	if old := d.pieces[key]; old != nil {
		d.used -= space(old)
		delete(d.pieces, key)
		delete(d.badCells, key)
	}
	d.sorted = nil
	d.sequence++
}

// revert replaces the content by an earlier one.
func (d *disk) revert(pieces map[segment.Key]*segment.Record, sequence uint64) {
	for key := range d.pieces {
		d.lost[key] = time.Now()
		d.drop(key)
	}
	for _, r := range pieces {
		d.put(r)
	}
	d.sequence, d.late = sequence, nil
}

// serves reports whether a running daemon has the disk open.
func (d *disk) serves() bool { return d.log != nil }

// diskLog is one opening of a disk. It implements daemon.DiskLog.
type diskLog struct {
	w         *world
	d         *disk
	real      *segment.Log // nil unless the disk has a device
	opened    time.Time
	slowBy    time.Duration
	suspended bool
	readOnly  bool // the daemon keeps it only for reads
	// setBackFrom is reported once in the place of the sequence, as a daemon does.
	setBackFrom uint64
	lost        []segment.Info // not yet queued for repair
	stopping    bool           // its daemon has stopped cleanly
}

var (
	errClosed  = ashlar.E("disk", "", ashlar.Unavailable, errors.New("the log is closed"))
	errHung    = ashlar.E("disk", "", ashlar.Unavailable, errors.New("the device does not respond"))
	errStalled = ashlar.E("disk", "", ashlar.Unavailable, errors.New("the journal's write fails"))
	errAbsent  = ashlar.E("disk", "", ashlar.NotFound, nil)
)

// access runs do under world.mu once the device responds.
func (l *diskLog) access(ctx context.Context, do func() error) error {
	w := l.w
	if !w.delay(ctx, w.shape.DiskDelay) || l.slowBy > 0 && ashlar.Sleep(ctx, l.slowBy) != nil {
		return errHung
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	responds := w.await(ctx, ioTimeout, func() bool { return l.d.log != l || l.d.hung.IsZero() && l.d.host.hung == 0 })
	switch {
	case l.d.log != l:
		return errClosed
	case !responds:
		return errHung
	}
	return do()
}

func (l *diskLog) Append(ctx context.Context, rec *segment.Record) error {
	r := *rec
	r.Data = bytes.Clone(rec.Data)
	if isCopy(r.Written) {
		l.w.delay(ctx, l.w.shape.MoveDelay)
	}
	err := l.access(ctx, func() error {
		switch journal := r.Stripe.IsJournal(); {
		case l.d.readOnly > 0:
			return errReadOnly
		case !l.d.fits(&r, l.d.capacity(l.w.diskBytes)):
			l.w.journalWasFull = l.w.journalWasFull || journal
			if l.w.rejected != nil && l.d.filled > 0 && !isCopy(r.Written) {
				l.w.rejected[r.Key] = append(l.w.rejected[r.Key], l.d)
			}
			return ashlar.E("disk", l.d.name, ashlar.Full, nil)
		case r.Unawaited && !l.d.fits(&r, l.d.capacity(l.w.diskBytes)/warningShare*(warningShare-1)):
			return ashlar.E("disk", l.d.name, ashlar.Full, errors.New("the disk is nearly full"))
		case journal && l.d.stalled > 0:
			return errStalled
		case l.d.forgets > 0 && l.w.model.stripes[r.Stripe] != nil && l.w.model.written[r.Key] != nil:
			return nil
		}
		if l.w.reject != nil {
			if err := l.w.reject(&r); err != nil {
				return err
			}
		}
		l.w.checkAppend(l.d, &r)
		if err := l.write(ctx, r.Key, &r); err != nil {
			return err
		}
		l.d.put(&r)
		return nil
	})
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	if err == errHung && l.real == nil && !l.d.hung.IsZero() && l.w.rand.IntN(2) == 0 {
		l.d.late = append(l.d.late, &r) // a write that timed out may still arrive
	}
	return err
}

// read runs do on a piece once the device responds, or fromLog if the log is real.
func (l *diskLog) read(ctx context.Context, key segment.Key, fromLog func() error, do func(*segment.Record) error) error {
	if err := l.find(key); err != nil {
		return err
	}
	if l.real != nil {
		if err := l.access(ctx, func() error { return nil }); err != nil {
			return err
		}
		return fromLog()
	}
	return l.access(ctx, func() error {
		if r := l.d.pieces[key]; r != nil {
			return do(r)
		}
		return errAbsent
	})
}

func (l *diskLog) ReadAt(ctx context.Context, key segment.Key, dst []byte, off int64) error {
	if l.meetsBadCell(key, int(off), len(dst)) {
		return errBadCell
	}
	fromLog := func() error { return l.readReal(ctx, key, dst, off) }
	return l.read(ctx, key, fromLog, func(r *segment.Record) error {
		if off+int64(len(dst)) > int64(len(r.Data)) {
			return ashlar.E("disk", l.d.name, ashlar.Invalid, errors.New("the range is beyond the piece"))
		}
		copy(dst, r.Data[off:])
		return nil
	})
}

func (l *diskLog) Describe(ctx context.Context, key segment.Key) (rec segment.Record, err error) {
	fromLog := func() (err error) {
		rec, err = l.real.Describe(ctx, key)
		return err
	}
	err = l.read(ctx, key, fromLog, func(r *segment.Record) error {
		rec = *r
		rec.Data = nil
		return nil
	})
	return rec, err
}

func (l *diskLog) Delete(ctx context.Context, key segment.Key) error {
	if l.Has(key) {
		l.w.delay(ctx, l.w.shape.MoveDelay)
	}
	return l.access(ctx, func() error {
		if l.d.readOnly > 0 {
			return errReadOnly
		}
		err := l.write(ctx, key, nil)
		if err == nil && l.d.pieces[key] != nil {
			l.w.checkDelete(l.d, key)
			l.d.drop(key)
		}
		return err
	})
}

// find looks into the index, which needs no device.
func (l *diskLog) find(key segment.Key) error {
	l.w.mu.Lock()
	open, has := l.d.log == l, l.d.pieces[key] != nil
	l.w.mu.Unlock()
	if open && l.real != nil {
		has = l.real.Has(key)
	}
	switch {
	case !open:
		return errClosed
	case !has:
		return errAbsent
	}
	return nil
}

func (l *diskLog) Has(key segment.Key) bool { return l.find(key) == nil }

func (l *diskLog) HasEach(keys []segment.Key) []bool {
	has := make([]bool, len(keys))
	l.w.mu.Lock()
	open := l.d.log == l
	if open && l.real != nil {
		l.w.mu.Unlock()
		return l.real.HasEach(keys)
	}
	defer l.w.mu.Unlock()
	for i, key := range keys {
		has[i] = open && l.d.pieces[key] != nil
	}
	return has
}

func (l *diskLog) EachFrom(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error {
	l.w.mu.Lock()
	d := l.d
	if d.log != l {
		l.w.mu.Unlock()
		return errClosed
	}
	if l.real != nil {
		l.w.mu.Unlock()
		return l.eachReal(ctx, from, fn)
	}
	if d.sorted == nil {
		d.sorted = slices.SortedFunc(maps.Keys(d.pieces), compareKeys)
	}
	first, _ := slices.BinarySearchFunc(d.sorted, segment.Key{Stripe: from}, compareKeys)
	all := make([]*segment.Record, 0, len(d.sorted)-first)
	for _, key := range d.sorted[first:] {
		all = append(all, d.pieces[key])
	}
	l.w.mu.Unlock()
	for _, r := range all {
		if !fn(infoOf(r)) {
			break
		}
	}
	return nil
}

func infoOf(r *segment.Record) segment.Info {
	return segment.Info{Key: r.Key, Group: r.Group, Code: r.Code, StripeBytes: r.StripeBytes, Bytes: uint32(len(r.Data)), Written: r.Written}
}

func compareKeys(a, b segment.Key) int {
	return cmp.Or(bytes.Compare(a.Stripe[:], b.Stripe[:]), cmp.Compare(a.Piece, b.Piece))
}

// report is what the heartbeat says of the disk.
func (d *disk) report(capacity, segmentSize int64) placement.Disk {
	used := min(d.used, capacity)
	if d.crammed > 0 || d.filled > 0 {
		used = capacity
	}
	free := uint32((capacity - used) / segmentSize)
	r := placement.Disk{
		ID: d.id, Name: d.name, CapacityBytes: uint64(capacity), UsedBytes: uint64(used), Sequence: d.sequence, Content: d.content(),
		FreeSegments: free, Room: health.DiskRoom{Segments: free, SegmentBytes: uint64(segmentSize)},
		Drive: health.Drive{Below: d.drive},
	}
	if d.log != nil && d.log.real != nil {
		r.Sequence, r.LostRecords = max(d.log.real.Sequence(), d.log.setBackFrom), uint64(len(d.log.real.Lost()))
		d.log.setBackFrom = 0
	} else if d.device != nil {
		r.Sequence = d.device.sequence
	}
	if d.log == nil || d.log.suspended {
		r.Failed, r.Reason = true, "the device does not respond"
	} else if d.readOnly > 0 {
		r.Failed, r.Reason = true, "the device is read-only"
		r.Condition = diskstate.Condition{State: diskstate.ReadOnly, Why: r.Reason, Readable: true}
	}
	return r
}
