package faultdisk

import (
	"bytes"
	"io"
)

// Snapshot is Image for a reader. It takes memory only for the blocks that hold data.
func (d *Disk) Snapshot() *io.SectionReader {
	d.mu.Lock()
	defer d.mu.Unlock()
	blocks := sparseImage{}
	for n := range d.Bytes() / blockBytes {
		if b := d.mu.medium[n*blockBytes:][:blockBytes]; !bytes.Equal(b, zeroBlock[:]) {
			blocks[n] = bytes.Clone(b)
		}
	}
	for n, c := range d.mu.cache {
		blocks[n] = bytes.Clone(c.newest())
	}
	return io.NewSectionReader(blocks, 0, d.Bytes())
}

var zeroBlock [blockBytes]byte

// sparseImage has blocks by number. All others are zeros.
type sparseImage map[int64][]byte

func (s sparseImage) ReadAt(p []byte, off int64) (n int, _ error) {
	for n < len(p) {
		at := off + int64(n)
		b, ok := s[at/blockBytes]
		if !ok {
			b = zeroBlock[:]
		}
		n += copy(p[n:], b[at%blockBytes:])
	}
	return n, nil
}
