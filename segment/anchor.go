package segment

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
)

// probeSegments is how many segments from the front are looked at for headers
// when no anchor is left. Segments are first used in ascending order.
const probeSegments = 16

// findAnchor learns the geometry: from the anchor, else from segment headers,
// else the device is new.
func (r *recovery) findAnchor() error {
	l := r.log
	bytes := l.dev.Bytes()
	if _, ok := format.Segments(bytes, format.SegmentBytesMin, l.block); !ok {
		return l.fail("open", "", ashlar.Invalid, fmt.Errorf("device of %d bytes in blocks of %d", bytes, l.block))
	}
	l.readable.Store(format.AnchorOffsets(0, bytes, l.block)[1]) // far from the first read
	damaged := 0
	for slot := range 2 {
		for _, off := range format.AnchorOffsets(slot, bytes, l.block) {
			a, err := r.readAnchor(off)
			if errors.Is(err, format.ErrSum) { // the bytes may have changed on their way
				a, err = r.readAnchor(off)
			}
			if errors.Is(err, format.ErrSum) {
				l.report(Damage{Offset: off})
			}
			if errors.Is(err, format.ErrVersion) || errors.Is(err, format.ErrField) {
				return l.fail("open", fmt.Sprintf("anchor at %#x", off), ashlar.Invalid, err)
			}
			if r.ctx.Err() != nil {
				return l.fail("open", fmt.Sprintf("anchor at %#x", off), ashlar.Unavailable, context.Cause(r.ctx))
			}
			if err != nil {
				damaged++
				continue
			}
			if a.Disk != l.opt.Disk {
				return l.fail("open", "", ashlar.Invalid, fmt.Errorf("the device holds the log of disk %s", a.Disk))
			}
			r.runs = append(r.runs, a.Run)
			if a.Count > r.anchor.Count {
				r.anchor = a
			}
		}
	}
	if r.anchor.Count == 0 {
		return r.withoutAnchor()
	}
	if n, _ := format.Segments(bytes, int64(r.anchor.SegmentBytes), l.block); (l.opt.Space != nil || l.opt.Grow) && n > int(r.anchor.Segments) {
		r.anchor.Segments, r.grown = uint32(n), true
	} else if damaged > 2 || damaged > 0 && r.anchor.Count > 1 {
		l.opt.Log.Warn("segment: copies of the anchor cannot be read", "disk", l.opt.Disk, "damaged", damaged)
	}
	return r.checkGeometry()
}

func (r *recovery) readAnchor(off int64) (format.Anchor, error) {
	l := r.log
	buf, p, err := l.fetch(r.ctx, off, int64(l.block))
	if isBadBlock(err) {
		l.report(Damage{Offset: off, Unreadable: true})
		return format.Anchor{}, err
	}
	if err != nil {
		r.anchorUnread = true
		return format.Anchor{}, err
	}
	defer putBuffer(buf)
	l.readable.Store(off)
	return format.DecodeAnchor(p[:min(len(p), format.BlockBytesMin)])
}

func (r *recovery) checkGeometry() error {
	l, a := r.log, &r.anchor
	n, ok := format.Segments(l.dev.Bytes(), int64(a.SegmentBytes), l.block)
	if !ok || int(a.BlockBytes) != l.block || n < int(a.Segments) {
		return l.fail("open", "", ashlar.Invalid, fmt.Errorf(
			"the log has %d segments of %d bytes in blocks of %d, the device %d bytes in blocks of %d",
			a.Segments, a.SegmentBytes, a.BlockBytes, l.dev.Bytes(), l.block))
	}
	if int(a.Segments) < l.segmentsMin() {
		return l.fail("open", "", ashlar.Invalid, fmt.Errorf("%d segments are too few for %d writers, want %d",
			a.Segments, l.opt.Writers, l.segmentsMin()))
	}
	l.segBytes = int64(a.SegmentBytes)
	return nil
}

// segmentsMin lets every writer and the compactor have one besides the reserve.
func (l *Log) segmentsMin() int { return l.reserve() + l.opt.Writers + 1 }

// withoutAnchor decides between a new device and one whose four anchors are lost.
func (r *recovery) withoutAnchor() error {
	l := r.log
	a := &r.anchor
	a.Disk, a.BlockBytes = l.opt.Disk, uint32(l.block)
	size := cmp.Or(l.opt.SegmentBytes, DefaultSegmentBytes(l.dev.Bytes()))
	sizes := []int64{size} // first, because the probes for smaller ones lie close together, and may all be in a bad area
	for other := int64(format.SegmentBytesMin); other <= format.SegmentBytesMax; other *= 2 {
		if other != size {
			sizes = append(sizes, other)
		}
	}
	for _, size := range sizes {
		n, ok := format.Segments(l.dev.Bytes(), size, l.block)
		for i := 0; ok && i < min(n, probeSegments); i++ {
			h, err := r.probeHeader(format.SegmentOffset(i, size))
			if err != nil {
				return err
			}
			if h.Disk == l.opt.Disk && h.SegmentBytes == uint64(size) && int(h.Segment) == i {
				l.opt.Log.Warn("segment: all anchors are lost, geometry taken from a segment header", "disk", l.opt.Disk)
				a.SegmentBytes, a.Segments = uint64(size), uint32(n)
				return r.checkGeometry()
			}
		}
	}
	n, ok := format.Segments(l.dev.Bytes(), size, l.block)
	if !ok {
		return l.fail("open", "", ashlar.Invalid, fmt.Errorf("segments of %d bytes on a device of %d", size, l.dev.Bytes()))
	}
	a.SegmentBytes, a.Segments = uint64(size), uint32(n)
	return r.checkGeometry()
}

// probeHeader reads either copy of a header; noise is an empty header.
func (r *recovery) probeHeader(off int64) (format.Header, error) {
	l := r.log
	for c := range int64(2) {
		buf, p, err := l.fetch(r.ctx, off+c*int64(l.block), int64(l.block))
		if isBadBlock(err) {
			continue
		}
		if err != nil {
			return format.Header{}, l.fail("open", fmt.Sprintf("off=%#x", off), ashlar.Unavailable, err)
		}
		l.readable.Store(off)
		h, err := format.DecodeHeader(p)
		putBuffer(buf)
		if err == nil {
			return h, nil
		}
	}
	return format.Header{}, nil
}

// writeAnchor begins the new run: the index learns of it first, so that a cut
// between the two does not make the index look stale.
func (r *recovery) writeAnchor() error {
	l := r.log
	if r.known {
		id := identity{l.opt.Disk, r.anchor.Run, r.run_}
		if err := l.index.db.Set([]byte{'m'}, id.encode(), pebble.Sync); err != nil {
			return l.wrapIndex("open", "", err)
		}
	}
	a := r.anchor
	a.Run = r.run_
	a.SequenceMin, a.GenerationMin = r.top+1, l.generation.Load()+1
	a.Opened = uint64(l.opt.hooks.now().UnixNano())
	if err := r.storeAnchor(a); err != nil {
		return l.fail("open", "anchor", ashlar.Unavailable, err)
	}
	return nil
}

// storeAnchor writes the anchor to the next slot or, if both copies of that have bad blocks, to the other.
// If all four have, the next Open does not know this run and rebuilds the index.
func (r *recovery) storeAnchor(a format.Anchor) error {
	l := r.log
	if r.grown { // the new end lacks the other slot too
		if _, err := r.writeAnchorAt(&r.anchor, l.anchorOffsets(&r.anchor)[1]); err != nil {
			return err
		}
	}
	for stored := false; !stored && a.Count < r.anchor.Count+2; {
		a.Count++
		for _, off := range l.anchorOffsets(&a) {
			ok, err := r.writeAnchorAt(&a, off)
			if err != nil {
				return err
			}
			stored = stored || ok
		}
	}
	l.anchor.Anchor, l.run = a, a.Run
	l.anchor.encrypted.Store(a.Encrypted)
	return l.timed(r.ctx, l.dev.Flush)
}

func (l *Log) anchorOffsets(a *format.Anchor) [2]int64 {
	return format.AnchorOffsets(int(a.Count%2), l.dev.Bytes(), l.block)
}

// writeAnchorAt writes one copy. A bad block is no error.
func (r *recovery) writeAnchorAt(a *format.Anchor, off int64) (stored bool, err error) {
	l := r.log
	p := aligned(l.block, l.block)
	a.Encode(p)
	err = r.write(p, off)
	if isBadBlock(err) {
		l.report(Damage{Offset: off, Unreadable: true})
		return false, nil
	}
	return err == nil, err
}
