package segment

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math/bits"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
	"ashlar/segment/internal/sched"
)

// Sizes that are chosen when none is given.
const (
	segmentBytesDefaultMax = 256 * ashlar.MiB
	// Below this a segment does not hold the longest pieces of usual codes.
	segmentBytesSmall = 8 * ashlar.MiB
	segmentsWanted    = 32
	segmentsFew       = 16
)

// DefaultSegmentBytes is the segment size chosen for a device of that length:
// a 32nd of it, rounded down to a power of two, at most 256 MiB; on devices
// below 256 MiB a 16th, at most 8 MiB.
func DefaultSegmentBytes(deviceBytes int64) int64 {
	floor := func(n int64) int64 { return int64(1) << max(bits.Len64(uint64(max(n, 1)))-1, 0) }
	n := floor(deviceBytes / segmentsWanted)
	if n < segmentBytesSmall {
		n = min(floor(deviceBytes/segmentsFew), segmentBytesSmall)
	}
	return max(min(n, segmentBytesDefaultMax), format.SegmentBytesMin)
}

// Open opens the log on dev, recovers what the last run left, and starts the
// writers. A device on which nothing of this disk is found becomes an empty
// log. Kinds: Invalid (geometry, another disk's log, a newer format),
// Unavailable (the device failed or hung), Internal (the index directory).
//
// The caller keeps dev open until Close returned, and is the only one to write
// to it.
func Open(ctx context.Context, dev Device, opt Options) (*Log, error) {
	opt = opt.withDefaults()
	if opt.CopiedInUse {
		opt.Rebuild = RebuildFromRecords
	}
	l := &Log{
		dev: dev, opt: opt, block: dev.BlockBytes(), hash: maphash.MakeSeed(),
		queue: sched.New(opt.Rotating, opt.ReadsMax), closing: make(chan struct{}),
		repairWrites: newRepairWrites(), loan: loan{opened: time.Now()},
	}
	if opt.Writers < 1 || opt.Writers > WritersMax || opt.IndexDir == "" {
		return nil, l.fail("open", "", ashlar.Invalid, fmt.Errorf("%d writers, index in %q", opt.Writers, opt.IndexDir))
	}
	if opt.BatchBytes < 0 || opt.BatchBytes > RecordDataMax {
		return nil, l.fail("open", "", ashlar.Invalid, fmt.Errorf("batches of %d bytes: want at most %d", opt.BatchBytes, RecordDataMax))
	}
	l.compact.init(l)
	r := recovery{log: l, ctx: ctx, began: opt.hooks.now()}
	r.sink = r.enter
	if err := r.run(); err != nil {
		if l.index != nil {
			l.index.close()
		}
		return nil, err
	}
	if opt.Space != nil && !opt.ReadOnly {
		l.discardFreed()
		r.restoreHoles(ctx)
	}
	l.measureSpace(true)
	l.start()
	return l, nil
}

// start sets the writers and the compactor to work. The keys of the index are
// learned meanwhile.
func (l *Log) start() {
	l.seen = newSeen(l.hash, l.dev.Bytes())
	l.running.Add(1)
	go l.learn() // ends by itself, or when closing is closed
	l.partitions = make([]partition, l.opt.Writers)
	for id := range l.opt.Writers + 1 {
		l.writers = append(l.writers, newWriter(l, id))
	}
	l.shared().closing = make(chan struct{})
	go func() { // ends behind the writers of keys
		for _, w := range l.writers[:l.opt.Writers] {
			<-w.ended
		}
		close(l.shared().closing)
	}()
	// The next Open rebuilds a damaged index; until then nothing may trust it to judge a write.
	damaged := func(err error) { l.fence("index", err) }
	l.index.damaged.Store(&damaged)
	l.pulse.start()
	go l.pulse.run(l.opt.IOTimeout, l.writers) // ends behind the writers
	l.running.Add(len(l.writers) + 1)
	for _, w := range l.writers {
		go w.run() // ends when closing is closed, the next two behind it
		go w.drive()
		go w.settle()
	}
	go l.compact.run() // likewise
	l.startSearch()
}

// recovery is the work of Open, in the order of its methods.
type recovery struct {
	log    *Log
	ctx    context.Context
	began  time.Time
	anchor format.Anchor // of the run before; Count 0 if the device is new
	run_   uint64        // the run that begins
	known  bool          // the index has seen the run before
	grown  bool          // the device has more segments than the run before
	seals  []seal
	sink   sink
	seen   *seen  // the keys that were entered, if the index began empty
	top    uint64 // greatest sequence number seen
	// For the comparison of a known index with the device: its greatest generation, the segments
	// that it had for open, and what each segment holds.
	indexed  uint64
	replayed map[int]bool
	holdings []holdings
	twins    []twins // that no recovery has compared
	partial  []row   // the pieces that may become remnants
	// damaged are the records whose heads were found and whose data is not right.
	damaged map[place]bool
	stats   struct{ scanned, records, bad, torn, unreadable, salvaged int }

	lostWrites   bool           // a piece is lost, and damage may not be the cause
	anchorUnread bool           // the read of an anchor has failed
	runs         []uint64       // of the anchors that were read: the last two
	otherCopy    bool           // see isOtherCopy
	aside        []int          // the segments that are set aside
	asideChanged bool           // this Open has searched a segment that is or was set aside
	searches     map[int]search // by earlier Opens
}

// place names a record on the device.
type place struct {
	segment  uint32
	sequence uint64
}

// seal is a segment that was left open and gets its footer now, unless it was set aside.
type seal struct {
	segment int
	life    format.Life
	found   found
	block   int64
}

// sink takes the records of one life of a segment and, if seg is not nil, its
// new state. The index is one; the explorer of crash states has another.
type sink func(i int, life format.Life, entries []format.Entry, seg *segRow) error

var errInconsistent = errors.New("the index does not match itself")

func (r *recovery) run() error {
	l := r.log
	defer r.watchForOutage()()
	l.bursts = newBursts(l)
	defer func() { l.bursts = nil }()
	if err := r.findAnchor(); err != nil {
		return err
	}
	if r.anchorUnread { // an outage may have hidden the newest one
		l.checkOutage(r.ctx)
		if err := r.findAnchor(); err != nil {
			return err
		}
	}
	// What can be read from now on is on the medium: a run that was killed may
	// have left writes in the device's cache.
	if !l.opt.ReadOnly {
		if err := l.timed(r.ctx, l.dev.Flush); err != nil {
			return l.fail("open", "flush", ashlar.Unavailable, err)
		}
	}
	var err error
	if l.index, err = openIndex(l.opt.IndexDir, l.opt.hooks.fs, l.opt.IndexCacheBytes, l.opt.Log); err != nil {
		return l.fail("open", "index", ashlar.Internal, err)
	}
	id, ok := l.index.identity()
	r.otherCopy = r.isOtherCopy(id)
	r.known = ok && l.opt.Rebuild == RebuildIfLost && r.anchor.Count > 0 && id.disk == l.opt.Disk && (id.run == r.anchor.Run || id.next == r.anchor.Run)
	if r.known && !l.index.complete() {
		l.opt.Log.Warn("segment: the index has lost its end and is rebuilt", "disk", l.opt.Disk)
		r.known = false
	}
	r.run_ = l.opt.hooks.random()
	if err = r.collect(); r.known && ashlar.Is(err, ashlar.Internal) {
		l.opt.Log.Warn("segment: the index is damaged or does not match the device, and is rebuilt", "disk", l.opt.Disk, "error", err)
		err = r.rebuild(errors.Is(err, errDeviceOlder))
	}
	if err != nil {
		return l.wrapIndex("open", "", err)
	}
	r.reportAsSetBack()
	if l.opt.ReadOnly {
		return r.settleReadOnly()
	}
	r.noteInterruptedMove()
	if err := r.writeAnchor(); err != nil {
		return err
	}
	if l.opt.KeepRun != nil {
		l.opt.KeepRun(l.run, l.SetBackFrom() > l.Sequence())
	}
	return r.settle()
}

// rebuild replaces a known index that has turned out to be wrong.
func (r *recovery) rebuild(deviceIsOlder bool) error {
	var acknowledged []Info
	if deviceIsOlder {
		r.log.setBackFrom = r.top
		acknowledged, _ = r.newestPieces() // a damaged index tells what it can
	}
	if err := r.renewIndex(); err != nil {
		return err
	}
	if err := r.collect(); err != nil {
		return err
	}
	return r.noteVanished(acknowledged)
}

// renewIndex puts an empty index in the place of one that cannot be read.
func (r *recovery) renewIndex() error {
	l := r.log
	r.known = false
	for i := range l.table {
		r.asideChanged = r.asideChanged || l.table[i].wasSetAside()
	}
	err := l.index.discard()
	l.index = nil
	if err == nil {
		l.index, err = openIndex(l.opt.IndexDir, l.opt.hooks.fs, l.opt.IndexCacheBytes, l.opt.Log)
	}
	return err
}

// collect reads what the index may not know, without writing to the device,
// and leaves a complete index, the segment table and the list of seals.
func (r *recovery) collect() error {
	l := r.log
	r.reset()
	var err error
	if r.known {
		err = r.collectOpen()
	} else if err = l.index.wipe(); err == nil {
		r.seen = newSeen(l.hash, l.dev.Bytes())
		r.seen.complete.Store(true) // the index is empty
		err = r.collectAll()
		r.seen = nil
	}
	if err != nil {
		return err
	}
	if err := r.enterDoubtful(); err != nil {
		return err
	}
	if err := r.collectRemnants(); err != nil {
		return l.wrapIndex("open", "", err)
	}
	if err := r.sweep(); err != nil {
		return err
	}
	if r.known {
		if err := r.compareSuspects(); err != nil {
			return err
		}
	}
	if err := r.preferIntactOriginals(); err != nil {
		return err
	}
	l.published.Store(r.top)
	if len(r.aside) > 0 && r.asideChanged {
		r.top += sequenceGap
		l.generation.Add(generationGap)
	}
	l.sequence.Store(r.top)
	return nil
}

// reset takes over the geometry of the anchor and what it says of earlier runs.
func (r *recovery) reset() {
	l := r.log
	l.table = make([]segment, r.anchor.Segments)
	for i := range l.table {
		l.table[i].stuck.Store(-1)
	}
	r.seals, r.top, r.damaged = nil, r.anchor.SequenceMin, map[place]bool{}
	r.aside, r.twins, r.partial = nil, nil, nil
	l.compact.searches, l.hidden.gaps = map[int]search{}, nil
	r.replayed, r.holdings = map[int]bool{}, make([]holdings, len(l.table))
	l.generation.Store(r.anchor.GenerationMin)
}

// settle makes the outcome durable: footers, then their rows, then the run.
func (r *recovery) settle() error {
	l := r.log
	b := l.index.db.NewBatch()
	defer b.Close()
	for _, s := range r.seals {
		if l.table[s.segment].is(segOpen) { // set aside
			continue
		}
		if err := r.writeFooter(s); err != nil {
			return err
		}
		end := uint32(s.found.end)
		l.table[s.segment].end.Store(end)
		l.table[s.segment].state.Store(uint32(segSealed))
		err := setSeg(b, s.segment, segRow{segSealed, s.life.Generation, s.life.Salt, end, s.found.top})
		if err != nil {
			return l.wrapIndex("open", "", err)
		}
	}
	if len(r.seals) > 0 {
		if err := l.timed(r.ctx, l.dev.Flush); err != nil {
			return l.fail("open", "flush", ashlar.Unavailable, err)
		}
	}
	if err := b.Set([]byte{'m'}, identity{l.opt.Disk, r.run_, r.run_}.encode(), nil); err != nil {
		return l.wrapIndex("open", "", err)
	}
	if err := b.Commit(pebble.Sync); err != nil {
		return l.wrapIndex("open", "", err)
	}
	return r.finish()
}

// settleReadOnly begins no run. To the next Open, the index looks as after a crash during recovery.
func (r *recovery) settleReadOnly() error {
	l := r.log
	for _, s := range r.seals {
		l.table[s.segment].end.Store(uint32(s.found.end))
		l.table[s.segment].state.Store(uint32(segOpen)) // it has no footer
	}
	l.mu.fence = l.fail("open", "fenced", ashlar.Unavailable, errReadOnly)
	l.fenced.Store(true)
	return r.finish()
}

// finish marks the segments without a footer, lists the free ones and logs the outcome.
func (r *recovery) finish() error {
	l := r.log
	err := l.eachNote(noteNoFooter, func(i int, _ []byte) error {
		l.table[i].marks.Or(markUnlisted | markBadBlock | markDamaged)
		return nil
	})
	if err != nil {
		return l.wrapIndex("open", "", err)
	}
	for i := len(l.table) - 1; i >= 0; i-- {
		if s := &l.table[i]; s.is(segFree) && s.marked(markBadBlock) {
			l.compact.quarantine(i)
		} else if s.is(segFree) {
			l.mu.free = append(l.mu.free, i)
		}
	}
	s := &r.stats
	l.opt.Log.Info("segment: open", "disk", l.opt.Disk, "segments", len(l.table), "free", len(l.mu.free),
		"pieces", l.pieces.Load(), "index_known", r.known, "scanned", s.scanned, "records", s.records, "torn", s.torn,
		"bad", s.bad, "unreadable", s.unreadable, "salvaged", s.salvaged, "took", l.opt.hooks.now().Sub(r.began))
	return nil
}

func (r *recovery) writeFooter(s seal) error {
	l := r.log
	sum, err := segmentSum(l.window(skippingSuspected(r.ctx), s.segment), s.found.end)
	if err != nil {
		// Unreadable spots stay so for the verifier; the records are listed all the same.
		sum = 0
	}
	t := format.Trailer{
		Life: s.life, Segment: uint32(s.segment), End: uint32(s.found.end), SequenceLow: s.found.low,
		SequenceTop: s.found.top, SegmentSum: sum,
	}
	footer := l.footerOf(written{s.segment, t, s.found.entries})
	err = r.write(footer.bytes, footer.at)
	if isBadBlock(err) {
		return l.unwritableFooter(s.segment)
	}
	if err != nil {
		return l.fail("open", fmt.Sprintf("seg=%d footer", s.segment), ashlar.Unavailable, err)
	}
	return l.wrapIndex("open", "", l.deleteNote(noteNoFooter, s.segment, 0))
}

// write writes with a deadline, which allows for the time that a bad block takes. It may keep p.
func (r *recovery) write(p []byte, off int64) error {
	l := r.log
	if r.ctx.Err() != nil { // p may rest on reads that were cancelled
		return context.Cause(r.ctx)
	}
	timer := time.NewTimer(l.opt.IOTimeout)
	defer timer.Stop()
	done := make(chan error, 1)
	go func() { // ends when the device responds
		_, err := l.dev.WriteAt(p, off)
		done <- err
	}()
	_, err := l.await(r.ctx, done, timer, true)
	return err
}

// sweep walks the whole index once: it counts what is live, drops rows of
// segments that are gone, and tombstones that hide nothing any more.
func (r *recovery) sweep() error {
	l := r.log
	l.live.Store(0)
	l.gone.Store(0)
	l.pieces.Store(0)
	l.content.reset()
	l.lost = nil
	b := l.index.db.NewBatch()
	defer b.Close()
	lost := newLost(r.seals)
	var tomb *row // the current record of the key at hand, if it is a tombstone that hides nothing so far
	var current row
	drop := func() error {
		if tomb == nil {
			return nil
		}
		var key [keyRowBytes]byte
		err := b.Delete(tomb.key().row(key[:]), nil)
		tomb = nil
		return err
	}
	err := l.index.rows(func(x *row, old bool) (bool, error) {
		r.top = max(r.top, x.Sequence)
		if int(x.segment) >= len(l.table) {
			return false, errInconsistent
		}
		s := &l.table[x.segment]
		gone := s.generation.Load() != x.generation || s.is(segFree)
		if !old {
			if err := drop(); err != nil {
				return false, err
			}
			if gone {
				return false, errInconsistent
			}
			if current = *x; x.Type == format.Tombstone {
				tomb = x
			} else {
				r.holdings[x.segment].pieces = true
				l.account(x, 1)
				if lost.note(x) || r.damaged[place{x.segment, x.Sequence}] {
					r.reportLost(lost, x)
				}
			}
			return true, r.ctx.Err()
		}
		if gone {
			var key [oldRowBytes]byte
			return true, b.Delete(x.oldRow(key[:]), nil)
		}
		lost.noteIfDamaged(x)
		if current.Sequence == x.Sequence {
			r.holdings[current.segment].copies = true
			r.noteTwins(twins{current, *x})
		}
		if tomb != nil && tomb.key() == x.key() {
			// The piece may have moved to a disk that went back too. A damaged tombstone is no sign of that.
			if lost.has(tomb) && !lost.noteIfDamaged(tomb) && l.table[tomb.segment].is(segSealed) {
				return false, errDeviceOlder
			}
			l.account(tomb, 1)
			tomb = nil
		}
		return true, nil
	})
	if err == nil {
		err = drop()
	}
	if err == nil {
		err = b.Commit(pebble.NoSync)
	}
	switch {
	case err == nil || errors.Is(err, errInconsistent) || errors.Is(err, errDeviceOlder):
		return err
	case r.ctx.Err() != nil:
		return l.fail("open", "", ashlar.Unavailable, err)
	}
	return l.wrapIndex("open", "", err)
}
