package quickconn

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// pair returns the two ends of a TCP connection; the first is wrapped.
func pair(t *testing.T) (net.Conn, *net.TCPConn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	peer, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	conn, err := Listener{ln}.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn, peer
}

// The data is more than the sockets hold, so writes are short, and wait.
func TestAllBytesArriveInBothDirections(t *testing.T) {
	conn, peer := pair(t)
	if err := peer.SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat([]byte("0123456789abcdefg"), 1<<19)
	go func() {
		sizes := []int{1, 0, 5000, bytesMax, bytesMax + 1}
		for i, rest := 0, want; len(rest) > 0; i++ {
			n, err := conn.Write(rest[:min(len(rest), sizes[i%len(sizes)])])
			if err != nil {
				t.Error(err)
				return
			}
			rest = rest[n:]
		}
	}()
	go func() {
		defer peer.Close()
		if _, err := io.CopyN(peer, peer, int64(len(want))); err != nil {
			t.Error(err)
		}
	}()
	var got bytes.Buffer
	if _, err := io.Copy(struct{ io.Writer }{&got}, conn); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("%d of %d bytes, or wrong ones: %v", got.Len(), len(want), err)
	}
}

// net/http tells these apart by their types and by the operation.
func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	check := func(op string, err, want error) {
		t.Helper()
		if failed, ok := err.(*net.OpError); !ok || failed.Op != op || !errors.Is(err, want) || failed.Timeout() != (want == os.ErrDeadlineExceeded) {
			t.Errorf("%s: %v, want %v", op, err, want)
		}
	}
	both := func(conn net.Conn, read, write error) {
		t.Helper()
		_, err := conn.Read(make([]byte, 1))
		check("read", err, read)
		_, err = conn.Write([]byte{1})
		check("write", err, write)
	}
	conn, peer := pair(t)
	if err := conn.SetDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	both(conn, os.ErrDeadlineExceeded, os.ErrDeadlineExceeded)
	if err := errors.Join(conn.SetDeadline(time.Time{}), peer.SetLinger(0), peer.Close()); err != nil {
		t.Fatal(err)
	}
	both(conn, syscall.ECONNRESET, syscall.EPIPE)
	conn.Close()
	both(conn, net.ErrClosed, net.ErrClosed)
}
