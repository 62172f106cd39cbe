package inspect

import "io"

// footerBytes holds the footer of a segment with about a thousand records.
const footerBytes = 64 << 10

// footerReader serves a scan of all segments with one device request each: with a segment's last
// block it reads the list before it and the next segment's header. It is not safe for concurrent use.
type footerReader struct {
	dev  io.ReaderAt
	log  *Log
	at   int64
	data []byte
}

func (r *footerReader) ReadAt(p []byte, at int64) (int, error) {
	l, end := r.log, at+int64(len(p))
	if int64(len(p)) == l.BlockBytes && (end-l.where(0))%l.SegmentBytes == 0 {
		before := min(footerBytes, l.SegmentBytes)
		if r.data == nil {
			r.data = make([]byte, before+frontBlocks*l.BlockBytes)
		}
		r.at = end - before
		n, _ := r.dev.ReadAt(r.data[:cap(r.data)], r.at) // a bad sector must fail only the read that needs it
		r.data = r.data[:n]
	}
	if at >= r.at && end <= r.at+int64(len(r.data)) {
		return copy(p, r.data[at-r.at:]), nil
	}
	return r.dev.ReadAt(p, at)
}
