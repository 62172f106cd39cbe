package inspect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// disk is a device whose log is read as a whole. It belongs to one goroutine at a time.
type disk struct {
	path, name string
	cluster    [16]byte // zero if no label is left
	file       *os.File
	packed     bool
	log        *Log
}

// openDevice opens a device, an image, or the disk file of a directory that is a disk.
func openDevice(path string) (*os.File, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, "ashlar.disk")
	}
	return os.Open(path)
}

func openDisk(path string) (*disk, error) {
	f, err := openDevice(path)
	if err != nil {
		return nil, fmt.Errorf("inspect: %w", err)
	}
	d := &disk{path: path, name: path, file: f}
	m, err := newMedium(f)
	if err == nil {
		err = d.open(m)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return d, nil
}

func (d *disk) open(m *medium) error {
	_, d.packed = m.cached.(unpacked)
	copies, holds, err := Label(m, m.bytes)
	if err != nil {
		return err
	}
	if holds >= 0 {
		p := make([]byte, 4096)
		if _, err := m.ReadAt(p, copies[holds].At); err != nil {
			return err
		}
		copy(d.cluster[:], p[32:48])
		if name := strings.TrimRight(string(p[152:216]), "\x00"); name != "" {
			d.name = name
		}
	}
	d.log, _, err = m.openLog()
	return err
}

// openDisks opens all devices that can be read. They must be different disks of one cluster.
func openDisks(paths []string) (disks []*disk, failed []error, err error) {
	seen := map[[16]byte]*disk{}
	var first *disk // with a label
	for _, path := range paths {
		d, err := openDisk(path)
		if err != nil {
			failed = append(failed, err)
			continue
		}
		disks = append(disks, d)
		if twice := seen[d.log.Disk]; twice != nil {
			return disks, failed, fmt.Errorf("inspect: %s and %s are the same disk, %s: name it once", twice.path, d.path, hex.EncodeToString(d.log.Disk[:]))
		}
		seen[d.log.Disk] = d
		if d.cluster == [16]byte{} {
			continue
		}
		first = cmp.Or(first, d)
		if d.cluster != first.cluster {
			return disks, failed, fmt.Errorf("inspect: %s and %s belong to different clusters: name the disks of one", first.path, d.path)
		}
	}
	return disks, failed, nil
}

// places reads the fixed places of a segment, and the list of its records if it has a
// sound one.
func (d *disk) places(n int) (s Segment, list []byte, err error) {
	l := d.log
	head, t := make([]byte, frontBlocks*l.BlockBytes), make([]byte, l.BlockBytes)
	if _, err := l.dev.ReadAt(head, l.where(n)); err != nil {
		return s, nil, err
	}
	if _, err := l.dev.ReadAt(t, l.where(n)+l.SegmentBytes-l.BlockBytes); err != nil {
		return s, nil, err
	}
	if s = l.state(n, head, t); s.State != "sealed" {
		return s, nil, nil
	}
	from, size, ok := l.entries(t)
	if !ok {
		return s, nil, nil
	}
	list = make([]byte, size)
	if _, err := l.dev.ReadAt(list, l.where(n)+from); err != nil {
		return s, nil, err
	}
	if !listSound(t, list) {
		return s, nil, nil
	}
	s.hasGap = l.omitsRemnant(t, list)
	return s, list, nil
}

// each calls fn for every record that the log holds, dead ones too. A record from a footer has only
// the fields that footers store. whole reads a segment that has no footer or may have remnants, and skip
// is called for each segment that cannot be read, or in which bad sectors may hide records.
func (d *disk) each(ctx context.Context, whole func(*disk, int) (Segment, error), skip func(int, error), fn func(*Record)) error {
	for n := range d.log.Segments {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		s, list, err := d.places(n)
		if err == nil && list == nil && s.mayHaveRecords() {
			s, err = whole(d, n)
			if err == nil && d.log.hasBadSector(n, 0, d.log.SegmentBytes) {
				skip(n, errors.New("bad sectors may hide some of its records"))
			}
		}
		if err != nil {
			skip(n, err)
			continue
		}
		if s.hasGap {
			if _, err := whole(d, n); err != nil {
				skip(n, err)
			}
		}
		for ; len(list) > 0; list = list[64:] {
			r := entry(&s, list)
			fn(&r)
		}
		for i := range s.Records {
			fn(&s.Records[i])
		}
	}
	return nil
}

func (s *Segment) mayHaveRecords() bool {
	return s.State == "open" || s.State == "sealed" || s.headersLost
}

// changed reports whether a segment was reused since s was read.
func (d *disk) changed(s *Segment) bool {
	now, _, err := d.places(s.Number)
	return err == nil && !now.headersLost && (now.Generation != s.Generation || now.Salt != s.Salt)
}

// owner reads from a record's header which object it belongs to.
func (d *disk) owner(r *Record) (Stripe, bool) {
	h := make([]byte, min(112+1024, d.log.SegmentBytes-int64(r.Offset)))
	if _, err := d.log.dev.ReadAt(h, d.log.where(r.Segment)+int64(r.Offset)); err != nil {
		return Stripe{}, false
	}
	if !valid(h, "ASHR", d.log.seed) || !bytes.Equal(h[48:64], r.Stripe[:]) || 112+int(u16(h[76:])) > int(u16(h[6:])) {
		return Stripe{}, false
	}
	o := Stripe{ID: r.Stripe, Part: u32(h[72:]), Key: string(h[112 : 112+int(u16(h[76:]))])}
	o.NamesKey, o.Offset = keyAndOffset(h)
	copy(o.Bucket[:], h[96:112])
	return o, true
}

// forget tells the kernel that a segment need not stay in the page cache, which the
// programs of the host need more.
func (d *disk) forget(n int) {
	from, length := d.log.from+d.log.where(n), d.log.SegmentBytes
	if d.packed { // its chunks may be anywhere
		from, length = 0, 0
	}
	_ = unix.Fadvise(int(d.file.Fd()), from, length, unix.FADV_DONTNEED) // a hint
}
