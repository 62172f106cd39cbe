// Package backupfile keeps metadata backups in files, or in another S3 store.
//
// It names the backups of a directory by cluster and time, removes the oldest when a new one is
// verified, and shows how far writing and reading are. It does not know what a backup contains:
// package backup of the daemon does. The backup and restore commands call it.
package backupfile

import (
	"context"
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
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/config/fileaccess"
)

const backupStamp = "20060102T150405.000Z.bak"

func namePrefix(cluster string) string { return "ashlar-" + cluster + "-" }

// rotation names a new backup, and returns those among names that it makes outdated.
func rotation(names []string, cluster string, keep int) (name string, outdated []string) {
	name = namePrefix(cluster) + time.Now().UTC().Format(backupStamp)
	names = slices.DeleteFunc(names, func(old string) bool {
		stamp, ours := strings.CutPrefix(old, namePrefix(cluster))
		_, err := time.Parse(backupStamp, stamp)
		return !ours || err != nil || old == name
	})
	slices.Sort(names)
	return name, names[:max(0, len(names)-(keep-1))]
}

// Rotate writes a new backup into a directory, verifies it, and only then removes all but
// the newest keep. Those of another cluster stay: an empty cluster that was set up after a
// disaster must not displace them. Write gets the file, with what a killed command has left in it,
// and the writer to it.
func Rotate(path, cluster string, keep int, write func(*os.File, io.Writer) error, verify func(*os.File) error) (string, error) {
	if err := ashlar.MakeDir(path, 0o700); err != nil {
		return "", err
	}
	dir, err := fileaccess.Lock(path)
	if err != nil {
		return "", err
	}
	defer fileaccess.Unlock(dir)
	names, err := dir.Readdirnames(0)
	if err != nil {
		return "", err
	}
	name, outdated := rotation(names, cluster, keep)
	partial := filepath.Join(path, ".backup.partial")
	removeTemporary(partial)
	f, err := openPartial(partial)
	if err != nil {
		return "", err
	}
	err = fill(f, func(f *os.File) error {
		if err := write(f, &sparing{file: f}); err != nil {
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
	for _, old := range outdated {
		err = errors.Join(err, os.Remove(filepath.Join(path, old)))
	}
	return filepath.Join(path, name), err
}

// openPartial replaces a file that others could read, or that has a second name.
func openPartial(path string) (*os.File, error) {
	if f, err := os.OpenFile(path, os.O_RDWR|syscall.O_NOFOLLOW, 0); err == nil {
		if isPrivate(f) {
			return f, nil
		}
		f.Close()
	}
	os.Remove(path)
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
}

// sparing stops a backup before it fills a file system that the metadata may be on too.
type sparing struct{ file *os.File }

// reserve is what a backup of some size leaves free of a file system.
func reserve(size, total uint64) uint64 {
	if size < 64*ashlar.MiB {
		return min(total/20, ashlar.GiB)
	}
	return total / 5
}

func (s *sparing) Write(p []byte) (int, error) {
	size, err := s.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0, err
	}
	var fs syscall.Statfs_t
	if syscall.Fstatfs(int(s.file.Fd()), &fs) == nil && fs.Blocks > 0 {
		if want := reserve(uint64(size)+uint64(len(p)), fs.Blocks*uint64(fs.Bsize)); fs.Bavail*uint64(fs.Bsize) < want+uint64(len(p)) {
			return 0, fmt.Errorf("the backup would leave less than %s free in %s: remove older backups and lower --keep, or use another directory or an S3 store",
				ashlar.FormatSize(want), filepath.Dir(s.file.Name()))
		}
	}
	return s.file.Write(p)
}

// Create writes a new file, which gets its name when it is complete. Write is that of Rotate.
func Create(path string, write func(*os.File, io.Writer) error) error {
	if err := checkAbsent(path); err != nil {
		return err
	}
	dir, name := filepath.Split(path)
	prefix := dir + ".ashlar-partial-"
	f, err := claim(prefix + digest(name))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	defer fileaccess.Unlock(f)
	sweep(prefix, discard)
	err = errors.Join(write(f, f), f.Sync(), checkAbsent(path))
	if !hasItsName(f) {
		return errors.Join(err, fmt.Errorf("%s was removed during the backup: run the command again", f.Name()))
	}
	if err == nil {
		err = ashlar.RenameFile(f.Name(), path)
	}
	if hasItsName(f) {
		discard(f.Name())
	}
	return err
}

func checkAbsent(path string) error {
	_, err := os.Lstat(path)
	if err == nil {
		return &os.PathError{Op: "open", Path: path, Err: syscall.EEXIST}
	} else if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

func fill(f *os.File, write func(*os.File) error) error {
	if err := errors.Join(write(f), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// Open opens the backup at a path or URL, whose reading is shown on bar.
func Open(ctx context.Context, path string, bar *ui.Progress) (io.ReadCloser, error) {
	if IsURL(path) {
		object, err := ParseURL(path, false)
		if err != nil {
			return nil, err
		}
		return object.Open(ctx, bar)
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return Shown(f, bar), nil
}

// Shown returns a reader of f that shows on bar how far it is.
func Shown(f *os.File, bar *ui.Progress) io.ReadCloser {
	var size int64
	if info, err := f.Stat(); err == nil { // without it there is no time left
		size = info.Size()
	}
	return shown(f, size, bar)
}

func shown(f io.ReadCloser, size int64, bar *ui.Progress) io.ReadCloser {
	m := &meter{bar: bar, format: "%s of the backup read", total: uint64(size)}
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
