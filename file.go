package ashlar

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// ReplaceFile replaces a file, atomically and durably, with what write writes. If that fails, the old
// file stays. Of concurrent writers the last one wins. A crash can leave a file .new-NAME-* beside it.
func ReplaceFile(path string, mode fs.FileMode, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-"+filepath.Base(path)+"-")
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = errors.Join(f.Chmod(mode), f.Sync())
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncParent(path)
}

// WriteFile is ReplaceFile for content that is in memory.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	return ReplaceFile(path, mode, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

// RenameFile renames a file or a directory so that a power cut does not undo it.
func RenameFile(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(syncParent(to), syncParent(from))
}

// RemoveFile removes a file so that a power cut does not bring it back.
func RemoveFile(path string) error {
	if err := os.Remove(path); err != nil {
		return err
	}
	return syncParent(path)
}

// MakeDir is os.MkdirAll, but a power cut does not remove the directories that it creates.
func MakeDir(path string, mode fs.FileMode) error {
	return Directories{os.Stat, os.MkdirAll, syncDir}.Make(path, mode)
}

// Directories are the calls that MakeDir needs of a file system, which may be a simulated one.
type Directories struct {
	Stat     func(path string) (fs.FileInfo, error)
	MkdirAll func(path string, mode fs.FileMode) error
	// Sync makes the entries of a directory durable.
	Sync func(path string) error
}

// Make is MakeDir in that file system.
func (d Directories) Make(path string, mode fs.FileMode) error {
	var missing []string
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := d.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		missing = append(missing, dir)
	}
	if err := d.MkdirAll(path, mode); err != nil {
		return err
	}
	for _, dir := range missing {
		err := d.Sync(filepath.Dir(dir))
		if errors.Is(err, fs.ErrPermission) {
			// A parent that may be written but not read cannot be opened. Journaling file systems
			// commit the entry together with the new directory.
			err = d.Sync(dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func syncParent(path string) error { return syncDir(filepath.Dir(filepath.Clean(path))) }

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
