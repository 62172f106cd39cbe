package wire

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"ashlar"
)

// socketCallMax bounds the bytes of one system call, during which the goroutine cannot be preempted.
const socketCallMax = 512 * ashlar.KiB

// socket reads and writes without telling Go's scheduler of the system calls, which never block.
// The scheduler would wake its monitor thread for them, and move the processor to another thread
// whenever one takes 20 µs.
type socket struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the call under way in one direction. Keeping it here saves its allocations.
type transfer struct {
	sync.Mutex
	try   func(fd uintptr) (done bool)
	head  []byte // written before p
	p     []byte
	n     int
	errno syscall.Errno
}

// newSocket returns conn itself unless it is a socket of package net.
func newSocket(conn net.Conn) net.Conn {
	var raw syscall.RawConn
	switch c := conn.(type) { // SyscallConn fails only for a zero value
	case *net.TCPConn:
		raw, _ = c.SyscallConn()
	case *net.UnixConn:
		raw, _ = c.SyscallConn()
	default:
		return conn
	}
	s := &socket{Conn: conn, raw: raw}
	s.in.try, s.out.try = s.in.read, s.out.write
	return s
}

// Nonblocking returns a listener whose connections read and write with less work for the scheduler.
func Nonblocking(ln net.Listener) net.Listener { return socketListener{ln} }

type socketListener struct{ net.Listener }

func (l socketListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return newSocket(conn), err
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return s.Conn.Read(p)
	}
	t := &s.in
	t.Lock()
	defer t.Unlock()
	t.p = p[:min(len(p), socketCallMax)]
	n, err := s.result("read", t, s.raw.Read(t.try))
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (s *socket) Write(p []byte) (int, error) { return s.writeBoth(nil, p) }

// writeBoth writes head and then p, if possible with one system call.
func (s *socket) writeBoth(head, p []byte) (int, error) {
	t := &s.out
	t.Lock()
	defer t.Unlock()
	t.head, t.p = head, p
	return s.result("write", t, s.raw.Write(t.try))
}

// result ends a transfer, with the error that package net would return.
func (s *socket) result(op string, t *transfer, err error) (int, error) {
	n, errno := t.n, t.errno
	t.head, t.p, t.n, t.errno = nil, nil, 0, 0
	if errno != 0 {
		from := s.LocalAddr()
		return n, &net.OpError{Op: op, Net: from.Network(), Source: from, Addr: s.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
	}
	if failed, ok := err.(*net.OpError); ok {
		failed.Op = op
	}
	return n, err
}

func (t *transfer) read(fd uintptr) (done bool) {
	for {
		n, _, errno := syscall.RawSyscall(syscall.SYS_READ, fd, uintptr(unsafe.Pointer(&t.p[0])), uintptr(len(t.p)))
		switch errno {
		case 0:
			t.n = int(n)
			return true
		case syscall.EINTR:
		default:
			return t.failed(errno)
		}
	}
}

func (t *transfer) write(fd uintptr) (done bool) {
	for len(t.head)+len(t.p) > 0 {
		parts := [2]syscall.Iovec{{Base: unsafe.SliceData(t.head)}, {Base: unsafe.SliceData(t.p)}}
		parts[0].SetLen(len(t.head))
		parts[1].SetLen(min(len(t.p), socketCallMax))
		n, _, errno := syscall.RawSyscall(syscall.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&parts)), uintptr(len(parts)))
		switch errno {
		case 0:
			ofHead := min(int(n), len(t.head))
			t.head, t.p, t.n = t.head[ofHead:], t.p[int(n)-ofHead:], t.n+int(n)
		case syscall.EINTR:
		default:
			return t.failed(errno)
		}
	}
	return true
}

// failed reports false if the call is to be repeated when the socket is ready.
func (t *transfer) failed(errno syscall.Errno) bool {
	if errno != syscall.EAGAIN {
		t.errno = errno
	}
	return t.errno != 0
}
