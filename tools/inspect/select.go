package inspect

import (
	"context"
	"fmt"
	"time"
)

// Selection is some of the pieces on a device, which stays open for reading them.
type Selection struct {
	Disk, Cluster [16]byte // Cluster is zero if no label is left
	Name          string
	// Records has the newest record of each piece that is not deleted, with its owner.
	Records []Record
	// Unread counts the segments and record headers that cannot be read.
	Unread int
	// LastOther is when the newest of the other pieces was written, deleted or not.
	LastOther time.Time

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
	s := &Selection{Disk: d.log.Disk, Cluster: d.cluster, Name: d.name, d: d, salts: map[int]uint64{}}
	type key struct {
		stripe [16]byte
		piece  uint8
	}
	newest := map[key]Record{}
	whole := func(d *disk, n int) (Segment, error) {
		wholeSegments <- struct{}{}
		defer func() { <-wholeSegments }()
		defer d.forget(n)
		return d.log.Segment(n)
	}
	dev := d.log.dev
	d.log.dev = &footerReader{dev: dev, log: d.log}
	defer func() { d.log.dev = dev }()
	err = d.each(ctx, whole, func(int, error) { s.Unread++ }, func(r *Record) {
		if !want(r.Stripe) {
			if at := time.Unix(0, r.Written); !r.Tombstone && at.After(s.LastOther) {
				s.LastOther = at
			}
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
	for _, r := range newest {
		if r.Tombstone {
			continue
		}
		if !s.describe(&r) {
			s.Unread++
			continue
		}
		s.Records = append(s.Records, r)
	}
	return s, nil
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
	r.Bucket, r.Key, r.Part, r.ObjectOffset = o.Bucket, o.Key, o.Part, o.Offset
	return ok
}

// Read returns the verified data of one of the Records. It is safe for concurrent use.
func (s *Selection) Read(r *Record) ([]byte, error) {
	l := s.d.log
	p := make([]byte, min(length(112+1024, int64(r.DataBytes)), l.SegmentBytes-int64(r.Offset)))
	if _, err := l.dev.ReadAt(p, l.where(r.Segment)+int64(r.Offset)); err != nil {
		return nil, fmt.Errorf("%s: %w", s.Name, err)
	}
	got, ok := l.record(&Segment{Number: r.Segment, Generation: r.Generation, Salt: s.salts[r.Segment]}, p, int64(r.Offset))
	if !ok || !got.Sound || got.Stripe != r.Stripe || got.Piece != r.Piece {
		return nil, fmt.Errorf("%s: the record at offset %d of segment %d does not match its checksums", s.Name, r.Offset, r.Segment)
	}
	data := make([]byte, 0, got.DataBytes)
	for coded := p[u16(p[6:]):]; len(data) < cap(data); {
		n := min(cap(data)-len(data), 32768)
		data, coded = append(data, coded[:n]...), coded[n+4:]
	}
	return data, nil
}

// Close releases the device.
func (s *Selection) Close() { s.d.file.Close() }
