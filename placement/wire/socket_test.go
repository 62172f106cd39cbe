package wire

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"syscall"
	"testing"

	"golang.org/x/net/nettest"
)

func socketPair() (dialed, accepted net.Conn, stop func(), err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	defer ln.Close()
	if dialed, err = net.Dial("tcp", ln.Addr().String()); err == nil {
		accepted, err = Nonblocking(ln).Accept()
	}
	return newSocket(dialed), accepted, func() { dialed.Close(); accepted.Close() }, err
}

func TestSocketIsAConn(t *testing.T) {
	t.Parallel()
	nettest.TestConn(t, socketPair)
}

func TestSocketContinuesPartialWrites(t *testing.T) {
	from, to, stop, err := socketPair()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	sent := make([]byte, 12<<20) // each half exceeds the kernel's buffer
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer from.Close()
		if n, err := from.(*socket).writeBoth(sent[:6<<20+1], sent[6<<20+1:]); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	}()
	if got, err := io.ReadAll(to); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes: wrong ones, or %v", len(got), err)
	}
}

// A reset must not pass for the end of a body, and net/http looks at the name of the operation.
func TestSocketReportsAReset(t *testing.T) {
	from, to, stop, err := socketPair()
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	from.(*socket).Conn.(*net.TCPConn).SetLinger(0)
	from.Close()
	want := func(op string, call func([]byte) (int, error), cause error) {
		_, err := call(make([]byte, 1))
		if failed, ok := err.(*net.OpError); !ok || failed.Op != op || !errors.Is(err, cause) {
			t.Errorf("%s: %v, want %v", op, err, cause)
		}
	}
	want("read", to.Read, syscall.ECONNRESET)
	want("write", to.Write, syscall.EPIPE)
	want("read", from.Read, net.ErrClosed)
}
