package backupfile

// A running backup holds the lock of a file that is named after its destination. The kernel drops
// the lock of a killed command, so whoever gets it may continue or remove what is left.

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// abandonedAfter is well above the time for which a killed backup can be continued.
const abandonedAfter = 10 * time.Minute

var errClaimed = errors.New("another command is writing this backup: wait until it has ended")

// digest makes a part of a file name, always of the same length.
func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:12])
}

// claim opens or creates a private file, and locks it. Remove or rename it before closing it.
func claim(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	existed := errors.Is(err, fs.ErrExist)
	if existed {
		f, err = os.OpenFile(path, os.O_RDWR|syscall.O_NOFOLLOW, 0)
	}
	if err != nil {
		return nil, err
	}
	// On a file system without locks, only the file's creator knows that it is alone.
	switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
	case err == syscall.EWOULDBLOCK || !hasItsName(f):
		f.Close()
		return nil, errClaimed
	case err != nil && existed:
		f.Close()
		return nil, errors.New("cannot lock " + path + ": remove it if no backup is running")
	case existed && !isPrivate(f):
		if err := errors.Join(os.Remove(path), f.Close()); err != nil {
			return nil, err
		}
		return claim(path)
	}
	removeTemporary(path)
	return f, nil
}

func hasItsName(f *os.File) bool {
	opened, errOpened := f.Stat()
	named, errNamed := os.Lstat(f.Name())
	return errOpened == nil && errNamed == nil && os.SameFile(opened, named)
}

// isPrivate reports whether nobody else can read a file, and it has no second name.
func isPrivate(f *os.File) bool {
	var st syscall.Stat_t
	return syscall.Fstat(int(f.Fd()), &st) == nil && st.Mode == syscall.S_IFREG|0o600 && int(st.Uid) == os.Geteuid() && st.Nlink == 1
}

// withPrefix returns the paths in the directory of prefix that begin with it.
func withPrefix(prefix string) (paths []string) {
	dir, start := filepath.Split(prefix)
	entries, _ := os.ReadDir(dir + ".") // cleaning up must not fail a backup
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), start) {
			paths = append(paths, dir+e.Name())
		}
	}
	return paths
}

// removeTemporary removes what a kill within ashlar.ReplaceFile has left of the files named path.*.
func removeTemporary(path string) {
	dir, name := filepath.Split(path)
	for _, temporary := range withPrefix(dir + ".new-" + name + ".") {
		os.Remove(temporary)
	}
}

// discard removes a claimed file, and those named path.*.
func discard(path string) {
	for _, file := range append(withPrefix(path+"."), path) {
		os.Remove(file)
	}
}

// sweep claims each abandoned file whose path is prefix and a digest, and calls clean for it.
func sweep(prefix string, clean func(path string)) {
	for _, path := range withPrefix(prefix) {
		if info, err := os.Lstat(path); err != nil || len(path) != len(prefix+digest("")) || time.Since(info.ModTime()) < abandonedAfter {
			continue
		}
		if f, err := claim(path); err == nil {
			clean(path)
			f.Close()
		}
	}
}
