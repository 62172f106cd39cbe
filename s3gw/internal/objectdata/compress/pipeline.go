package compress

import (
	"hash/crc32"
	"runtime"
	"slices"
	"sync/atomic"
)

// blocksAheadMax bounds the blocks of one stream that are in progress. With four, MD5 limits a
// single upload, and not zstd.
const blocksAheadMax = 4

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// block is one block on its way into or out of a stream.
type block struct {
	number uint64 // in the content
	bytes  int    // of its content
	buf    *buffer
	kind   byte // of what buf holds
	sum    uint32
	err    error
	done   chan struct{} // nil unless another goroutine works on it
}

// checksum returns the checksum of a block whose buffer holds its content.
func (b *block) checksum() uint32 { return crc32.Update(uint32(b.number), castagnoli, b.buf.b) }

// working counts the blocks that all streams of the process are compressing or expanding.
var working atomic.Int64

func coreIsIdle() bool {
	cores := int64(runtime.GOMAXPROCS(0))
	return cores > 1 && working.Load() < cores
}

// pipeline has the blocks in progress, in order. The other goroutines touch only their blocks,
// never the stream's source, so nobody has to wait for them.
type pipeline struct{ blocks []*block }

// wantsBlock reports whether to read another block before the oldest is taken.
func (p *pipeline) wantsBlock() bool {
	if len(p.blocks) == 0 {
		return true
	}
	if p.blocks[0].done == nil || len(p.blocks) == blocksAheadMax {
		return false
	}
	select {
	case <-p.blocks[0].done:
		return false
	default:
		return coreIsIdle()
	}
}

// add appends a block that needs no work.
func (p *pipeline) add(b *block) { p.blocks = append(p.blocks, b) }

// start appends a block, and works on it: in the background if the caller has more to read and a
// core is idle.
func (p *pipeline) start(b *block, work func(*block), more bool) {
	p.add(b)
	background := more && coreIsIdle()
	working.Add(1)
	if !background {
		work(b)
		working.Add(-1)
		return
	}
	b.done = make(chan struct{})
	go func() {
		work(b)
		working.Add(-1)
		close(b.done)
	}()
}

// take waits for the oldest block. It returns nil if there is none.
func (p *pipeline) take() *block {
	if len(p.blocks) == 0 {
		return nil
	}
	b := p.blocks[0]
	p.blocks = slices.Delete(p.blocks, 0, 1)
	if b.done != nil {
		<-b.done
	}
	return b
}
