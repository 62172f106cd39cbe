package volumefault

import (
	"io/fs"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestErrorsOfFiles(t *testing.T) {
	for errno, want := range map[syscall.Errno]struct{ is, inMessage bool }{
		syscall.EIO: {true, true}, syscall.EBADMSG: {true, true}, syscall.ENXIO: {true, true},
		syscall.ENODEV: {true, true}, syscall.ENODATA: {true, true},
		syscall.ENOTCONN: {true, false}, syscall.ETIMEDOUT: {true, false},
		syscall.ENOSPC: {}, syscall.ENOENT: {},
	} {
		err := &fs.PathError{Op: "write", Path: "/state/log", Err: errno}
		if is, inMessage := Is(err), InMessage(err.Error()); is != want.is || inMessage != want.inMessage {
			t.Errorf("%v: Is %v and InMessage %v, want %+v", err, is, inMessage, want)
		}
	}
}

func TestMessagesOfSocketsDoNotCount(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENODEV, syscall.ENOTCONN, syscall.ETIMEDOUT} {
		err := &net.OpError{Op: "listen", Net: "tcp", Addr: &net.TCPAddr{Port: 7101}, Err: os.NewSyscallError("bind", errno)}
		if InMessage("failed to serve: " + err.Error()) {
			t.Errorf("%v counts as a faulty volume", err)
		}
	}
}
