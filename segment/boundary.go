package segment

import (
	"bytes"
	"context"

	"ashlar"
	"ashlar/segment/format"
)

// footerBytes holds the footer of a segment with about a thousand records.
const footerBytes = 64 * ashlar.KiB

// blankBoundary is shared by all that were never written.
var blankBoundary [footerBytes + 3*format.BlockBytesMax]byte

// boundary is the end of one segment and the first three blocks of the next. They are adjacent,
// so a rebuild needs one device request for each segment.
type boundary struct {
	off  int64         // on the device
	data func() []byte // nil if the read failed or was skipped
}

// boundaryBefore reads nothing until the bytes are needed. The anchors' areas lie before the
// first segment and after the last.
func (l *Log) boundaryBefore(ctx context.Context, i int) boundary {
	block := int64(l.block)
	before := format.AlignUp(min(footerBytes, l.segBytes/32), block)
	off := l.offset(i) - before
	var data []byte
	first := make(chan bool, 1) // unlike sync.Once, it lets virtual time pass during the read
	first <- true
	return boundary{off, func() []byte {
		if <-first {
			defer close(first)
			if buf, p, err := l.fetch(skippingSuspected(ctx), off, before+3*block); err == nil {
				if data = blankBoundary[:len(p)]; !bytes.Equal(p, data) {
					data = bytes.Clone(p)
				}
				putBuffer(buf)
			}
		}
		return data
	}}
}

// readerBetween reads segment i from its boundaries, and from the device what they lack: a bad
// sector must fail only the read that needs it.
func (l *Log) readerBetween(ctx context.Context, i int, boundaries ...boundary) readSegment {
	return func(p []byte, off int64) error {
		for _, b := range boundaries {
			if at := l.offset(i) + off - b.off; at >= 0 && at+int64(len(p)) <= int64(len(b.data())) {
				copy(p, b.data()[at:])
				return nil
			}
		}
		return l.segmentReader(ctx, i)(p, off)
	}
}
