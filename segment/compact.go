package segment

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
)

// When compaction works. Utilization is the share of a sealed segment that
// current records occupy.
const (
	compactEvery = 5 * time.Second // and whenever something is sealed or missing
	// A segment at or below this is always worth copying: that writes a third of what it frees.
	utilizationCheap = 0.25
	// One at or below this is worth copying while space is wanted (demand.go).
	utilizationWanted = 0.5
	// Above this nothing is gained by copying.
	utilizationMax = 0.98
	// More dead space than this share of the log is not tolerated while space is wanted.
	deadShareMax = 0.10
	// With fewer free segments than the reserve and this share, space is
	// short: compaction is not paced and takes the emptiest segment first.
	freeShareShort = 0.05
)

// compactor gives dead space back: it copies what is current in a mostly dead
// segment to its own writer and frees the segment. It moves one segment at a
// time. Its goroutine ends when the log closes.
type compactor struct {
	log  *Log
	kick chan struct{}
	work sync.Mutex // held by whoever compacts
	// asideCopies is the target of an interrupted move, if Open has set it aside. Undo may free it.
	asideCopies   *segment
	emptyFrom     time.Time      // until then, damage alone is no reason to move a segment
	retests       []retest       // of the quarantined segments
	late          []row          // originals whose copies may be written although their move has failed
	searches      map[int]search // that the index has yet to note
	damagedCopies int            // that readBack has found
	peak          peak
}

func (c *compactor) init(l *Log) { c.log, c.kick = l, make(chan struct{}, 1) }

func (c *compactor) wake() { poke(c.kick) }

func (c *compactor) run() {
	l := c.log
	defer l.running.Done()
	if l.opt.CompactBytesPerSecond < 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() { // ends with run
		select {
		case <-l.closing:
			cancel()
		case <-ctx.Done():
		}
	}()
	paced := ashlar.WithPacer(ctx, l.opt.Pacer)
	tick := ashlar.PollTicker(paced, compactEvery)
	defer tick.Stop()
	var skipped skipped
	for {
		for {
			l.reportSkipped(ctx, &skipped)
			asked := l.room.asked()
			worked, err := c.step(c.classed(ctx), true)
			if err != nil && ctx.Err() == nil && l.Err() == nil {
				l.opt.Log.Warn("segment: compaction", "disk", l.opt.Disk, "error", err)
			}
			if !worked || err != nil {
				l.room.end(asked, false)
				break
			}
		}
		select {
		case <-c.kick:
		case <-tick.C:
			tick.Reset(ashlar.PollPause(paced, compactEvery))
		case <-ctx.Done():
			return
		}
	}
}

// Compact works by the rules above as if space were wanted, unpaced, and
// returns when nothing is left to do. Kinds: Unavailable (fenced, closed,
// deadline), Full (not one segment is left to copy to).
func (l *Log) Compact(ctx context.Context) error {
	for {
		worked, err := l.compact.step(ctx, false)
		if err != nil || !worked {
			return err
		}
	}
}

// step frees or compacts one segment. It reports whether there may be more.
func (c *compactor) step(ctx context.Context, paced bool) (bool, error) {
	c.work.Lock()
	defer c.work.Unlock()
	return c.stepLocked(ctx, paced)
}

func (c *compactor) stepLocked(ctx context.Context, paced bool) (bool, error) {
	l := c.log
	if isClosed(l.closing) {
		return false, l.fail("compact", "", ashlar.Unavailable, errClosed)
	}
	if err := l.Err(); err != nil {
		return false, err
	}
	if ctx.Err() != nil {
		return false, l.fail("compact", "", ashlar.Unavailable, context.Cause(ctx))
	}
	if err := c.storeSearches(); err != nil {
		return false, err
	}
	if err := c.readBackLate(ctx); err != nil {
		return false, err
	}
	l.measureSpace(true)
	i, empty := c.pick(c.wantsSpace() || !paced) // whoever waits for a step wants space
	due := c.dueRetest()
	damaged, owner := c.pickDamaged()
	sparing := skippingSuspected(ctx)
	switch {
	case c.yields(paced):
		return false, nil
	case empty:
		return true, c.free(sparing, i)
	case due >= 0 && !l.resting():
		return true, c.runRetest(sparing, due)
	case l.freeSegments() == 0:
		return c.undo(ctx)
	case l.outOfSpace():
		return c.shrink(ctx)
	case owner != nil:
		return true, c.seal(ctx, owner)
	case damaged >= 0:
		return true, c.move(sparing, damaged, paced)
	case i < 0:
		return c.sealDead(ctx)
	}
	return true, c.move(sparing, i, paced)
}

// classed makes compaction background work, unless writes may soon have to wait for it.
func (c *compactor) classed(ctx context.Context) context.Context {
	if c.short() {
		return ashlar.WithIOClass(ctx, ashlar.IOClient)
	}
	return ashlar.WithIOClass(ctx, ashlar.IOScrub)
}

func (c *compactor) short() bool {
	l := c.log
	return l.outOfSpace() || l.freeSegments() <= l.reserve()+int(freeShareShort*float64(len(l.table)))+1
}

// pick chooses the next segment. Remnants give way only in a full log, where they would prevent their own repair.
func (c *compactor) pick(wanted bool) (segment int, empty bool) {
	l := c.log
	held := l.segmentsWithRemnants()
	segment, empty = c.pickExcept(held, wanted)
	if segment < 0 && len(held) > 0 && l.freeSegments() <= l.reserve() {
		return c.pickExcept(nil, wanted)
	}
	return segment, empty
}

// pickExcept chooses a segment: an empty one at once, else the one with the best
// ratio of benefit to cost, (1-u)·age/(1+u), or the emptiest when space is short.
// Unless space is wanted, it takes only a cheap one.
func (c *compactor) pickExcept(held map[int]bool, wanted bool) (segment int, empty bool) {
	l := c.log
	short, room := c.short(), l.segBytes-l.overhead()
	// A move that is split between two segments pads one more batch, so it must save more than that.
	goneMin := max((1-utilizationMax)*float64(room), float64(l.block+format.BatchBytes))
	newest := l.generation.Load()
	scarce := l.freeSegments() <= compactReserve
	var dead, sealed int64
	best, bestScore, bestUtil := -1, 0.0, 0.0
	for i := range l.table {
		s := &l.table[i]
		if !s.is(segSealed) && !s.is(segFreeing) || s.marked(markQuarantined) || held[i] {
			continue
		}
		live := s.live.Load()
		if s.records.Load() == 0 {
			return i, true
		}
		sealed += room
		dead += room - live
		util := float64(live) / float64(room)
		gain := l.gain(s)
		if !l.movable(s) || util > utilizationMax || gain <= 0 || !wanted && util > utilizationCheap {
			continue
		}
		if scarce && s.marked(markBadBlock) { // it may stay in quarantine, and deletes need the last segments
			continue
		}
		// What is missing may be its unwritten end: for the records of a segment that is
		// more than half full of them another one is no better.
		if gone := int64(s.end.Load()) - l.packed(s); gain < room/2 && float64(gone) < goneMin {
			continue
		}
		score := (1 - util) / (1 + util)
		if !short {
			score *= float64(newest - s.generation.Load() + 1)
		}
		if score > bestScore {
			best, bestScore, bestUtil = i, score, util
		}
	}
	worthwhile := bestUtil <= utilizationWanted || short && dead > room ||
		float64(dead) > deadShareMax*float64(int64(len(l.table))*room)
	if best < 0 || !worthwhile {
		return -1, false
	}
	return best, false
}

// free makes segment i free, on the device first. Every step may be repeated
// after a cut: until the last one the segment is known as "freeing", and its
// footer stays readable.
func (c *compactor) free(ctx context.Context, i int) error {
	l := c.log
	s := &l.table[i]
	s.state.Store(uint32(segFreeing))
	delete(c.searches, i)
	if err := l.unpinned(ctx, i); err != nil {
		return err
	}
	life := l.life(i)
	entries, err := l.entries(ctx, i)
	if err != nil {
		return l.fail("free", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
	}
	if err := l.noteSegment(i, segRow{segFreeing, life.Generation, life.Salt, s.end.Load(), s.top.Load()}); err != nil {
		return err
	}
	next := format.Life{Disk: l.opt.Disk, Generation: l.generation.Add(1), Salt: l.opt.hooks.random()}
	if err := l.writeFree(ctx, i, next); isBadBlock(err) {
		c.quarantine(i)
		return nil
	} else if err != nil {
		return err
	}
	if err := c.forget(i, life, entries); err != nil {
		return l.fence("index", err)
	}
	if err := l.noteFree(i, next); err != nil {
		return err
	}
	s.generation.Store(next.Generation)
	s.salt.Store(next.Salt)
	if err := l.erase(ctx, i); err != nil {
		return err
	}
	if s.marked(markBadBlock) {
		s.state.Store(uint32(segFree))
		c.quarantine(i)
	} else {
		c.release(i)
	}
	return nil
}

// release gives a free segment to the writers, and wakes those who wait for one.
func (c *compactor) release(i int) {
	l := c.log
	l.release(i)
	l.stats.segsFreed.Add(1) // after the release: see reclaim
	l.room.end(l.room.asked(), true)
}

// unpinned waits until the readers have left; no new ones can come.
func (l *Log) unpinned(ctx context.Context, i int) error {
	ctx, cancel := l.limit(ctx)
	defer cancel()
	for l.table[i].pins.Load() != 0 {
		ashlar.Sleep(ctx, time.Millisecond)
		if ctx.Err() != nil {
			return l.fail("free", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, errors.New("readers do not leave"))
		}
	}
	return nil
}

func (l *Log) noteSegment(i int, s segRow) error {
	b := l.index.db.NewBatch()
	defer b.Close()
	err := setSeg(b, i, s)
	if err == nil {
		err = b.Commit(pebble.Sync)
	}
	if err != nil {
		return l.fence("index", err)
	}
	return nil
}

// writeFree writes both headers of the segment's free life and flushes. One of them may have a bad block.
func (l *Log) writeFree(ctx context.Context, i int, life format.Life) error {
	p := aligned(2*l.block, l.block)
	l.encodeHeader(p, i, life, format.Free)
	// Without a deadline, as the writers: the kernel may abort and repeat a command for
	// minutes, and then it succeeds.
	err := l.writeAt(p, l.offset(i))
	for at := 0; at < len(p) && isBadBlock(err); at += l.block {
		l.damagedHeader(i)
		err = l.writeAt(p[at:at+l.block], l.offset(i)+int64(at))
	}
	if isBadBlock(err) {
		return err
	}
	if err == nil {
		err = l.flushing.flush(l, false)
	}
	if err != nil {
		return l.fence("free", err)
	}
	l.stats.bytesWritten.Add(uint64(len(p)))
	return nil
}

// forget removes the rows of a segment that is free on the device, and the
// tombstones elsewhere that hid nothing but its records.
func (c *compactor) forget(i int, life format.Life, entries []format.Entry) error {
	for j := range entries {
		x := &row{entries[j], uint32(i), life.Generation}
		if err := c.forgetOne(x); err != nil {
			return err
		}
	}
	return nil
}

func (c *compactor) forgetOne(x *row) error {
	l := c.log
	if x.Type != format.Piece {
		return nil
	}
	p := &l.partitions[l.partitionOf(x.key())]
	p.mu.Lock()
	defer p.mu.Unlock()
	var buf [oldRowBytes]byte
	if err := l.index.db.Delete(x.oldRow(buf[:]), pebble.NoSync); err != nil {
		return err
	}
	cur, ok, err := get(l.index.db, x.key())
	if err != nil || !ok || cur.Type != format.Tombstone {
		return err
	}
	if hides, err := hasOld(l.index.db, x.key(), x.generation); err != nil || hides {
		return err
	}
	if err := l.index.db.Delete(x.key().row(buf[:]), pebble.NoSync); err != nil {
		return err
	}
	l.account(&cur, -1)
	return nil
}

// erase tells the device that nothing behind the free header matters and
// replaces the trailer with that header, so that no later damage to the front revives the records. The
// flush of the segment's next life covers this.
func (l *Log) erase(ctx context.Context, i int) error {
	off, block := l.offset(i), int64(l.block)
	headers := aligned(2*l.block, l.block)
	l.encodeHeader(headers, i, l.life(i), format.Free)
	l.discard(i)
	if err := l.writeAt(headers[:block], off+l.segBytes-block); isBadBlock(err) {
		l.damagedFooter(i, true)
	} else if err != nil {
		return l.fence("erase", err)
	}
	return nil
}

func (l *Log) discard(i int) { l.discardRange(l.offset(i)+2*int64(l.block), l.offset(i+1)) }

func (l *Log) discardRange(from, to int64) {
	if to <= from {
		return
	}
	if err := l.dev.Discard(from, to-from); err != nil {
		l.opt.Log.Debug("segment: discard", "disk", l.opt.Disk, "offset", from, "error", err)
	}
}
