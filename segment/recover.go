package segment

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/minio/crc64nvme"

	"ashlar"
	"ashlar/segment/format"
)

// verdict is what the fixed places of a segment say about it.
type verdict struct {
	state   segState // segFree, segOpen, segSealed; segLost if they say nothing
	life    format.Life
	trailer format.Trailer // if sealed
	freed   uint64         // the generation with which it was last freed, if its last block still says so
	// unreadable counts those that could not be read. Bad blocks are the cause for badHeaders and badTrailers of them.
	unreadable, badHeaders, badTrailers int
	headers                             int  // how many of the two are valid
	garbledTrailer                      bool // the last block begins neither with a valid structure nor with zeros
}

// failedReads counts the fixed places that could not be read for another cause than a bad block.
func (v *verdict) failedReads() int { return v.unreadable - v.badHeaders - v.badTrailers }

// segmentReader reads one segment with a deadline on each read.
func (l *Log) segmentReader(ctx context.Context, i int) readSegment {
	if l.bursts != nil {
		return l.bursts.reader(ctx, i)
	}
	return func(p []byte, off int64) error { return l.readWithTries(ctx, p, l.offset(i)+off) }
}

// readWithTries reads the device, and repeats a read that fails without a bad block.
func (l *Log) readWithTries(ctx context.Context, p []byte, off int64) error {
	var err error
	for range readTries {
		buf, q, e := l.fetch(ctx, off, int64(len(p)))
		if e == nil {
			copy(p, q)
			putBuffer(buf)
			return nil
		}
		if isBadBlock(e) {
			return e
		}
		if l.checkOutage != nil && ctx.Err() == nil {
			l.checkOutage(ctx)
		}
		if err = e; ctx.Err() != nil {
			break
		}
	}
	return err
}

// window is a view of segment i.
func (l *Log) window(ctx context.Context, i int) *window {
	w := newWindow(l.segmentReader(ctx, i), l.block, l.segBytes)
	w.trust = l.opt.hooks.trust
	return w
}

// borrowWindow is window with a pooled buffer, which release gives back.
func (l *Log) borrowWindow(ctx context.Context, i int) (w *window, release func()) {
	n := min(windowBytes, l.segBytes)
	buf := getBuffer(int(n))
	w = &window{read: l.segmentReader(ctx, i), block: int64(l.block), limit: l.segBytes, buf: buf.bytes[:n], trust: l.opt.hooks.trust}
	return w, func() { putBuffer(buf) }
}

// examine reads the two headers and the trailer: the greatest generation holds.
func (r *recovery) examine(ctx context.Context, i int, near ...boundary) (verdict, error) {
	l := r.log
	read := l.readerBetween(ctx, i, near...)
	v := verdict{state: segLost}
	block := int64(l.block)
	p := aligned(l.block, l.block)
	for _, off := range []int64{0, block, l.segBytes - block} {
		if err := read(p, off); err != nil {
			if ctx.Err() != nil {
				return v, l.fail("open", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
			}
			v.unreadable++
			if isBadBlock(err) && off < 2*block {
				v.badHeaders++
				l.damagedHeader(i)
			} else if isBadBlock(err) {
				v.badTrailers++
				l.damagedFooter(i, true)
			}
			continue
		}
		var err error
		if off < 2*block {
			err = v.header(p, l, i)
		} else {
			err = v.footer(p, l, i)
		}
		if errors.Is(err, format.ErrVersion) || errors.Is(err, format.ErrField) {
			return v, l.fail("open", fmt.Sprintf("seg=%d off=%#x", i, off), ashlar.Invalid, err)
		}
	}
	return v, nil
}

func (v *verdict) header(p []byte, l *Log, i int) error {
	h, err := format.DecodeHeader(p)
	if err != nil || h.Disk != l.opt.Disk || int(h.Segment) != i || h.SegmentBytes != uint64(l.segBytes) {
		return err
	}
	v.headers++
	if h.Generation >= v.life.Generation {
		v.life, v.state = h.Life, segOpen
		if h.State == format.Free {
			v.state = segFree
		}
	}
	return nil
}

// footer comes after the headers: a trailer of the same life means sealed.
func (v *verdict) footer(p []byte, l *Log, i int) error {
	if h, err := format.DecodeHeader(p); err == nil && h.Disk == l.opt.Disk && int(h.Segment) == i && h.State == format.Free {
		v.freed = h.Generation
		return nil
	}
	t, err := format.DecodeTrailer(p)
	v.garbledTrailer = err != nil && slices.Max(p[:format.TrailerBytes]) != 0
	if err != nil || t.Disk != l.opt.Disk || int(t.Segment) != i {
		return err
	}
	if t.Generation > v.life.Generation || t.Life == v.life && v.state == segOpen {
		v.life, v.state, v.trailer = t.Life, segSealed, t
	}
	return nil
}

// collectOpen brings a known index up to date: only segments that it has for
// open can hold what it does not know.
func (r *recovery) collectOpen() error {
	l := r.log
	var open, unread []int
	known := map[int]segRow{}
	err := l.index.segments(func(i int, s segRow) {
		if i >= len(l.table) {
			return
		}
		t := &l.table[i]
		t.state.Store(uint32(s.state))
		t.generation.Store(s.generation)
		t.salt.Store(s.salt)
		t.end.Store(s.end)
		t.top.Store(s.top)
		r.noteLife(s.generation, s.top)
		if s.state == segFree && s.end == quarantinedEnd {
			t.markDamaged(true)
		}
		if s.state == segOpen {
			open = append(open, i)
			known[i] = s
		}
		if s.state == segLost {
			unread = append(unread, i)
		}
	})
	if err == nil {
		r.searches, err = l.loadSearches()
	}
	if err != nil {
		return l.wrapIndex("open", "", err)
	}
	r.indexed = l.generation.Load()
	for _, i := range unread {
		if err := r.searchAgain(i); err != nil {
			return err
		}
	}
	for _, i := range open {
		v, err := r.examine(r.ctx, i)
		if err == nil {
			err = r.compare(i, v)
		}
		if err != nil {
			return err
		}
		r.replayed[i] = true
		r.stats.unreadable += v.unreadable
		if stays, err := r.staysAside(i, v); err != nil {
			return err
		} else if stays {
			continue
		}
		s := known[i]
		if v.life.Generation != s.generation || v.state == segLost || v.state == segFree {
			// The header was never written or is damaged: the index knows the life.
			v.state, v.life = segOpen, format.Life{Disk: l.opt.Disk, Generation: s.generation, Salt: s.salt}
		}
		if err := r.replay(i, v); err != nil {
			return err
		}
	}
	return nil
}

func (r *recovery) noteLife(generation, top uint64) {
	r.top = max(r.top, top)
	if g := r.log.generation.Load(); generation > g {
		r.log.generation.Store(generation)
	}
}

// searchDepth is how many of the segments that were next in line are searched although they look unused: the
// one that was opened last may be among them. Each writer may have taken one before it, and not written to it.
func (l *Log) searchDepth() int { return max(4, l.opt.Writers+2) }

// adopt enters a segment as its fixed places describe it.
func (r *recovery) adopt(i int, c *contents) error {
	l, life := r.log, c.verdict.life
	r.noteLife(life.Generation, 0)
	if c.verdict.state == segFree && c.verdict.failedReads() > 0 { // the unread place may show a later life
		return r.setAside(i, segLost, format.Life{}, &found{})
	}
	s := &l.table[i]
	s.generation.Store(life.Generation)
	s.salt.Store(life.Salt)
	if c.verdict.state != segFree {
		return r.take(i, c)
	}
	s.state.Store(uint32(segFree))
	return r.sink(i, life, nil, &segRow{state: segFree, generation: life.Generation, salt: life.Salt})
}

// salvage searches a segment that may have been used for records of a later life than its fixed places show.
func (r *recovery) salvage(i int, v verdict) error {
	l := r.log
	w, release := l.borrowWindow(r.ctx, i)
	defer release()
	life, ok, err := salvage(w, l.opt.Disk)
	if r.ctx.Err() != nil { // the search takes a cancelled read for an unreadable spot
		return l.fail("open", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, context.Cause(r.ctx))
	}
	for _, e := range w.bad {
		l.damagedAt(i, e.from, true)
	}
	ok = ok && life.Generation > max(v.freed, v.life.Generation)
	r.noteLife(max(v.freed, v.life.Generation), 0) // so that its next life counts
	// Either header or the first batch would show that the segment was used.
	hidden := v.badHeaders == 2 && w.bad.overlap(0, 3*w.block)
	switch {
	case err != nil || !ok && w.errs+v.failedReads() > 0:
		l.hidden.addGaps(i, w.bad)
		return r.setAside(i, segLost, format.Life{}, &found{})
	case !ok && hidden:
		l.compact.searches[i] = search{v.badHeaders, v.badTrailers, w.bad}
		l.hidden.addGaps(i, w.bad)
		return r.setAside(i, segLost, format.Life{}, &found{})
	case !ok && v.state == segOpen:
		return r.replay(i, v)
	case !ok && v.life.Generation > 0:
		return r.adopt(i, &contents{verdict: v})
	case !ok && l.table[i].is(segLost): // an earlier run could not read it
		return r.adopt(i, &contents{verdict: verdict{state: segFree}})
	case !ok:
		return nil
	}
	return r.adoptLife(i, v, life)
}

// adoptLife enters a life of segment i that only a search has found.
func (r *recovery) adoptLife(i int, v verdict, life format.Life) error {
	r.stats.salvaged++
	v.state, v.life = segOpen, life
	c, err := r.load(r.ctx, i, v, nil)
	if err != nil {
		return err
	}
	return r.adopt(i, &c)
}

// contents is what a segment was found to hold.
type contents struct {
	verdict verdict
	// entries are those of a sealed segment; of another they are in found.
	entries []format.Entry
	scanned bool
	found   found
	stale   bool // its headers may be: see stale.go
}

// load reads what a sealed or open segment holds. It changes nothing, so several
// segments may be loaded at once; scanners, if not nil, has room for those that may
// read a whole one.
func (r *recovery) load(ctx context.Context, i int, v verdict, scanners chan struct{}, near ...boundary) (contents, error) {
	l := r.log
	c := contents{verdict: v}
	sealed := v.state == segSealed
	if sealed && l.opt.Rebuild != RebuildFromRecords {
		entries, err := l.footer(ctx, i, &v.trailer, near...)
		if err == nil {
			c.entries = entries
			c.found.partial = l.omittedPieces(ctx, i, &v.trailer, entries)
			return c, nil
		}
		if ctx.Err() != nil {
			return c, l.fail("open", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
		}
		l.opt.Log.Warn("segment: damaged footer, scanning", "disk", l.opt.Disk, "segment", i, "error", err)
		if isBadBlock(err) { // wrong bytes may be a torn write
			l.damagedFooter(i, true)
		} else if !errors.Is(err, format.ErrSum) && !errors.Is(err, format.ErrField) {
			c.verdict.unreadable++ // it may be intact, and list more than a scan finds
		}
		sealed = false // it gets a new one
	}
	if scanners != nil {
		scanners <- struct{}{}
		defer func() { <-scanners }()
	}
	w, release := l.borrowWindow(ctx, i)
	defer release()
	if r.isWritersSegment(i, v.life) {
		w.read = l.sparingIndexed(ctx, i)
	}
	if !l.opt.hooks.direct {
		defer w.readAhead()()
	}
	w.copied = l.opt.CopiedInUse
	f := scan(w, v.life)
	if err := context.Cause(ctx); err != nil { // the scan takes a cancelled read for an unreadable spot
		return c, l.fail("open", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
	}
	c.scanned, c.found = true, f
	if sealed && w.copied { // a later rebuild must not find what the copy lacks
		listed, err := l.footer(ctx, i, &v.trailer, near...)
		sealed = err == nil && slices.Equal(listed, f.entries)
	}
	if sealed && f.unreadable+w.badBlocks == 0 {
		c.entries = f.entries
	} else {
		c.verdict.state = segOpen
	}
	return c, nil
}

// replay loads a sealed or open segment and enters its records into the index.
func (r *recovery) replay(i int, v verdict) error {
	c, err := r.load(r.ctx, i, v, nil)
	if err != nil {
		return err
	}
	return r.take(i, &c)
}

// take enters the records of a segment into the index.
func (r *recovery) take(i int, c *contents) error {
	l, v, f := r.log, &c.verdict, &c.found
	if err := r.checkReappeared(i, c); err != nil {
		return err
	}
	s := &l.table[i]
	s.generation.Store(v.life.Generation)
	s.salt.Store(v.life.Salt)
	for _, e := range f.partial {
		r.partial = append(r.partial, row{e, uint32(i), v.life.Generation})
	}
	if c.scanned {
		r.stats.scanned++
		r.stats.bad += f.bad
		for _, sequence := range f.damaged {
			r.damaged[place{uint32(i), sequence}] = true
		}
		r.stats.torn += f.torn
		r.stats.unreadable += f.unreadable + len(f.badBlocks) + len(f.badData)
		l.reportScan(i, f)
	}
	if v.state == segSealed {
		s.state.Store(uint32(segSealed))
		s.end.Store(v.trailer.End)
		s.top.Store(v.trailer.SequenceTop)
		r.noteLife(v.life.Generation, max(v.trailer.SequenceTop, f.top))
		return r.sink(i, v.life, c.entries, &segRow{segSealed, v.life.Generation, v.life.Salt, v.trailer.End, v.trailer.SequenceTop})
	}
	r.noteLife(v.life.Generation, f.top)
	s.top.Store(f.top)
	if indexedEnd, complete, err := r.knowsAllRecords(i, c); err != nil {
		return err
	} else if !complete {
		r.seals = append(r.seals, seal{i, v.life, *f, int64(l.block)}) // so that the sweep reports what is missing
		// Earlier blocks hide nothing, and may only be suspected: see sparingIndexed.
		bad := f.badBlocks.from(indexedEnd)
		if f.unreadable+v.failedReads() == 0 {
			l.compact.searches[i] = search{v.badHeaders, v.badTrailers, bad}
		}
		l.hidden.addGaps(i, bad)
		return r.setAside(i, segOpen, v.life, f)
	}
	claimed := len(f.entries)+len(f.doubtful)+len(f.partial) > 0
	if !claimed {
		var err error
		if claimed, err = r.claimed(i, v.life.Generation); err != nil {
			return err
		}
	}
	if !claimed {
		s.state.Store(uint32(segFree))
		return r.sink(i, v.life, nil, &segRow{state: segFree, generation: v.life.Generation, salt: v.life.Salt})
	}
	s.state.Store(uint32(segSealed))
	r.seals = append(r.seals, seal{i, v.life, *f, int64(l.block)})
	return r.sink(i, v.life, f.entries, nil)
}

// claimed reports whether a known index has records in that life of a segment:
// they were acknowledged, so if a scan misses them the segment is damaged, not empty.
func (r *recovery) claimed(i int, generation uint64) (bool, error) {
	if !r.known {
		return false, nil
	}
	claimed := false
	err := r.log.index.rows(func(x *row, old bool) (bool, error) {
		claimed = int(x.segment) == i && x.generation == generation
		return !claimed, nil
	})
	return claimed, r.log.wrapIndex("open", "", err)
}

// enterMax bounds the records of one index batch during recovery.
const enterMax = 2000

// enter adds records to the index; entering one again changes nothing. The
// rows stand in the order of package format, "If the index is lost".
func (r *recovery) enter(i int, life format.Life, entries []format.Entry, seg *segRow) error {
	l := r.log
	r.stats.records += len(entries)
	for first := true; first || len(entries) > 0; first = false {
		n := min(len(entries), enterMax)
		b := l.index.db.NewIndexedBatch()
		var err error
		for j := range entries[:n] {
			x := &row{entries[j], uint32(i), life.Generation}
			if r.seen != nil && r.seen.isNew(x.key()) {
				err = set(b, x)
			} else {
				err = supersede(b, x)
			}
			if err != nil {
				break
			}
		}
		if entries = entries[n:]; err == nil && len(entries) == 0 && seg != nil {
			err = setSeg(b, i, *seg)
		}
		if err == nil {
			err = b.Commit(pebble.NoSync)
		}
		b.Close()
		if err != nil {
			return l.wrapIndex("open", "", err)
		}
	}
	return nil
}

// supersede enters one record beside what b knows of its key.
func supersede(b *pebble.Batch, x *row) error {
	cur, ok, err := get(b, x.key())
	switch {
	case err != nil:
		return err
	case !ok:
		return set(b, x)
	case cur.same(x):
		return nil
	case x.newer(&cur):
		if err := setOld(b, &cur); err != nil {
			return err
		}
		return set(b, x)
	}
	return setOld(b, x)
}

// footer reads and checks the entries of a sealed segment.
func (l *Log) footer(ctx context.Context, i int, t *format.Trailer, near ...boundary) ([]format.Entry, error) {
	n := t.ListBytes()
	if int64(t.EntriesOffset)+n+int64(l.block) != l.segBytes || int64(t.End) > int64(t.EntriesOffset) {
		return nil, format.ErrField
	}
	if n == 0 {
		return nil, nil
	}
	p := make([]byte, n)
	if err := l.readerBetween(ctx, i, near...)(p, int64(t.EntriesOffset)); err != nil {
		return nil, err
	}
	return t.DecodeEntries(p)
}

// segmentSum is the checksum of the segment's bytes up to end.
func segmentSum(w *window, end int64) (uint64, error) {
	var sum uint64
	for pos := int64(0); pos < end; {
		p, err := w.span(pos, min(windowBytes/2, end-pos))
		if err != nil {
			return 0, err
		}
		sum = crc64nvme.Update(sum, p)
		pos += int64(len(p))
	}
	return sum, nil
}
