package simdev

// cache has the writes since the last flush, oldest first.
type cache []cachedWrite

// cachedWrite is whole atoms that nobody changes any more.
type cachedWrite struct {
	off  int64
	data []byte
}

// overlay replaces the bytes of p that the cache has by their newest version.
func (c cache) overlay(p []byte, off int64) {
	for _, w := range c {
		from, to := max(off, w.off), min(off+int64(len(p)), w.off+int64(len(w.data)))
		if from < to {
			copy(p[from-off:to-off], w.data[from-w.off:])
		}
	}
}

// versions returns those of each atom by its offset, oldest first.
func (c cache) versions() map[int64][][]byte {
	atoms := map[int64][][]byte{}
	for _, w := range c {
		for i := 0; i < len(w.data); i += Atom {
			off := w.off + int64(i)
			atoms[off] = append(atoms[off], w.data[i:i+Atom])
		}
	}
	return atoms
}
