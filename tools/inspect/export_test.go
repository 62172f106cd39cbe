package inspect

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"testing"
)

// Structures gives the tests of golden images the way to read each structure
// of the log: its magic, its length and its fields.
func Structures(t *testing.T, name string, p []byte, disk []byte) Table {
	t.Helper()
	start := crc32.Checksum(disk, crc)
	switch name {
	case "anchor":
		return structure(name, 0, p, "ASHA", 128, 0, anchorLayout)
	case "header-open", "header-free":
		return structure(name, 0, p, "ASHS", 128, 0, headerLayout)
	case "batch":
		return structure(name, 0, p, "ASHB", 64, start, batchLayout)
	case "record-piece", "record-tombstone":
		return structure(name, 0, p, "ASHR", 112, start, recordLayout)
	case "footer":
		return structure(name, 0, p[len(p)-512:], "ASHF", 128, 0, trailerLayout)
	}
	t.Fatalf("no structure %q", name)
	return Table{}
}

// SealedImage checks a trailer against the entries in front of it, in a
// segment of 64 KiB with blocks of 512 bytes.
func SealedImage(footer []byte) Table {
	const segment, block = 65536, 512
	l := &Log{BlockBytes: block, SegmentBytes: segment}
	p := make([]byte, segment)
	copy(p[segment-len(footer):], footer)
	t := structure("trailer", 0, footer[len(footer)-block:][:128], "ASHF", 128, 0, trailerLayout)
	l.checkSealed(&t, p, p[segment-block:])
	return t
}

// RecordImage reads a record where it says that it lies.
func RecordImage(t *testing.T, p []byte, disk [16]byte) *Detail {
	t.Helper()
	at := int64(u32(p[40:]))
	l := &Log{Disk: disk, BlockBytes: 512, SegmentBytes: 65536, Segments: 1, dev: image{65536 + at, p}, seed: crc32.Checksum(disk[:], crc)}
	d, err := l.Record(0, at)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// FirstSegment reads it from a log with segments of 64 KiB and blocks of 4 KiB.
func FirstSegment(log []byte, disk [16]byte) (Segment, error) {
	l := &Log{Disk: disk, BlockBytes: 4096, SegmentBytes: 65536, dev: image{0, log}, seed: crc32.Checksum(disk[:], crc), medium: &medium{}}
	return l.Segment(0)
}

type image struct {
	at int64
	p  []byte
}

func (i image) ReadAt(p []byte, off int64) (int, error) {
	clear(p)
	if skip := off - i.at; skip >= 0 && skip < int64(len(i.p)) {
		copy(p, i.p[skip:])
	}
	return len(p), nil
}

// hole is a device of which a range cannot be read.
type hole struct {
	io.ReaderAt
	from, to int64
}

func (h hole) ReadAt(p []byte, off int64) (int, error) {
	if off < h.to && off+int64(len(p)) > h.from {
		return 0, errors.New("input/output error")
	}
	return h.ReaderAt.ReadAt(p, off)
}

// openWithHole opens a disk of which so many bytes cannot be read at a place.
func openWithHole(path string, at, bytes int64) (*disk, error) {
	d, err := openDisk(path)
	if err != nil {
		return nil, err
	}
	m := d.log.medium
	m.cached, m.direct = hole{m.cached, at, at + bytes}, hole{m.direct, at, at + bytes}
	if err := d.open(m); err != nil {
		d.file.Close()
		return nil, err
	}
	return d, nil
}

// SelectWithHole selects all pieces of such a disk.
func SelectWithHole(ctx context.Context, path string, at, bytes int64) (*Selection, error) {
	d, err := openWithHole(path, at, bytes)
	if err != nil {
		return nil, err
	}
	return d.selectPieces(ctx, func([16]byte) bool { return true })
}

// Place returns where a record's segment, its header and its data begin on the device, and where the segment ends.
func (s *Selection) Place(r *Record) (segment, header, data, end int64) {
	segment = s.d.log.from + s.d.log.where(r.Segment)
	header = segment + int64(r.Offset)
	return segment, header, header + int64(r.headBytes), segment + s.d.log.SegmentBytes
}

// Condemned returns the records of a disk that do not pass, when so many bytes cannot be
// read at a place of the device.
func Condemned(path string, at, bytes int64) (bad []Record, err error) {
	d, err := openWithHole(path, at, bytes)
	if err != nil {
		return nil, err
	}
	defer d.file.Close()
	v := &verifier{disks: []*disk{d}, wholes: make(chan struct{}, wholeMax)}
	for n := range d.log.Segments {
		_, some, _, err := v.segment(d, n)
		if err != nil {
			return nil, err
		}
		bad = append(bad, some...)
	}
	return bad, nil
}
