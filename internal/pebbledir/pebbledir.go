// Package pebbledir holds the directory of a Pebble store while its owner checks, opens or discards it.
//
// Pebble reports a held lock as it reports damage, and the files of a running store change during a check. So an
// owner that discards a damaged store takes the lock first, and keeps it. The package knows nothing of what the
// stores contain. The index of a disk, the repair queue and the metadata store use it.
package pebbledir

import (
	"errors"
	"fmt"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
)

// lockFile is Pebble's name for it.
const lockFile = "LOCK"

// Dir is a directory that nobody else can open.
type Dir struct {
	// Lock is for pebble.Options. It must be closed after the store.
	Lock *pebble.Lock

	fs   vfs.FS
	path string
}

// Hold locks a directory, which it creates if necessary. An error says nothing about the store in it.
func Hold(fs vfs.FS, path string) (*Dir, error) {
	if err := create(fs, path); err != nil {
		return nil, err
	}
	lock, err := pebble.LockDirectory(path, fs)
	if err != nil {
		return nil, fmt.Errorf("%s cannot be locked, and may be in use: %w", path, err)
	}
	return &Dir{Lock: lock, fs: fs, path: path}, nil
}

// create makes a directory and its parents durable. Pebble does that only for those that it creates itself, so
// a power cut could take them away with every store in them.
func create(fs vfs.FS, path string) error {
	return ashlar.Directories{
		Stat:     func(path string) (os.FileInfo, error) { return fs.Stat(path) },
		MkdirAll: fs.MkdirAll,
		Sync: func(path string) error {
			dir, err := fs.OpenDir(path)
			if err != nil {
				return err
			}
			return errors.Join(dir.Sync(), dir.Close())
		},
	}.Make(path, 0o755)
}

// Empty removes the store, which must be closed. The lock's file stays, or another process could lock a new one.
func (d *Dir) Empty() error {
	names, err := d.fs.List(d.path)
	if err != nil {
		return err
	}
	for _, name := range names {
		if name == lockFile {
			continue
		}
		if err := d.fs.RemoveAll(d.fs.PathJoin(d.path, name)); err != nil {
			return err
		}
	}
	return nil
}
