package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"ashlar"
)

const backupStamp = "20060102T150405.000Z.bak"

// keepBackup writes a new backup into a directory, verifies it, and only then removes all but
// the newest keep. Those of another cluster stay: an empty cluster that was set up after a
// disaster must not displace them.
func keepBackup(path, cluster string, keep int, write func(io.Writer) error, verify func(io.Reader) error) (string, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return "", err
	}
	dir, err := lockDirectory(path)
	if err != nil {
		return "", err
	}
	defer dir.Close()
	prefix := "ashlar-" + cluster + "-"
	older, err := dir.Readdirnames(0)
	if err != nil {
		return "", err
	}
	older = slices.DeleteFunc(older, func(name string) bool {
		stamp, ours := strings.CutPrefix(name, prefix)
		_, err := time.Parse(backupStamp, stamp)
		return !ours || err != nil
	})
	name := prefix + time.Now().UTC().Format(backupStamp)
	err = replaceIn(dir, name, ".backup.partial", func(f *os.File) error {
		if err := write(&sparing{file: f}); err != nil {
			return err
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
		return verify(f)
	})
	if err != nil {
		return "", err
	}
	slices.Sort(older)
	for _, old := range older[:max(0, len(older)-(keep-1))] {
		if old != name {
			err = errors.Join(err, os.Remove(filepath.Join(path, old)))
		}
	}
	return filepath.Join(path, name), err
}

// sparing stops a backup before it fills a file system that the metadata may be on too.
type sparing struct {
	file      *os.File
	unchecked int
}

func (s *sparing) Write(p []byte) (int, error) {
	if s.unchecked += len(p); s.unchecked >= 64*ashlar.MiB {
		s.unchecked = 0
		var fs syscall.Statfs_t
		if syscall.Fstatfs(int(s.file.Fd()), &fs) == nil && fs.Bavail < fs.Blocks/5 {
			return 0, fmt.Errorf("%s has less than a fifth of its space free: use another directory, or a lower --keep", filepath.Dir(s.file.Name()))
		}
	}
	return s.file.Write(p)
}

// lockDirectory keeps other commands out until the result is closed.
func lockDirectory(path string) (*os.File, error) {
	dir, err := os.Open(path)
	if err == nil && syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == syscall.EWOULDBLOCK {
		dir.Close()
		return nil, fmt.Errorf("another command is writing to %s", path)
	}
	return dir, err
}

// replaceIn gives a file in a locked directory its name only when it is complete and durable.
func replaceIn(dir *os.File, name, partial string, write func(*os.File) error) error {
	partial = filepath.Join(dir.Name(), partial)
	os.Remove(partial) // of a command that was killed
	f, err := os.OpenFile(partial, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(write(f), f.Sync(), f.Close()); err == nil {
		err = os.Rename(partial, filepath.Join(dir.Name(), name))
	}
	if err != nil {
		return errors.Join(err, os.Remove(partial))
	}
	return dir.Sync()
}
