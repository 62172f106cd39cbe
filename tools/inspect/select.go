package inspect

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"
)

// Selection is some of the pieces on a device, which stays open for reading them.
type Selection struct {
	Disk, Cluster [16]byte // Cluster is zero if no label is left
	Name          string
	// Records has the newest record of each piece that is not deleted, with its owner.
	Records []Record
	// Headless has those whose header is damaged, so that their owner is unknown. Only ReadAt reads them.
	Headless []Record
	// Remnants are further records with some wrong cells. One in the last write to a segment is torn, or was
	// acknowledged and is damaged. Only ReadAt reads them.
	Remnants []Record
	// Unread counts the segments and record headers that cannot be read.
	Unread int
	// LastOther is when the newest of the other pieces was written, deleted or not.
	LastOther time.Time
	// LastSequence is the highest sequence number of all records.
	LastSequence uint64

	d     *disk
	salts map[int]uint64 // by segment
}

// wholeSegments bounds the memory of the Selects that run at once: a segment without a footer is read in one piece.
var wholeSegments = make(chan struct{}, 4)

// Select finds the pieces of the stripes that want accepts. It reads the footers, the segments
// that have none, and the headers of those pieces.
func Select(ctx context.Context, path string, want func(stripe [16]byte) bool) (*Selection, error) {
	d, err := openDisk(path)
	if err != nil {
		return nil, err
	}
	return d.selectPieces(ctx, want)
}

func (d *disk) selectPieces(ctx context.Context, want func(stripe [16]byte) bool) (*Selection, error) {
	s := &Selection{Disk: d.log.Disk, Cluster: d.cluster, Name: d.name, d: d, salts: map[int]uint64{}}
	type key struct {
		stripe [16]byte
		piece  uint8
	}
	newest := map[key]Record{}
	unsound := map[place]bool{} // of the segments that were read completely
	var doubtful, remnants []Record
	whole := func(d *disk, n int) (Segment, error) {
		wholeSegments <- struct{}{}
		defer func() { <-wholeSegments }()
		defer d.forget(n)
		segment, err := d.log.Segment(n)
		s.salts[n] = segment.Salt
		remnants = append(remnants, segment.remnants...)
		for _, r := range segment.Records {
			if !r.Sound && !r.Tombstone {
				unsound[place{segment: n, offset: r.Offset}] = true
			}
		}
		return segment, err
	}
	dev := d.log.dev
	d.log.dev = &footerReader{dev: dev, log: d.log}
	defer func() { d.log.dev = dev }()
	err := d.each(ctx, whole, func(int, error) { s.Unread++ }, func(r *Record) {
		s.LastSequence = max(s.LastSequence, r.Sequence)
		if !want(r.Stripe) {
			if at := time.Unix(0, r.Written); !r.Tombstone && at.After(s.LastOther) {
				s.LastOther = at
			}
			return
		}
		if unsound[place{segment: r.Segment, offset: r.Offset}] {
			doubtful = append(doubtful, *r)
			return
		}
		k := key{r.Stripe, r.Piece}
		if cur, ok := newest[k]; !ok || r.Sequence > cur.Sequence || r.Sequence == cur.Sequence && r.Generation > cur.Generation {
			newest[k] = *r
		}
	})
	if err != nil {
		s.Close()
		return nil, err
	}
	for _, r := range doubtful { // the remains of a failed write must not replace an intact copy
		k := key{r.Stripe, r.Piece}
		if cur, ok := newest[k]; !ok || cur.Tombstone && r.Sequence > cur.Sequence {
			newest[k] = r
		}
	}
	for _, r := range remnants {
		if cur, ok := newest[key{r.Stripe, r.Piece}]; want(r.Stripe) && (!ok || r.addsTo(&cur)) {
			s.Remnants = append(s.Remnants, r)
		}
	}
	for _, r := range newest {
		if r.Tombstone {
			continue
		}
		if !s.describe(&r) {
			s.Unread++
			s.Headless = append(s.Headless, r)
			continue
		}
		s.Records = append(s.Records, r)
	}
	return s, nil
}

// addsTo reports whether a remnant is of use beside the current record of its piece: it follows the
// delete, or is another copy of the same version.
func (r *Record) addsTo(current *Record) bool {
	if current.Tombstone {
		return r.Sequence > current.Sequence
	}
	samePlace := r.Segment == current.Segment && r.Offset == current.Offset
	return !samePlace && r.Written == current.Written && r.DataBytes == current.DataBytes
}

// describe adds what a footer does not say.
func (s *Selection) describe(r *Record) bool {
	if _, known := s.salts[r.Segment]; !known {
		segment, _, err := s.d.places(r.Segment)
		if err != nil {
			return false
		}
		s.salts[r.Segment] = segment.Salt
	}
	if r.Key != "" {
		return true
	}
	o, ok := s.d.owner(r)
	r.Bucket, r.Key, r.Part, r.ObjectOffset, r.NamesKey = o.Bucket, o.Key, o.Part, o.Offset, o.NamesKey
	return ok
}

// Read returns the verified data of one of the Records. It is safe for concurrent use.
func (s *Selection) Read(r *Record) ([]byte, error) {
	data := make([]byte, r.DataBytes)
	if err := s.ReadAt(r, data, 0); err != nil {
		return nil, err
	}
	return data, nil
}

// ReadAt fills dst with verified data of a record from off on. It needs only the cells of that range, and
// not the header. It is safe for concurrent use.
func (s *Selection) ReadAt(r *Record, dst []byte, off int64) error {
	const cell, coded = 32768, 32768 + 4
	l, size := s.d.log, int64(r.DataBytes)
	if off < 0 || off > size-int64(len(dst)) {
		return fmt.Errorf("%s: a piece of %d bytes has no %d bytes at %d", s.Name, size, len(dst), off)
	}
	first, end := off/cell, (off+int64(len(dst))+cell-1)/cell
	p := make([]byte, min(end*coded, size+4*end)-first*coded)
	if _, err := l.dev.ReadAt(p, l.where(r.Segment)+int64(r.Offset)+int64(r.headBytes)+first*coded); err != nil {
		return fmt.Errorf("%s: %w", s.Name, err)
	}
	h := s.header(r)
	for i := first; i < end; i++ {
		n := min(cell, len(p)-4)
		if crc32.Update(l.cellStart(h, uint32(i)), crc, p[:n]) != u32(p[n:]) {
			return fmt.Errorf("%s: the record at offset %d of segment %d does not match its checksums", s.Name, r.Offset, r.Segment)
		}
		copied := copy(dst, p[max(off-i*cell, 0):n])
		dst, p = dst[copied:], p[n+4:]
	}
	return nil
}

// header restores those fields of a record's header on which the checksums of its cells depend.
func (s *Selection) header(r *Record) []byte {
	h := make([]byte, 64)
	binary.LittleEndian.PutUint64(h[16:], r.Generation)
	binary.LittleEndian.PutUint64(h[24:], s.salts[r.Segment])
	binary.LittleEndian.PutUint64(h[32:], r.Sequence)
	binary.LittleEndian.PutUint32(h[40:], r.Offset)
	h[45] = r.Piece
	copy(h[48:], r.Stripe[:])
	return h
}

// Close releases the device.
func (s *Selection) Close() { s.d.file.Close() }
