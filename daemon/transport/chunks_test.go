package transport

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// The test is the daemon. Version 4 offers two files, and reads chunks of 1 byte to 512 KiB.
func TestGatewaySendsChunksToVersion4(t *testing.T) {
	addr := t.TempDir() // makes the socket's name unique
	ln, err := net.Listen("unix", localSocket(addr))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	sent := make([]byte, 3<<19+5)
	rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		conn, err := DialLocal(t.Context(), addr, LocalHost{}, nil)
		if err != nil {
			t.Error(err)
			ln.Close()
			return
		}
		defer conn.Close()
		for _, part := range [][]byte{sent[:3], nil, sent[3:]} {
			conn.Write(part)
		}
	}()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	window, fd, err := newWindow()
	if err != nil {
		t.Fatal(err)
	}
	defer window.Release()
	defer unix.Close(fd)
	conn.Write(LocalHost{}.greeting())
	if err := expect(conn, localGo, localGo); err != nil {
		t.Fatal(err)
	}
	conn.(*net.UnixConn).WriteMsgUnix([]byte{localGo}, unix.UnixRights(fd, fd), nil)
	var got bytes.Buffer
	for length := uint32(0); binary.Read(conn, binary.LittleEndian, &length) == nil; {
		if length == 0 || length > 512<<10 {
			t.Fatalf("a chunk of %d bytes", length)
		}
		io.CopyN(&got, conn, int64(length))
	}
	if !bytes.Equal(got.Bytes(), sent) {
		t.Errorf("%d other bytes arrived", got.Len())
	}
}
