package transport

import (
	"encoding/binary"

	"ashlar"
)

// A daemon of version 4 offers a second file of shared memory, for a ring. It then expects what the gateway
// sends on the socket in chunks: a u32 length, and so many bytes. The ring itself need not be used.
const chunkMax = 512 * ashlar.KiB

type chunkWriter struct {
	socket pairConn
	header [4]byte
	err    error // a chunk may be incomplete after it
}

func (w *chunkWriter) Write(p []byte) (n int, _ error) {
	for n < len(p) && w.err == nil {
		chunk := p[n:min(len(p), n+chunkMax)]
		binary.LittleEndian.PutUint32(w.header[:], uint32(len(chunk)))
		if _, w.err = w.socket.writeBoth(w.header[:], chunk); w.err == nil {
			n += len(chunk)
		}
	}
	return n, w.err
}
