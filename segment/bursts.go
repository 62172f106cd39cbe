package segment

// How a search for records passes adjacent bad blocks.
//
// No index lists those records, so the search reads with full effort, and the device skips nothing for it. But each
// failure takes a drive seconds. So after a bad block the steps grow until a read succeeds, and then go back to the
// last bad one. The blocks between two failures count as bad, for all readers of one Open. Like those that have
// failed, they set their segment aside if they may hide a record (unreadable.go). The log returns to them
// for a piece that exists nowhere else (hidden.go).
//
// No step passes the first block of a segment, so no segment counts as unreadable without a read of its header.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"ashlar/internal/diskstate"
	"ashlar/segment/format"
)

const (
	// While failures are quick, each of the first burstBlocks is tried, and a later step adds half of the length.
	burstBlocks = 8
	// Once they have exhausted the drive's budget, each step multiplies the length by burstFactor.
	burstFactor = 4
	// stepsBack bounds the successful reads of one pass towards the end of a burst.
	stepsBack = 256
)

var errInBurst = fmt.Errorf("%w: a read of it, or reads on both sides of it, have failed", diskstate.ErrBadBlock)

// burst is a range of the device that begins and ends with a bad block.
type burst struct {
	extent
	unfinished bool // it ends with the first block of a segment, and the next ones have not been tried
}

// bursts are those that a search has met. It is safe for concurrent use.
type bursts struct {
	log *Log
	// turn is held to follow a burst, and for any read once the budget is exhausted. So each reader knows of earlier failures.
	turn chan struct{}
	mu   struct {
		sync.Mutex
		all []burst // ascending
	}
}

func newBursts(l *Log) *bursts { return &bursts{log: l, turn: make(chan struct{}, 1)} }

// reader is Log.segmentReader for a search. Reads with less than full effort leave the steps to the device.
func (b *bursts) reader(ctx context.Context, i int) readSegment {
	return func(p []byte, off int64) error { return b.read(ctx, p, b.log.offset(i)+off) }
}

func (b *bursts) read(ctx context.Context, p []byte, off int64) error {
	l, full, inTurn := b.log, diskstate.EffortOf(ctx) == diskstate.FullEffort, b.log.resting()
	if inTurn {
		b.turn <- struct{}{} // its holder's reads have deadlines
		defer func() { <-b.turn }()
		if last := b.lastBefore(off); full && last.unfinished && off >= last.to && off-last.to < l.segBytes {
			b.follow(ctx, last.extent)
		}
	}
	if b.lastBefore(off+int64(len(p))).to > off {
		return errInBurst
	}
	err := l.readWithTries(ctx, p, off)
	if !full || !isBadBlock(err) || len(p) > l.block {
		return err
	}
	if !inTurn {
		b.turn <- struct{}{}
		defer func() { <-b.turn }()
	}
	failed := extent{off &^ int64(l.block-1), format.AlignUp(off+1, int64(l.block))}
	switch last := b.lastBefore(failed.to); {
	case last.to == failed.from && last.from < last.to:
		b.follow(ctx, extent{last.from, failed.to})
	case last.to <= failed.from: // or another reader has found it meanwhile
		b.follow(ctx, failed)
	}
	return err
}

// follow extends a burst to its end, or to the first block of the next segment.
func (b *bursts) follow(ctx context.Context, e extent) {
	l, block := b.log, int64(b.log.block)
	p := make([]byte, block)
	isBad := func(off int64) bool {
		return b.lastBefore(off+block).to > off || isBadBlock(l.readWithTries(ctx, p, off))
	}
	next := l.offset(0) + format.AlignUp(e.to-l.offset(0), l.segBytes)
	for e.to <= next {
		at := min(e.to+b.step(e.to-e.from), next)
		if !isBad(at) {
			e.to = endOfBurst(e.to, at, block, isBad)
			break
		}
		e.to = at + block
	}
	b.add(burst{e, e.to > next})
}

// step returns how much is skipped after a burst of that length.
func (b *bursts) step(bytes int64) int64 {
	block := int64(b.log.block)
	switch {
	case bytes > block && b.log.resting(): // the block after a single one may be the second copy of a header
		return (burstFactor - 1) * bytes
	case bytes >= burstBlocks*block:
		return format.AlignUp(bytes/2, block)
	}
	return 0
}

// endOfBurst searches between a bad block that ends at from and a readable one at to. It goes backward, because
// only failures are slow. One read in the middle tells whether a bad block belongs to another burst.
func endOfBurst(from, to, block int64, isBad func(off int64) bool) int64 {
	for from < to {
		step := format.AlignUp(max(1, (to-from)/stepsBack), block)
		for to-step >= from && !isBad(to-step) {
			to -= step
		}
		last := to - step
		if last < from {
			continue
		}
		if middle := (from + last) / 2 &^ (block - 1); middle < last && !isBad(middle) {
			to = middle
		} else {
			from = last + block
		}
	}
	return from
}

// lastBefore returns the last burst that begins before off, or an empty one.
func (b *bursts) lastBefore(off int64) burst {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := b.countBeforeLocked(off); n > 0 {
		return b.mu.all[n-1]
	}
	return burst{}
}

func (b *bursts) countBeforeLocked(off int64) int {
	n, _ := slices.BinarySearchFunc(b.mu.all, off, func(x burst, off int64) int { return cmp.Compare(x.from, off) })
	return n
}

// add replaces the bursts that begin within the new one.
func (b *bursts) add(joined burst) {
	b.mu.Lock()
	defer b.mu.Unlock()
	first, end := b.countBeforeLocked(joined.from), b.countBeforeLocked(joined.to)
	if first < end && b.mu.all[end-1].to > joined.to {
		joined.to, joined.unfinished = b.mu.all[end-1].to, b.mu.all[end-1].unfinished
	}
	b.mu.all = slices.Replace(b.mu.all, first, end, joined)
}
