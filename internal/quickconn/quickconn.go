// Package quickconn reads and writes sockets without telling Go's scheduler.
//
// These calls never wait, because the socket does not block. But the first ordinary system call of an idle
// process wakes the runtime's monitor thread, which then polls every 20 µs. For requests that arrive one at a
// time, that thread uses a seventh of the CPU time.
package quickconn

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"ashlar/internal/race"
)

// bytesMax is the longest quick call. During a longer one, other goroutines should get the processor.
const bytesMax = 64 << 10

type quickConn struct {
	net.Conn
	raw syscall.RawConn
}

// Wrap returns a connection whose short reads and writes wake no other thread. Anything but a socket stays as it is.
func Wrap(conn net.Conn) net.Conn {
	socket, ok := conn.(syscall.Conn)
	if !ok || race.Enabled { // the detector learns from ordinary calls that a write precedes its read
		return conn
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return conn
	}
	return &quickConn{Conn: conn, raw: raw}
}

// Read implements net.Conn.
func (c *quickConn) Read(p []byte) (int, error) {
	if len(p) == 0 || len(p) > bytesMax {
		return c.Conn.Read(p)
	}
	var n int
	var errno syscall.Errno
	err := c.raw.Read(func(fd uintptr) bool {
		n, errno = call(syscall.SYS_READ, fd, p)
		return errno != syscall.EAGAIN
	})
	if err == nil && errno == 0 && n == 0 {
		return 0, io.EOF
	}
	return n, c.failure("read", err, errno)
}

// Write implements net.Conn.
func (c *quickConn) Write(p []byte) (int, error) {
	if len(p) == 0 || len(p) > bytesMax {
		return c.Conn.Write(p)
	}
	var sent int
	var errno syscall.Errno
	err := c.raw.Write(func(fd uintptr) bool {
		for errno = 0; errno == 0 && sent < len(p); {
			var n int
			n, errno = call(syscall.SYS_WRITE, fd, p[sent:])
			sent += n
		}
		return errno != syscall.EAGAIN
	})
	return sent, c.failure("write", err, errno)
}

func call(trap, fd uintptr, p []byte) (int, syscall.Errno) {
	for {
		n, _, errno := syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)))
		if errno == 0 {
			return int(n), 0
		}
		if errno != syscall.EINTR {
			return 0, errno
		}
	}
}

// failure returns the error of package net for a failed wait or system call, or nil.
func (c *quickConn) failure(op string, wait error, errno syscall.Errno) error {
	if failed, ok := wait.(*net.OpError); ok {
		failed.Op = op
	}
	if wait != nil || errno == 0 {
		return wait
	}
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}

// Listener applies Wrap to the connections that it accepts.
type Listener struct{ net.Listener }

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Wrap(conn), nil
}
