// Package diskloan lets a command borrow a disk from the daemon of its host.
//
// The command locks the file loan-ID in the daemon's state directory, and the daemon keeps that disk
// closed while the lock is held. So the disk returns to service however the command ends. A file that
// is not empty says that the disk was released: the daemon forgets it, and removes the file.
//
// A loan is only a request. The exclusive open of the device keeps the two processes apart. The package
// knows neither devices nor whether the cluster can spare the disk.
package diskloan

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const prefix = "loan-"

// State is that of one disk's loan.
type State uint8

// The states.
const (
	None State = iota
	Borrowed
	Released
)

// File returns the path of a disk's file.
func File(dir, disk string) string { return filepath.Join(dir, prefix+disk) }

// Loan is held by a command.
type Loan struct{ file *os.File }

// Borrow asks the daemon to close a disk. It does not wait for that.
func Borrow(dir, disk string) (*Loan, error) {
	file, err := os.OpenFile(File(dir, disk), os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, 0o644)
	if err != nil {
		return nil, err
	}
	// The daemon is another user, and root's umask may be strict.
	err = errors.Join(file.Chmod(0o644), syscall.Flock(int(file.Fd()), syscall.LOCK_SH))
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Loan{file}, nil
}

// Release tells the daemon that the disk will not return. That needs no space on the volume.
func (l *Loan) Release() error { return errors.Join(l.file.Truncate(1), l.file.Sync()) }

// End ends the loan. The file stays, because another command may have it open.
func (l *Loan) End() {
	_ = syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN) // a child that is being started would keep the lock
	l.file.Close()
}

// StateOf returns the state of a disk's loan. A file that cannot be read is no loan.
func StateOf(dir, disk string) State {
	file, err := os.Open(File(dir, disk))
	if err != nil {
		return None
	}
	defer file.Close()
	// The lock is tested first: a command that has let it go has written all that it will.
	locked := errors.Is(syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK)
	defer syscall.Flock(int(file.Fd()), syscall.LOCK_UN)
	switch info, err := file.Stat(); {
	case err == nil && info.Size() > 0:
		return Released
	case locked:
		return Borrowed
	}
	return None
}

// AllReleased lists the disks in the state Released.
func AllReleased(dir string) (disks []string) {
	entries, _ := os.ReadDir(dir) // a new host has no directory yet
	for _, entry := range entries {
		if disk, ok := strings.CutPrefix(entry.Name(), prefix); ok && StateOf(dir, disk) == Released {
			disks = append(disks, disk)
		}
	}
	return disks
}
