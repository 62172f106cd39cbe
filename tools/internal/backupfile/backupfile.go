// Package backupfile keeps metadata backups in files.
//
// It names the backups of a directory by cluster and time, removes the oldest when a new one is
// verified, and shows how far writing and reading are. It does not know what a backup contains:
// package backup of the daemon does. The backup and restore commands call it.
package backupfile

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
	"ashlar/tools/internal/fileaccess"
	"ashlar/tools/internal/ui"
)

const backupStamp = "20060102T150405.000Z.bak"

// Rotate writes a new backup into a directory, verifies it, and only then removes all but
// the newest keep. Those of another cluster stay: an empty cluster that was set up after a
// disaster must not displace them.
func Rotate(path, cluster string, keep int, write func(io.Writer) error, verify func(*os.File) error) (string, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return "", err
	}
	dir, err := fileaccess.Lock(path)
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
	partial := filepath.Join(path, ".backup.partial")
	os.Remove(partial) // of a command that was killed
	err = Create(partial, func(f *os.File) error {
		if err := write(&sparing{file: f}); err != nil {
			return err
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			return err
		}
		return verify(f)
	})
	if err == nil {
		err = ashlar.RenameFile(partial, filepath.Join(path, name))
	}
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

// Create writes a new file, which it removes on failure.
func Create(path string, write func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if err = errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

// Open opens a backup whose reading is shown on bar.
func Open(path string, bar *ui.Progress) (io.ReadCloser, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return Shown(f, bar), nil
}

// Shown returns a reader of f that shows on bar how far it is.
func Shown(f *os.File, bar *ui.Progress) io.ReadCloser {
	m := &meter{bar: bar, format: "%s of the backup read"}
	if info, err := f.Stat(); err == nil { // without it there is no time left
		m.total = uint64(info.Size())
	}
	m.Write(nil) // a restore reads the file twice, and each time has its own estimate
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(f, m), f}
}

// Counted returns a writer to w that shows on bar how much was written. The total is not known before.
func Counted(w io.Writer, bar *ui.Progress) io.Writer {
	return io.MultiWriter(w, &meter{bar: bar, format: "%s of the backup written"})
}

type meter struct {
	bar         *ui.Progress
	format      string
	done, total uint64
}

func (m *meter) Write(p []byte) (int, error) {
	m.done += uint64(len(p))
	m.bar.Set(m.done, m.total, m.format, ashlar.FormatSize(m.done))
	return len(p), nil
}
