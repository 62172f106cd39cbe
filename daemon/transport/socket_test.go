package transport

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
)

func tcpPair(t *testing.T) (from, to net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	from, err = net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { from.Close() })
	to, err = ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { to.Close() })
	return from, to
}

func TestPairContinuesPartialWrites(t *testing.T) {
	from, to := tcpPair(t)
	sent := make([]byte, 12<<20) // each half exceeds the kernel's buffer
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer from.Close()
		if n, err := (pairConn{from}).writeBoth(sent[:6<<20+1], sent[6<<20+1:]); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	}()
	if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes: wrong ones, or %v", len(got), err)
	}
}

// Only the socket orders the two accesses. Under the race detector, a report fails the test.
func TestPairOrdersItsWriterBeforeItsReader(t *testing.T) {
	from, to := tcpPair(t)
	var shared int
	go func() {
		defer from.Close()
		shared = 1
		_, _ = pairConn{from}.writeBoth([]byte{1}, []byte{2}) // the reader notices a failure
	}()
	if _, err := io.ReadFull(to, make([]byte, 2)); err != nil || shared != 1 {
		t.Errorf("the reader sees %d: %v", shared, err)
	}
}
