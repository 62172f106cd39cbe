package inspect

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

const (
	// runBytes is how much is read at once of a segment that has a footer; a longer record
	// is read alone.
	runBytes = 8 << 20
	// wholeMax bounds the segments without a footer that are in memory at once: each is read in one piece.
	wholeMax = 2
)

// place names a record on a device for as long as its segment is not used again.
type place struct {
	disk, segment int
	generation    uint64
	offset        uint32
}

// checksums reads every record of a disk and notes those that do not match their sums.
func (v *verifier) checksums(ctx context.Context, number int) error {
	d := v.disks[number]
	for n := range d.log.Segments {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		s, bad, bytes, err := v.segment(d, n)
		if err != nil {
			v.unread(d, n, err)
		}
		if len(bad) > 0 && d.changed(&s) {
			bad = nil // freed while it was read: the records are elsewhere
		}
		v.mu.Lock()
		for _, r := range bad {
			v.damaged[place{number, n, r.Generation, r.Offset}] = true
		}
		v.records += len(s.Records)
		v.result.Bytes += bytes
		v.read++
		if v.opt.Progress != nil {
			v.opt.Progress(v.read, v.segments)
		}
		v.mu.Unlock()
		if s.State == "open" || s.State == "sealed" {
			d.forget(n)
		}
	}
	if problem := d.log.medium.problem(); problem != "" {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.result.Problems = note(v.result.Problems, d.name+": "+problem)
	}
	return nil
}

// segment checks the records of one segment. Bytes are those of sound data.
func (v *verifier) segment(d *disk, n int) (s Segment, bad []Record, bytes uint64, err error) {
	s, list, err := d.places(n)
	if err != nil {
		return s, nil, 0, err
	}
	if list == nil {
		if !s.mayHaveRecords() {
			return s, nil, 0, nil
		}
		if s, err = v.whole(d, n); err != nil {
			return s, nil, 0, err
		}
		for _, r := range s.Records {
			if r.Sound {
				bytes += uint64(r.DataBytes)
			} else {
				bad = append(bad, r)
			}
		}
		return s, bad, bytes, nil
	}
	var run []Record
	var from, end int64 // of the run, in the segment
	var buf []byte
	check := func() {
		for _, r := range d.check(&s, run, from, end, &buf) {
			bad = append(bad, r)
			bytes -= uint64(r.DataBytes)
		}
		run = run[:0]
	}
	for ; len(list) > 0; list = list[64:] {
		r := entry(&s, list)
		s.Records = append(s.Records, r)
		if r.Tombstone {
			continue
		}
		at := int64(r.Offset)
		to := at + length(int64(u16(list[48:])), int64(r.DataBytes))
		if len(run) > 0 && to-from > runBytes {
			check()
		}
		if len(run) == 0 {
			from = at
		}
		run, end = append(run, r), to
		bytes += uint64(r.DataBytes)
	}
	if len(run) > 0 {
		check()
	}
	return s, bad, bytes, nil
}

// check reads records that lie in a row and returns those that are damaged.
func (d *disk) check(s *Segment, run []Record, from, end int64, buf *[]byte) (bad []Record) {
	if int64(cap(*buf)) < end-from {
		*buf = make([]byte, max(end-from, runBytes))
	}
	p := (*buf)[:end-from]
	if _, err := d.log.dev.ReadAt(p, d.log.where(s.Number)+from); err != nil {
		return run
	}
	for _, want := range run {
		r, ok := d.log.record(s, p[int64(want.Offset)-from:], int64(want.Offset))
		if !ok || !r.Sound || r.Stripe != want.Stripe || r.Piece != want.Piece || r.Sequence != want.Sequence {
			bad = append(bad, want)
		}
	}
	return bad
}

// whole reads a segment without a footer. One that is being written is read again if it
// looks damaged: what was half written the first time is there the second time.
func (v *verifier) whole(d *disk, n int) (s Segment, err error) {
	v.wholes <- struct{}{}
	defer func() { <-v.wholes }()
	for range 2 {
		if s, err = d.log.Segment(n); err != nil {
			return s, errors.Unwrap(err)
		}
		if !slices.ContainsFunc(s.Records, func(r Record) bool { return !r.Sound }) {
			break
		}
	}
	return s, nil
}

// unread notes a segment that the device cannot read.
func (v *verifier) unread(d *disk, n int, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	at := fmt.Sprintf("%s: segment %d: %v", d.name, n, err)
	if !v.unreadSeen[at] {
		v.unreadSeen[at] = true
		v.result.UnreadSegments++
		v.result.Problems = note(v.result.Problems, at)
	}
}
