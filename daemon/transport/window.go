package transport

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"ashlar"
)

// windowBytes is the size of a Window's mapping. Only the pages that were used take memory.
const windowBytes = 16 * ashlar.MiB

// Window is memory that a daemon shares with the gateway at the other end of one LocalConn.
//
//   - Only the daemon can write it, and nobody can resize it: the file is sealed. So bytes that the
//     daemon has checked stay as they are, and no page disappears below a mapping.
//   - A response's bytes stay until the next request on the same connection. A gateway that
//     abandons a request closes the connection, so a late read lands in memory that nobody uses.
//   - The kernel frees it when both ends have closed the connection or died.
//
// One goroutine uses it at a time. Closing the connection meanwhile is safe.
type Window struct {
	bytes   []byte
	holders atomic.Int32 // the connection until it is closed, and the user

	paid    int
	refunds []func()
}

func mapWindow(fd, protection int) (*Window, error) {
	b, err := unix.Mmap(fd, 0, windowBytes, protection, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map shared memory: %w", err)
	}
	w := &Window{bytes: b}
	w.holders.Store(1)
	return w, nil
}

// newWindow returns a window and its file, which the caller closes. It fails before Linux 5.1.
func newWindow() (w *Window, fd int, err error) {
	if fd, err = unix.MemfdCreate("ashlar-window", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING); err != nil {
		return nil, 0, err
	}
	if err = unix.Ftruncate(fd, windowBytes); err == nil {
		w, err = mapWindow(fd, unix.PROT_READ|unix.PROT_WRITE)
	}
	if err == nil {
		const seals = unix.F_SEAL_FUTURE_WRITE | unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_SEAL
		if _, err = unix.FcntlInt(uintptr(fd), unix.F_ADD_SEALS, seals); err == nil {
			return w, fd, nil
		}
		w.Release()
	}
	unix.Close(fd)
	return nil, 0, err
}

// sendShared sends localGo, with the file of a window if the system provides one.
func (c *LocalConn) sendShared() error {
	var rights []byte
	if window, fd, err := newWindow(); err == nil {
		defer unix.Close(fd)
		c.window, rights = window, unix.UnixRights(fd)
	}
	_, _, err := c.socket.WriteMsgUnix([]byte{localGo}, rights, nil)
	return err
}

// receiveShared is the inverse of sendShared.
func (c *LocalConn) receiveShared() error {
	control := make([]byte, unix.CmsgSpace(2*4))
	_, n, flags, _, err := c.socket.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return err
	}
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) > 0 {
		fds, _ = unix.ParseUnixRights(&messages[0]) // the daemon sends no other kind
	}
	for _, fd := range fds {
		defer unix.Close(fd)
	}
	switch {
	case flags&unix.MSG_CTRUNC != 0:
		return errors.New("the daemon's shared memory did not arrive: too many open files, or a security module forbids it")
	case len(fds) == 0:
		return nil
	}
	c.window, err = mapWindow(fds[0], unix.PROT_READ)
	return err
}

// Window returns the connection's window, which the caller releases. It is nil if the connection
// has none or is closed.
func (c *LocalConn) Window() *Window {
	if c.window == nil || !c.window.acquire() {
		return nil
	}
	return c.window
}

// acquire begins a use of the window, unless it is unmapped.
func (w *Window) acquire() bool {
	for {
		n := w.holders.Load()
		if n == 0 || w.holders.CompareAndSwap(n, n+1) {
			return n > 0
		}
	}
}

// WindowOf is LocalConn.Window for an HTTP handler whose server has ConnContext.
func WindowOf(ctx context.Context) *Window {
	if c, ok := ctx.Value(connKey{}).(*LocalConn); ok {
		return c.Window()
	}
	return nil
}

// Bytes returns the first n bytes, nil if the window is smaller. They are valid until Release.
func (w *Window) Bytes(n int) []byte {
	if n > len(w.bytes) {
		return nil
	}
	return w.bytes[:n:n]
}

// Reserve is Bytes for the writer, which accounts for the pages that it touches for the first time:
// pay returns the function to call when they are freed, or nil to decline.
func (w *Window) Reserve(n int, pay func(bytes int) (refund func())) []byte {
	if n > w.paid && n <= len(w.bytes) {
		refund := pay(n - w.paid)
		if refund == nil {
			return nil
		}
		// With strict overcommit, touching a page that the system cannot provide raises SIGBUS.
		// This returns an error instead. EINVAL is a kernel before 5.14.
		if err := unix.Madvise(w.bytes[:n], unix.MADV_POPULATE_WRITE); err != nil && err != unix.EINVAL {
			refund()
			return nil
		}
		w.paid, w.refunds = n, append(w.refunds, refund)
	}
	return w.Bytes(n)
}

// Release ends a use of the window.
func (w *Window) Release() {
	if w.holders.Add(-1) > 0 {
		return
	}
	_ = unix.Munmap(w.bytes) // cannot fail for a slice that Mmap returned
	for _, refund := range w.refunds {
		refund()
	}
}
