package segment

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"ashlar"
)

// The last free segments are a reserve, so that a full log can delete:
//
//	free segments     who may take one
//	above Writers+2   everybody
//	above 2           a key's own writer, for tombstones; the journal may use the first half (see loan.go)
//	2                 the shared writer, for tombstones and copies
//	1                 the shared writer, for copies only
//
// The shared writer is the compactor's. It also writes the tombstones of writers that get no
// segment. If it has no space either, the delete makes the compactor copy the segment that
// gains most. That move needs one free segment and gives one back. If it is interrupted, undo
// restores the free segment. So no restart uses up the reserve.

// Who opens a segment decides how deep into the reserve it may reach.
type class uint8

const (
	forPieces class = iota
	forDeletes
	forSharedDeletes
	forCompaction
)

// compactReserve segments are taken only by the shared writer, and only for copies, tombstones and bypass markers.
const compactReserve = 2

// reserve is the number of free segments that pieces may not take: one for
// the tombstones of each writer, and those of compaction.
func (l *Log) reserve() int { return l.opt.Writers + compactReserve }

func (l *Log) floor(c class) int {
	return [...]int{forPieces: l.reserve(), forDeletes: compactReserve, forSharedDeletes: 1, forCompaction: 0}[c]
}

func (l *Log) shared() *writer { return l.writers[len(l.writers)-1] }

// urgent reports whether rec is a piece of the metadata journal that a full log still takes, because
// deleting an object needs it: changes, and the first stripe of a checkpoint or a map.
func urgent(rec *Record) bool {
	return rec != nil && rec.Stripe.IsJournal() && rec.Owner.Offset == 0
}

// marksBypass reports whether rec is a bypass marker of the metadata journal. Objects are deleted without the
// journal only after that is stored, so it may use the space of tombstones. A shard keeps few, of one block each.
func marksBypass(rec *Record) bool {
	return urgent(rec) && strings.HasSuffix(rec.Owner.Key, "/bypass")
}

// likeTombstone reports whether r may use the space that is reserved for deletes.
func (r *request) likeTombstone() bool { return r.rec == nil || r.bypass }

// mayShare reports whether the request goes to the shared writer when its own has no space.
func (l *Log) mayShare(isDelete, urgent bool, bytes int64) bool {
	return isDelete || urgent && bytes <= l.segBytes/4
}

// classFor says how deep w may reach into the reserve for r.
func (w *writer) classFor(r *request) class {
	l := w.log
	switch {
	case r.from != nil:
		return forCompaction
	case r.likeTombstone() && w == l.shared():
		return forSharedDeletes
	case r.likeTombstone() || w == l.shared():
		return forDeletes
	case l.mayShare(false, r.urgent, r.bytes) && w.class != forDeletes && l.freeSegments() <= l.reserve():
		return forDeletes
	}
	return forPieces
}

// leaveReserve opens a segment that was taken for tombstones to pieces, once the reserve is whole without it.
func (w *writer) leaveReserve() {
	if w.class == forDeletes && w != w.log.shared() && w.log.freeSegments() >= w.log.reserve() {
		w.class = forPieces
	}
}

// inReserve reports whether the rest of the open segment is reserved for others than r.
func (w *writer) inReserve(r *request) bool {
	l := w.log
	firstHalf := w.pos+r.bytes <= l.segBytes/2
	if w != l.shared() {
		return w.class == forDeletes && !r.likeTombstone() && !(r.urgent && firstHalf)
	}
	if r.from != nil {
		return false
	}
	free := l.freeSegments()
	return free == 0 || free < compactReserve && !r.likeTombstone() && !firstHalf
}

// reject fails a request for which no segment could be opened, unless the shared writer may have space.
func (w *writer) reject(r *request, err error) {
	l := w.log
	if !l.mayShare(r.rec == nil, r.urgent, r.bytes) || w == l.shared() || !ashlar.Is(err, ashlar.Full) {
		r.answer(err)
		return
	}
	w.flying[r.key] = w.number
	w.handing = append(w.handing, r)
}

// handOver has the shared writer write what reject has set aside. This writer writes nothing
// meanwhile, so the records of a key still reach the index in the order of their numbers.
func (w *writer) handOver() {
	if len(w.handing) == 0 {
		return
	}
	w.await(flightsMax)
	to := w.log.shared()
	var handed sync.WaitGroup
	for _, r := range w.handing {
		delete(w.flying, r.key)
		handed.Add(1)
		r.handed = &handed
		bytes := r.bytes
		to.queue <- r // it runs until the other writers have ended
		to.notice(bytes)
	}
	handed.Wait()
	clear(w.handing)
	w.handing = w.handing[:0]
}

// whenReclaimed calls store until it finds space, and compacts for it, for half of IOTimeout.
func (l *Log) whenReclaimed(ctx context.Context, bytes int64, isDelete bool, store func() error) error {
	timer := time.NewTimer(l.opt.IOTimeout / 2)
	defer timer.Stop()
	for {
		freed := l.stats.segsFreed.Load()
		full := store()
		if !ashlar.Is(full, ashlar.Full) {
			return full
		}
		again := make(chan bool, 1)
		go func() { again <- l.compact.reclaim(freed, bytes, isDelete) }() // ends with one move; Close waits for that
		select {
		case ok := <-again:
			if !ok {
				return cmp.Or(l.Err(), full)
			}
		case <-ctx.Done():
			return full
		case <-timer.C:
			return full
		}
	}
}

// reclaim makes space for a record in the shared writer's segment, unless a segment was freed
// since the counter stood at freed. It reports whether another attempt is worthwhile.
func (c *compactor) reclaim(freed uint64, bytes int64, isDelete bool) bool {
	c.work.Lock()
	defer c.work.Unlock()
	l := c.log
	if l.stats.segsFreed.Load() != freed || isClosed(l.closing) {
		return true
	}
	if l.reserveLost.Load() && l.freeSegments() == 0 && len(c.retests) > 0 { // undo would read every footer again
		if _, empty := c.pick(true); !empty {
			return false
		}
	}
	ctx := ashlar.WithIOClass(context.Background(), ashlar.IOClient)
	damagedCopies := c.damagedCopies
	worked, err := c.stepLocked(ctx, false)
	if !worked && err == nil {
		worked, err = c.force(ctx, bytes, isDelete)
	}
	if err != nil && l.Err() == nil && !isClosed(l.closing) {
		l.opt.Log.Warn("segment: compaction", "disk", l.opt.Disk, "error", err)
	}
	unwritable := !worked && len(c.retests) > 0
	corrupting := err != nil && c.damagedCopies > damagedCopies
	if isDelete && (unwritable || corrupting) && l.freeSegments() < compactReserve {
		l.reserveLost.Store(true)
		return false
	}
	return worked && l.Err() == nil
}

// force moves the segment that gains most, although compaction by itself finds that too little.
func (c *compactor) force(ctx context.Context, bytes int64, isDelete bool) (bool, error) {
	l := c.log
	least, free := bytes+2*int64(l.block), 1
	if !isDelete {
		least, free = max(least, int64((1-utilizationMax)*float64(l.segBytes))), compactReserve
	}
	best, enough := -1, least
	var owner *writer
	l.eachWritten(func(i int, w *writer) {
		s := &l.table[i]
		gain := l.gain(s)
		if s.marked(markBadBlock) { // the last choice, because it may stay in quarantine
			gain = min(gain, enough)
		}
		if gain >= least && l.movable(s) {
			best, owner, least = i, w, gain+1
		}
	})
	if best < 0 || l.freeSegments() < free {
		if isDelete { // the next delete tries the segments again whose move has failed
			for i := range l.table {
				l.table[i].stuck.Store(-1)
				l.table[i].broken.Store(nil)
			}
		}
		return false, nil
	}
	return true, c.sealAndMove(ctx, best, owner)
}

// eachWritten visits the sealed segments, and the open ones with their writers.
func (l *Log) eachWritten(visit func(i int, owner *writer)) {
	for i := range l.table {
		if l.table[i].is(segSealed) {
			visit(i, nil)
		}
	}
	for _, w := range l.writers {
		if i := int(w.filling.Load()) - 1; i >= 0 {
			visit(i, w)
		}
	}
}

func (c *compactor) sealAndMove(ctx context.Context, i int, owner *writer) error {
	if owner != nil {
		if err := c.seal(ctx, owner); err != nil || !c.log.table[i].is(segSealed) {
			return err
		}
	}
	return c.move(ctx, i, false)
}

// sealDead seals an open segment that is mostly dead, when space is short: its writer may
// never get another one. In a file it does so at any time, to give the space back.
// It reports whether there was one.
func (c *compactor) sealDead(ctx context.Context) (bool, error) {
	l := c.log
	short := l.freeSegments() <= l.reserve()
	for _, w := range l.writers {
		i := int(w.filling.Load()) - 1
		if i < 0 {
			continue
		}
		s := &l.table[i]
		// In this order: a batch counts as live only when it is no longer in flight.
		end, settled := int64(s.end.Load()), w.aloft.Load() == 0
		dead := end - l.packed(s)
		wasteful := l.opt.Space != nil && dead > max(end/2, deadInFileMax)
		if settled && (wasteful || short && dead > l.segBytes/4) {
			return true, c.seal(ctx, w)
		}
	}
	return false, nil
}

// seal has w seal its open segment.
func (c *compactor) seal(ctx context.Context, w *writer) error {
	r := newRequest(nil, Key{}, nil, 0)
	r.seal = true
	return c.log.submit(ctx, "compact", r, w)
}
