package wire

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/transport"
	secure "ashlar/placement/wire"
)

// pieceSource fills a read with the byte Index. One of stripe 1 waits for late, as a hung disk would.
type pieceSource struct {
	Stripes
	began, late, landed chan struct{}
}

func (s *pieceSource) ReadPiece(_ context.Context, r PieceRead, dst []byte) error {
	if r.Stripe == 1 {
		close(s.began)
		<-s.late
		defer close(s.landed)
	}
	copy(dst, bytes.Repeat([]byte{r.Index}, len(dst)))
	return nil
}

// borrowMin is the length from which package transport lends a window.
const borrowMin = 256 * ashlar.KiB

// localBytesConn remembers the connections that it has opened.
type localBytesConn struct {
	*bytesConn
	opened []*transport.LocalConn
}

func serveLocally(t *testing.T, source Stripes, memory *buffer.Share) *localBytesConn {
	port, err := net.Listen("tcp", "127.0.0.1:0") // makes the socket's name unique
	if err != nil {
		t.Fatal(err)
	}
	var id *secure.Identity
	ln, err := id.ListenLocal(port.Addr().String(), transport.LocalHost{}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	server := NewBytesServer(BytesConfig{Stripes: source, Memory: memory})
	go server.Serve(ln)
	c := &localBytesConn{}
	c.bytesConn = newBytesConn(Peer{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := id.DialLocal(ctx, addr, transport.LocalHost{})
		c.opened = append(c.opened, conn)
		return conn, err
	}}.host(port.Addr().String()))
	t.Cleanup(func() { c.Close(); server.Close(); port.Close() })
	return c
}

func checkPiece(t *testing.T, c *localBytesConn, index uint8, n int) {
	t.Helper()
	dst := make([]byte, n)
	if err := c.ReadPiece(t.Context(), PieceRead{Index: index}, dst); err != nil || bytes.Count(dst, []byte{index}) != n {
		t.Fatalf("%d bytes: wrong ones, or %v", n, err)
	}
}

func awaitUsed(t *testing.T, memory *buffer.Share, want int64) {
	t.Helper()
	for end := time.Now().Add(time.Minute); memory.Used() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d bytes are in use, want %d", memory.Used(), want)
		}
	}
}

func TestWindowsStayWithinTheirMemory(t *testing.T) {
	memory := buffer.NewPool().Share(windowsSpare + 2*ashlar.MiB)
	c := serveLocally(t, &pieceSource{}, memory)
	for i, step := range []struct {
		bytes int
		held  int64
	}{
		{windowMin - 1, 0}, {windowMin, windowMin}, {ashlar.MiB - 1, ashlar.MiB}, {100_000, ashlar.MiB},
		{3 * ashlar.MiB, ashlar.MiB}, {17 * ashlar.MiB, ashlar.MiB}, {2 * ashlar.MiB, 2 * ashlar.MiB},
	} {
		checkPiece(t, c, uint8(i+1), step.bytes)
		awaitUsed(t, memory, step.held)
	}
	c.Close()
	awaitUsed(t, memory, 0)
}

func TestAbandonedReadLandsInNoOtherWindow(t *testing.T) {
	source := &pieceSource{began: make(chan struct{}), late: make(chan struct{}), landed: make(chan struct{})}
	memory := buffer.NewPool().Share(2 * windowsSpare)
	c := serveLocally(t, source, memory)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-source.began; cancel() }()
	abandoned := make([]byte, ashlar.MiB)
	if err := c.ReadPiece(ctx, PieceRead{Stripe: 1, Index: 1}, abandoned); err == nil {
		t.Fatal("the read was not abandoned")
	}
	checkPiece(t, c, 2, ashlar.MiB)
	awaitUsed(t, memory, 2*ashlar.MiB)
	close(source.late)
	<-source.landed
	window := c.opened[1].Window()
	defer window.Release()
	if bytes.IndexByte(abandoned, 1) >= 0 || bytes.Count(window.Bytes(ashlar.MiB), []byte{2}) != ashlar.MiB {
		t.Error("the late read changed memory that is used for something else")
	}
	awaitUsed(t, memory, ashlar.MiB)
}

// A host does not read the payload of a call that it rejects.
func TestRejectedLongCallKeepsItsError(t *testing.T) {
	c := serveLocally(t, nil, nil)
	if err := c.PutPiece(t.Context(), aPiece(make([]byte, 16*ashlar.MiB))); !ashlar.Is(err, ashlar.Denied) {
		t.Error(err)
	}
}

func TestBorrowedPiecesStayUntilTheyAreReleased(t *testing.T) {
	memory := buffer.NewPool().Share(windowsSpare + 32*borrowMin)
	c := serveLocally(t, &pieceSource{}, memory)
	lease := buffer.NewPool().Share(64 * borrowMin).TryLease(64 * borrowMin)
	var held []*buffer.Buf
	read := func(n int) (borrowed bool) {
		buf, err := lease.Get(n)
		if err != nil {
			t.Fatal(err)
		}
		own := buf.B
		held = append(held, buf)
		if err := c.ReadPiece(t.Context(), PieceRead{Index: uint8(len(held)), Into: buf}, own); err != nil {
			t.Fatal(err)
		}
		return &buf.B[0] != &own[0]
	}
	release := func() {
		for i, buf := range held {
			if bytes.Count(buf.B, []byte{byte(i + 1)}) != len(buf.B) {
				t.Errorf("piece %d has changed", i+1)
			}
			buf.Release()
		}
		held = nil
	}
	for range 2 { // the second round reuses the windows
		for i := range 30 {
			if borrowed := read(borrowMin); borrowed != (i < 24) {
				t.Errorf("piece %d: borrowed %v, want three quarters of the windows", i+1, borrowed)
			}
		}
		release()
		awaitUsed(t, memory, 25*borrowMin)
	}
	if read(borrowMin-1) || !read(borrowMin) || read(2*borrowMin) {
		t.Error("the wrong lengths are borrowed")
	}
	for _, conn := range c.opened {
		conn.Close() // as a revocation does
	}
	c.Close()
	awaitUsed(t, memory, 0)
	release()
	checkPiece(t, c, 99, borrowMin)
}
