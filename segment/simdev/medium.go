package simdev

// chunkBytes is the unit in which a medium takes memory.
const chunkBytes = 64 << 10

// medium is what survives a power cut. Chunks that were never written are nil: most tests
// use a small part of their devices.
type medium struct {
	bytes  int64
	chunks [][]byte
}

func newMedium(bytes int64) medium {
	return medium{bytes, make([][]byte, (bytes+chunkBytes-1)/chunkBytes)}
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
		chunk := &m.chunks[off/chunkBytes]
		if *chunk == nil {
			*chunk = make([]byte, chunkBytes)
		}
		n := copy((*chunk)[off%chunkBytes:], p)
		p, off = p[n:], off+int64(n)
	}
}
