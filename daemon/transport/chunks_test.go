package transport

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"testing/iotest"

	"golang.org/x/sys/unix"
)

// newRing returns both ends of a ring, and the buffer that stands for their socket.
func newRing(t *testing.T) (*ringWriter, *ringReader, *bytes.Buffer) {
	t.Helper()
	daemon, fd, err := newShared(0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	gateway, err := mapWindow(fd, unix.PROT_READ|unix.PROT_WRITE)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		gateway.Release()
		if daemon.holders.Load() > 0 {
			daemon.Release()
		}
	})
	if unix.Ftruncate(fd, 0) == nil {
		t.Fatal("a gateway can take the pages from below the daemon")
	}
	socket := new(bytes.Buffer)
	return &ringWriter{socket: pairBuffer{socket}, ring: gateway}, newRingReader(socket, daemon), socket
}

type pairBuffer struct{ *bytes.Buffer }

func (b pairBuffer) writeBoth(head, p []byte) (int, error) {
	return b.Write(append(bytes.Clone(head), p...))
}

func TestRingKeepsTheOrderOfBytes(t *testing.T) {
	w, r, _ := newRing(t)
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	var unread bytes.Buffer
	total := 0
	for range 300 {
		p := make([]byte, random.IntN(1<<(12+random.IntN(10))))
		source.Read(p)
		unread.Write(p)
		if n, err := w.Write(p); n != len(p) || err != nil {
			t.Fatal(n, err)
		}
		clear(p)
		total += len(p)
		got := make([]byte, random.IntN(unread.Len()+1))
		if _, err := io.ReadFull(r, got); err != nil || !bytes.Equal(got, unread.Next(len(got))) {
			t.Fatalf("wrong bytes before offset %d: %v", total, err)
		}
	}
	if w.put < 4*ringBytes || total-int(w.put) < 4*ringBytes {
		t.Errorf("%d of %d bytes used the ring; the test needs both ways", w.put, total)
	}
}

func TestRingsAreBounded(t *testing.T) {
	w, _, socket := newRing(t)
	ringsInUse.Add(ringsMax)
	w.Write(make([]byte, ringChunkMin))
	ringsInUse.Add(-ringsMax)
	w.Write(make([]byte, ringChunkMin))
	if want := ringChunkMin + 2*chunkHeader; socket.Len() != want {
		t.Errorf("%d bytes on the socket, want %d", socket.Len(), want)
	}
}

// net/http interrupts a read with a deadline after each request.
func TestRingReadContinuesAfterATimeout(t *testing.T) {
	w, r, socket := newRing(t)
	w.Write([]byte("request"))
	r.socket.Reset(iotest.TimeoutReader(iotest.OneByteReader(socket)))
	if _, err := r.Read(make([]byte, 8)); err != iotest.ErrTimeout {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); string(got) != "request" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestRingRejectsImpossibleChunks(t *testing.T) {
	for header, want := range map[uint32]error{0: errChunk, inRing: errChunk, 1<<32 - 1: errChunk, inRing | 1: net.ErrClosed} {
		_, r, socket := newRing(t)
		r.ring.Release()
		socket.Write(binary.LittleEndian.AppendUint32(nil, header))
		if _, err := r.Read(make([]byte, 8)); !errors.Is(err, want) {
			t.Errorf("header %#x: %v, want %v", header, err, want)
		}
	}
}
