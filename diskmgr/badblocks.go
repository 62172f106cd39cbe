package diskmgr

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A bad block is tried again after retryFirst, and then retryFactor times as long after each
	// failure: a marginal sector can become readable, but each failure stalls a drive for seconds.
	retryFirst  = time.Minute
	retryFactor = 8
	retryMax    = 30 * 24 * time.Hour
	// badBlocksMax bounds the memory. Further bad blocks are found again by each read.
	badBlocksMax = 16384
)

// badBlock is a block that could not be read while others could.
type badBlock struct {
	off   int64
	retry time.Time     // when it may be read again
	pause time.Duration // that led to retry
}

// postpone sets the time of the next try.
func (b *badBlock) postpone(now time.Time) {
	b.pause = min(max(retryFirst, b.pause*retryFactor), retryMax)
	b.retry = now.Add(b.pause)
}

// badBlocks are those of one device, ascending by offset.
type badBlocks []badBlock

func (all badBlocks) search(off int64) (int, bool) {
	return slices.BinarySearchFunc(all, off, func(b badBlock, off int64) int { return cmp.Compare(b.off, off) })
}

// within returns the part of the list that lies in a range of whole blocks.
func (all badBlocks) within(off int64, bytes int) badBlocks {
	from, _ := all.search(off)
	to, _ := all.search(off + int64(bytes))
	return all[from:to]
}

// add remembers a block, and reports whether the list has grown.
func (all *badBlocks) add(b badBlock) bool {
	i, known := all.search(b.off)
	if known || len(*all) >= badBlocksMax {
		return false
	}
	*all = slices.Insert(*all, i, b)
	return true
}

func (all *badBlocks) remove(off int64) {
	if i, known := all.search(off); known {
		*all = slices.Delete(*all, i, i+1)
	}
}
