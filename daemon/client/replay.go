package client

import (
	"bytes"
	"io"

	"ashlar"
	"ashlar/daemon/buffer"
)

const (
	// keptBytesMax is the longest body that is kept until it is stored: a part of
	// 16 MiB, with space for what encryption adds.
	keptBytesMax = 17 * ashlar.MiB
	// keptBudgetBytes bounds what one Stripes keeps of all bodies together.
	keptBudgetBytes = 64 * ashlar.MiB
	// chunkBytes is taken at a time, so that a slow sender holds only what it has sent.
	chunkBytes = 256 * ashlar.KiB
)

// replay is a request body that can be sent again to another host when one fails. Its beginning is in memory
// already, and it keeps a copy of the rest while that is read. It never waits for memory: if there is none, or
// the body is too long, the upload continues without a copy.
type replay struct {
	begin []byte
	rest  io.Reader
	end   error // of rest; io.EOF if it was complete

	memory *buffer.Share // nil once nothing is kept
	chunks []*buffer.Buf // all but the last are full
	taken  int64         // bytes that were read from rest
	off    int64         // how many of them the present host has read
}

// reader returns the body from its first byte. The reader before it must be out of use.
func (r *replay) reader() io.Reader {
	if r.end == io.EOF && r.taken == 0 {
		return bytes.NewReader(r.begin)
	}
	r.off = 0
	return io.MultiReader(bytes.NewReader(r.begin), r)
}

// again reports whether another host is to be given the body after one failed with err.
func (r *replay) again(err error) bool {
	if r.end != nil && r.end != io.EOF {
		return false
	}
	// A host responds Busy in the middle of a body to drop a very slow sender, which would hold the next host's
	// memory too.
	return r.taken == 0 || r.memory != nil && ashlar.KindOf(err) != ashlar.Busy
}

// Read reads what follows the beginning.
func (r *replay) Read(p []byte) (n int, err error) {
	if r.off < r.taken {
		p = p[:min(int64(len(p)), r.taken-r.off)]
		n = copy(p, r.chunks[r.off/chunkBytes].B[r.off%chunkBytes:])
		r.off += int64(n)
		return n, nil
	}
	if r.end != nil {
		return 0, r.end
	}
	n, r.end = r.rest.Read(p)
	if r.memory != nil && !r.keep(p[:n]) {
		r.release()
	}
	r.taken += int64(n)
	r.off = r.taken
	return n, r.end
}

// keep appends p to the chunks and reports whether there was memory for it.
func (r *replay) keep(p []byte) bool {
	if r.taken+int64(len(r.begin)+len(p)) > keptBytesMax {
		return false
	}
	for at := r.taken % chunkBytes; len(p) > 0; at = 0 {
		if at == 0 && !r.grow() {
			return false
		}
		p = p[copy(r.chunks[len(r.chunks)-1].B[at:], p):]
	}
	return true
}

func (r *replay) grow() bool {
	lease := r.memory.TryLease(buffer.Size(chunkBytes))
	if lease == nil {
		return false
	}
	defer lease.Close() // the buffer outlives it
	chunk, err := lease.Get(chunkBytes)
	if err != nil {
		return false
	}
	r.chunks = append(r.chunks, chunk)
	return true
}

// release frees the copy, and stops keeping one.
func (r *replay) release() {
	for _, chunk := range r.chunks {
		chunk.Release()
	}
	r.chunks, r.memory = nil, nil
}
