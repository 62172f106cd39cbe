package segment

// Open skips most of a bad area (bursts.go), so a segment that is set aside may hide readable pieces. The log returns
// there only while somebody wants a piece that exists nowhere else, and only within the drive's budget.
//
// What it finds is kept in memory, and never enters the index: the tombstone of a hidden piece may be long gone.
// Such a piece remains absent unless it is wanted. Then it reads like a remnant (remnants.go), from which repair
// stores it again.

import (
	"context"
	"errors"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/segment/format"
)

const (
	// wantedFor outlasts the longest pause between two attempts of a repair.
	wantedFor = 2 * time.Hour
	wantedMax = 1 << 16
	// searchPause after each rest of the drive is for the scrub and compaction, which wait for the same budget.
	searchPause = 2 * compactEvery
)

var errHidden = errors.New("the piece lies in a bad area, and is read only as a last resort")

// gap is a range of a segment that the search has yet to read.
type gap struct {
	segment int
	extent
}

// hidden is the state of the search.
type hidden struct {
	gaps []gap         // Open fills it, and then it belongs to searchGaps
	wake chan struct{} // nil if Open has left no gap
	mu   struct {
		sync.Mutex
		wanted map[Key]time.Time // until when the search continues for each
		found  map[Key]hiddenPiece
	}
}

type hiddenPiece struct {
	format.Record
	segment int
}

// addGaps notes the blocks of a segment that Open counts as bad.
func (h *hidden) addGaps(segment int, bad extents) {
	for _, e := range bad {
		h.gaps = append(h.gaps, gap{segment, e})
	}
}

func (l *Log) startSearch() {
	h := &l.hidden
	if len(h.gaps) == 0 {
		return
	}
	h.wake, h.mu.wanted, h.mu.found = make(chan struct{}, 1), map[Key]time.Time{}, map[Key]hiddenPiece{}
	l.running.Go(l.searchGaps) // ends when closing is closed
}

// want starts or prolongs the search for an absent piece.
func (h *hidden) want(key Key) {
	if h.wake == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	_, wanted := h.mu.wanted[key]
	_, found := h.mu.found[key]
	if wanted || found || len(h.mu.wanted) < wantedMax {
		h.mu.wanted[key] = time.Now().Add(wantedFor)
		poke(h.wake)
	}
}

// forget is called once a key has been appended or deleted.
func (h *hidden) forget(key Key) {
	if h.wake == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.mu.wanted, key)
	delete(h.mu.found, key)
}

// piece returns one that is wanted and has been found.
func (h *hidden) piece(key Key) (hiddenPiece, bool) {
	if h.wake == nil {
		return hiddenPiece{}, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	_, wanted := h.mu.wanted[key]
	x, found := h.mu.found[key]
	return x, wanted && found
}

// lacksPiece reports whether a wanted piece has not been found yet.
func (h *hidden) lacksPiece() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, until := range h.mu.wanted {
		if _, found := h.mu.found[key]; found {
			continue
		}
		if time.Now().Before(until) {
			return true
		}
		delete(h.mu.wanted, key)
	}
	return false
}

func (h *hidden) add(x hiddenPiece) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if key := (Key{x.Stripe, x.Piece}); x.Sequence >= h.mu.found[key].Sequence {
		h.mu.found[key] = x
	}
}

// searchGaps halves the gaps in turn, so it meets long readable ranges first. It ends when it has tried every block.
func (l *Log) searchGaps() {
	h := &l.hidden
	ctx, cancel := context.WithCancel(ashlar.WithIOClass(context.Background(), ashlar.IOScrub))
	defer cancel()
	go func() { // ends with searchGaps
		select {
		case <-l.closing:
			cancel()
		case <-ctx.Done():
		}
	}()
	for len(h.gaps) > 0 && ctx.Err() == nil {
		g := h.gaps[0]
		h.gaps = h.gaps[1:]
		rest, err := l.searchMiddle(ctx, g)
		if err != nil {
			rest = extents{g.extent}
			ashlar.Sleep(ctx, time.Minute)
		}
		h.addGaps(g.segment, rest)
	}
}

// awaitSearch returns nil when a piece is wanted and the drive has time for a failed read.
func (l *Log) awaitSearch(ctx context.Context) error {
	for ctx.Err() == nil {
		switch {
		case !l.hidden.lacksPiece():
			select {
			case <-l.hidden.wake:
			case <-ctx.Done():
			}
		case l.resting():
			for l.resting() && ctx.Err() == nil {
				ashlar.Sleep(ctx, restPoll)
			}
			ashlar.Sleep(ctx, searchPause)
		default:
			return nil
		}
	}
	return ctx.Err()
}

// searchMiddle finds the pieces in the readable range around the middle of a gap, and returns the rest of the gap.
func (l *Log) searchMiddle(ctx context.Context, g gap) (rest extents, failure error) {
	block := int64(l.block)
	read := func(p []byte, off int64) error {
		err := l.awaitSearch(ctx)
		if err == nil {
			err = l.readWithTries(ctx, p, l.offset(g.segment)+off)
		}
		if err != nil && !isBadBlock(err) {
			failure = err
		}
		return err
	}
	p := make([]byte, block)
	middle := (g.from + g.to) / 2 &^ (block - 1)
	good, before := extent{middle, middle}, middle
	for good.to < g.to && read(p, good.to) == nil {
		good.to += block
	}
	if good.to > middle {
		for good.from > g.from && read(p, good.from-block) == nil {
			good.from -= block
		}
		before = good.from - block
		l.findHidden(newWindow(read, l.block, good.to), g.segment, good.from)
	}
	for _, e := range []extent{{g.from, before}, {good.to + block, g.to}} {
		if e.from < e.to {
			rest = append(rest, e)
		}
	}
	return rest, failure
}

// findHidden notes the pieces whose headers are in a window. Open may have missed the latest life of the segment too.
func (l *Log) findHidden(w *window, segment int, from int64) {
	life := l.life(segment)
	for pos := nextMagic(w, from); pos < w.limit; pos = nextMagic(w, pos+format.RecordAlign) {
		r, err := headerAt(w, pos, life.Disk)
		current := r.Generation > life.Generation || r.Generation == life.Generation && r.Salt == life.Salt
		if err == nil && current && int64(r.Offset) == pos && r.Type == format.Piece {
			l.hidden.add(hiddenPiece{r, segment})
		}
	}
}

// readHidden continues a read of an absent piece. It serves only a last resort within one cell, so that no reader
// takes the piece for stored.
func (l *Log) readHidden(ctx context.Context, x hiddenPiece, dst []byte, off int64) error {
	key, cell := Key{x.Stripe, x.Piece}, off/format.CellBytes
	end := off + int64(len(dst))
	if diskstate.EffortOf(ctx) != diskstate.FullEffort || off < 0 || end == off || end > min((cell+1)*format.CellBytes, int64(x.DataBytes)) {
		return l.fail("read", key, ashlar.Corrupt, errHidden)
	}
	at := l.offset(x.segment) + int64(x.Offset) + int64(x.HeadBytes()) + cell*codedCell
	buf, coded, err := l.fetch(ctx, at, min(codedCell, format.CodedBytes(x.DataBytes)-cell*codedCell))
	if err != nil {
		return l.fail("read", key, kindOfRead(err), err)
	}
	defer putBuffer(buf)
	life := format.Life{Disk: l.opt.Disk, Generation: x.Generation, Salt: x.Salt}
	data, want, got := format.Cells(life, x.Stripe, x.Piece, x.Sequence, x.Offset).CheckCell(uint32(cell), coded)
	if want != got {
		return l.fail("read", key, ashlar.Corrupt, &CorruptError{Disk: l.opt.Disk, Key: key, Segment: x.segment, Offset: at, Want: want, Got: got})
	}
	copy(dst, data[off%format.CellBytes:])
	return nil
}
