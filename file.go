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

func syncParent(path string) error {
	dir, err := os.Open(filepath.Dir(filepath.Clean(path)))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
