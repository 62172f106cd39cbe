package segment

// How a rotating disk reads for rebuilds and moves.
//
// They ask for many pieces at once, in about the order of the disk. Short ones that lie close together are read
// as one run, with the gaps between them, because a seek takes as long as reading over a megabyte. Nothing is
// read ahead or kept: a caller gets only bytes that the device returned after it had asked.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"ashlar"
)

const (
	runMemberMax = heapBytesMax
	runGapMax    = ashlar.MiB
	runBytesMax  = 7 * ashlar.MiB
)

// repairReads has the reads that wait for a run. One goroutine serves them, while there are any.
type repairReads struct {
	mu      sync.Mutex
	waiting []*runMember // oldest first
	serving bool
}

// runMember is a read of a part of a record.
type runMember struct {
	ctx    context.Context
	record row
	off, n int64
	result chan fetched // without capacity, so that a buffer always has an owner
}

type fetched struct {
	buf   *buffer
	bytes []byte
	err   error
}

// fetchRecord is fetchOf for a pinned record. The read may become part of a run.
func (l *Log) fetchRecord(ctx context.Context, x *row, off, n int64) (*buffer, []byte, error) {
	if err := l.admitRecord(ctx, x, off, n); err != nil { // before it waits for its turn
		return nil, nil, err
	}
	if !l.opt.Rotating || !isRepair(ctx) || n > runMemberMax {
		return l.fetchOf(ctx, x, off, n)
	}
	ctx, cancel := l.limit(ctx)
	defer cancel()
	m := &runMember{ctx: ctx, record: *x, off: off, n: n, result: make(chan fetched)}
	if l.repairReads.add(m) {
		go l.serveRuns()
	}
	select {
	case r := <-m.result:
		return r.buf, r.bytes, r.err
	case <-ctx.Done():
		return nil, nil, fmt.Errorf("no response to a read at %#x: %w", off, context.Cause(ctx))
	}
}

// add reports whether the caller has to start serveRuns.
func (r *repairReads) add(m *runMember) (first bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	first = !r.serving
	r.waiting, r.serving = append(r.waiting, m), true
	return first
}

// take removes the oldest read of the most important class with its neighbours, and returns them by offset.
func (r *repairReads) take() (run []*runMember, class ashlar.IOClass) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = slices.DeleteFunc(r.waiting, func(m *runMember) bool { return m.ctx.Err() != nil })
	if len(r.waiting) == 0 {
		r.serving = false
		return nil, 0
	}
	oldest := slices.MinFunc(r.waiting, func(a, b *runMember) int {
		return cmp.Compare(ashlar.IOClassOf(a.ctx), ashlar.IOClassOf(b.ctx))
	})
	for _, m := range slices.SortedFunc(slices.Values(r.waiting), func(a, b *runMember) int { return cmp.Compare(a.off, b.off) }) {
		if len(run) > 0 && !m.continues(run) {
			if slices.Contains(run, oldest) {
				break
			}
			run = run[:0]
		}
		run = append(run, m)
	}
	r.waiting = slices.DeleteFunc(r.waiting, func(m *runMember) bool { return slices.Contains(run, m) })
	return run, ashlar.IOClassOf(oldest.ctx)
}

func (m *runMember) continues(run []*runMember) bool {
	first, last := run[0], run[len(run)-1]
	return m.record.segment == first.record.segment && m.off-(last.off+last.n) <= runGapMax && m.off-first.off <= runBytesMax
}

// serveRuns ends when no read waits.
func (l *Log) serveRuns() {
	for {
		run, class := l.repairReads.take()
		if run == nil {
			return
		}
		first := &run[0].record
		s := &l.table[first.segment]
		if len(run) == 1 || s.marked(markDamaged) || l.resting() { // a bad block in a gap would cost the drive seconds
			l.readEach(run)
			continue
		}
		err := l.readRun(run, class)
		if err != nil {
			l.readEach(run)
		}
		if isBadBlock(err) && !s.marked(markDamaged) && s.generation.Load() == first.generation {
			l.damagedAt(int(first.segment), int64(first.Offset), true) // in a gap: the scrub that follows finds its piece
		}
	}
}

// readEach reads the members alone, so that damage costs only its record.
func (l *Log) readEach(run []*runMember) {
	for _, m := range run {
		if m.ctx.Err() == nil {
			buf, bytes, err := l.fetchOf(m.ctx, &m.record, m.off, m.n)
			m.deliver(fetched{buf, bytes, err})
		}
	}
}

// readRun serves all members with one read, or none.
func (l *Log) readRun(run []*runMember, class ashlar.IOClass) error {
	start, end := run[0].off, int64(0)
	for _, m := range run {
		end = max(end, m.off+m.n)
	}
	ctx, cancel := l.limit(skippingSuspected(ashlar.WithIOClass(context.Background(), class)))
	defer cancel()
	buf, bytes, err := l.fetch(ctx, start, end-start)
	if err != nil {
		return err
	}
	defer putBuffer(buf)
	for _, m := range run {
		own := getBuffer(int(m.n))
		copy(own.bytes, bytes[m.off-start:][:m.n])
		m.deliver(fetched{buf: own, bytes: own.bytes[:m.n]})
	}
	return nil
}

func (m *runMember) deliver(r fetched) {
	select {
	case m.result <- r:
	case <-m.ctx.Done():
		if r.buf != nil {
			putBuffer(r.buf)
		}
	}
}
