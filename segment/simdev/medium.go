package simdev

import (
	"bytes"
	"slices"
)

// chunkBytes is the unit in which a medium takes memory.
const chunkBytes = 64 << 10

var zeros [chunkBytes]byte

// isZero takes at most chunkBytes.
func isZero(p []byte) bool { return bytes.Equal(p, zeros[:len(p)]) }

// medium is what survives a power cut. Chunks that only ever had zeros are nil: most tests
// use a small part of their devices.
type medium struct {
	bytes  int64
	chunks [][]byte
	shared []bool // another medium has the same chunk, so a write copies it first
}

func newMedium(bytes int64) medium {
	n := (bytes + chunkBytes - 1) / chunkBytes
	return medium{bytes, make([][]byte, n), make([]bool, n)}
}

// clone returns a copy that takes memory only for what is written later.
func (m medium) clone() medium {
	for i, chunk := range m.chunks {
		m.shared[i] = chunk != nil
	}
	return medium{m.bytes, slices.Clone(m.chunks), slices.Clone(m.shared)}
}

func (m medium) read(p []byte, off int64) {
	for len(p) > 0 {
		n := min(int64(len(p)), chunkBytes-off%chunkBytes)
		if chunk := m.chunks[off/chunkBytes]; chunk != nil {
			copy(p, chunk[off%chunkBytes:])
		} else {
			clear(p[:n])
		}
		p, off = p[n:], off+n
	}
}

func (m medium) write(p []byte, off int64) {
	for len(p) > 0 {
		i, n := off/chunkBytes, min(int64(len(p)), chunkBytes-off%chunkBytes)
		if m.chunks[i] != nil || !isZero(p[:n]) {
			copy(m.writable(i)[off%chunkBytes:], p)
		}
		p, off = p[n:], off+n
	}
}

func (m medium) writable(i int64) []byte {
	if m.chunks[i] == nil {
		m.chunks[i] = make([]byte, chunkBytes)
	} else if m.shared[i] {
		m.chunks[i], m.shared[i] = slices.Clone(m.chunks[i]), false
	}
	return m.chunks[i]
}
