// Package volumefault recognizes the errors of a faulty drive, file system or file server.
//
// They say nothing about the file that they name, which may be intact. So the daemon, the placement member and the
// container advise repairing the volume, and not recovering their directory. A full volume is not faulty. The package
// does not know what a service does about the fault.
package volumefault

import (
	"errors"
	"slices"
	"strings"
	"syscall"
)

var (
	ofStorage = []syscall.Errno{
		syscall.EIO, syscall.EROFS, syscall.ENXIO, syscall.ENODEV, syscall.ENODATA, syscall.EREMOTEIO,
		syscall.EUCLEAN, syscall.EBADMSG, syscall.ESTALE,
	}
	// ofConnections come from a lost file server, but also from any socket.
	ofConnections = []syscall.Errno{syscall.ENOTCONN, syscall.ETIMEDOUT}
)

// Is reports whether the error of a file operation comes from a faulty volume.
func Is(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && (slices.Contains(ofStorage, errno) || slices.Contains(ofConnections, errno))
}

// InMessage is Is for the text of an error that may also come from the network.
func InMessage(message string) bool {
	if strings.Contains(message, " tcp ") { // a socket returns ENODEV if the interface of its address is missing
		return false
	}
	return slices.ContainsFunc(ofStorage, func(errno syscall.Errno) bool { return strings.Contains(message, errno.Error()) })
}
