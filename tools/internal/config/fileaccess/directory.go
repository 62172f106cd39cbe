package fileaccess

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// Lock keeps other commands out of a directory until the result is passed to Unlock.
func Lock(path string) (*os.File, error) {
	dir, err := os.Open(path)
	if err == nil && syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == syscall.EWOULDBLOCK {
		dir.Close()
		return nil, fmt.Errorf("another command is writing to %s", path)
	}
	return dir, err
}

// Unlock closes a locked file. Closing alone leaves the lock to a child process that is just starting.
func Unlock(f *os.File) {
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) // the file system may have no locks
	f.Close()
}

// Own gives what is in a directory to a service's user, if we may and there is one.
func Own(dir, name string) error {
	who, err := user.Lookup(name)
	if name == "" || err != nil || os.Geteuid() != 0 {
		return nil
	}
	uid, errU := strconv.Atoi(who.Uid)
	gid, errG := strconv.Atoi(who.Gid)
	if err := errors.Join(errU, errG); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if err := os.Lchown(path, uid, gid); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil // a used token, or another command's temporary file
	})
}
