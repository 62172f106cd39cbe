package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"unsafe"

	"ashlar"
)

// What a gateway sends on a LocalConn is a series of chunks. Each begins on the socket with a u32:
// its length, and inRing if its bytes are the next ones of a ring in shared memory. Otherwise they
// follow on the socket. Behind the ring, the daemon counts the bytes that it has taken out.
//
// A chunk that does not fit the ring uses the socket, so only the socket ever blocks. The daemon
// copies bytes out before it looks at them, so a gateway cannot change what was checked.
const (
	ringBytes   = ashlar.MiB
	inRing      = 1 << 31
	chunkHeader = 4
	chunkMax    = ringBytes / 2
	// ringChunkMin is the length from which the ring is cheaper than the socket.
	ringChunkMin = 64 * ashlar.KiB
	// ringsMax bounds the rings that take memory in one gateway.
	ringsMax = 64
)

var ringsInUse atomic.Int32

func payForRing(int) (refund func()) {
	refund = func() { ringsInUse.Add(-1) }
	if ringsInUse.Add(1) > ringsMax {
		refund()
		return nil
	}
	return refund
}

func takenFrom(ring *Window) *atomic.Uint64 {
	return (*atomic.Uint64)(unsafe.Pointer(&ring.bytes[ringBytes]))
}

// ringWriter is the gateway's end.
type ringWriter struct {
	socket pairWriter
	ring   *Window
	put    uint64
	header [chunkHeader]byte
	err    error // a chunk may be incomplete after it
}

func (w *ringWriter) Write(p []byte) (n int, _ error) {
	for n < len(p) && w.err == nil {
		chunk := p[n:min(len(p), n+chunkMax)]
		header, inline := uint32(len(chunk)), chunk
		if w.share(chunk) {
			header, inline = header|inRing, nil
		}
		binary.LittleEndian.PutUint32(w.header[:], header)
		if _, w.err = w.socket.writeBoth(w.header[:], inline); w.err == nil {
			n += len(chunk)
		}
	}
	return n, w.err
}

func (w *ringWriter) writeBoth(head, p []byte) (int, error) {
	first, _ := w.Write(head) // the error stays
	n, err := w.Write(p)
	return first + n, err
}

// share copies a chunk into the ring, if it is worth it and fits.
func (w *ringWriter) share(chunk []byte) bool {
	if len(chunk) < ringChunkMin || !w.ring.acquire() {
		return false
	}
	defer w.ring.Release()
	b := w.ring.Reserve(ringBytes+8, payForRing)
	if b == nil || w.put+uint64(len(chunk))-takenFrom(w.ring).Load() > ringBytes {
		return false
	}
	n := copy(b[w.put%ringBytes:ringBytes], chunk)
	copy(b, chunk[n:])
	w.put += uint64(len(chunk))
	return true
}

// ringReader is the daemon's end. A Read that has timed out can be repeated.
type ringReader struct {
	socket *bufio.Reader
	ring   *Window
	taken  uint64
	left   int // of the current chunk
	shared bool
}

func newRingReader(socket io.Reader, ring *Window) *ringReader {
	return &ringReader{socket: bufio.NewReaderSize(socket, 16*ashlar.KiB), ring: ring}
}

var errChunk = errors.New("the gateway sent a chunk of an impossible length")

func (r *ringReader) Read(p []byte) (n int, err error) {
	if r.left == 0 {
		b, err := r.socket.Peek(chunkHeader)
		if err != nil {
			return 0, err
		}
		header := binary.LittleEndian.Uint32(b)
		length := int(header &^ inRing)
		if length == 0 || length > chunkMax {
			return 0, errChunk
		}
		r.left, r.shared = length, header&inRing != 0
		_, _ = r.socket.Discard(chunkHeader) // they are buffered
	}
	p = p[:min(len(p), r.left)]
	switch {
	case !r.shared:
		n, err = r.socket.Read(p)
	case r.ring.acquire():
		n = copy(p, r.ring.bytes[r.taken%ringBytes:ringBytes])
		r.taken += uint64(n)
		takenFrom(r.ring).Store(r.taken)
		r.ring.Release()
	default:
		err = net.ErrClosed
	}
	r.left -= n
	return n, err
}
