package statedir

// When the volume is full, half of the ballast is released at once, for the placement member and the
// small files. The program that has filled the volume may take that too. So the other half stays in a
// file of another name, and shrinks only when a store's write has failed.

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
)

const (
	// The ballast is a fiftieth of the volume, at most ballastMax. A small store needs no more
	// than ballastMin and the size of its files, which are added up every sizeEvery.
	ballastMin, sizeEvery    = 16 * ashlar.MiB, 10 * time.Second
	ballastShare, ballastMax = 50, 64 * ashlar.MiB
	ballastName, restName    = "ballast", "ballast-rest"
)

func ballastBytes(u health.Volume) uint64 { return min(u.Size/ballastShare, ballastMax) }

// ballast keeps the ballast file while there is free space, and halves it when there is none.
func (d *Dir) ballast(u health.Volume) error {
	d.ballastMu.Lock()
	defer d.ballastMu.Unlock()
	want := ballastBytes(u)
	path := filepath.Join(d.path, ballastName)
	info, err := os.Stat(path)
	switch {
	case err == nil && u.Free < want/4:
		return d.halveLocked(blockdev.Reserved(info))
	case u.Free >= u.Reserve+2*want && (errors.Is(err, fs.ErrNotExist) || err == nil && blockdev.Reserved(info) < int64(want) && time.Since(d.sized) > sizeEvery):
		d.sized = time.Now()
		if err := os.RemoveAll(d.restPath()); err != nil {
			return err
		}
		return reserve(path, min(int64(want), ballastMin+d.fileBytes()&^(ashlar.MiB-1)))
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

func (d *Dir) restPath() string { return filepath.Join(d.path, restName) }

func (d *Dir) halveLocked(sizeBytes int64) error {
	d.log.Error("the volume of the state directory is full: its ballast file is released, so that reads and deletes can continue", "dir", d.path, "bytes", sizeBytes)
	path := filepath.Join(d.path, ballastName)
	if shrink(path, sizeBytes/2) == nil && ashlar.RenameFile(path, d.restPath()) == nil {
		return nil
	}
	return os.RemoveAll(path) // some file systems need space for everything else
}

// release frees some of the ballast, and reports whether there was any.
func (d *Dir) release(bytes int64) bool {
	d.ballastMu.Lock()
	defer d.ballastMu.Unlock()
	if info, err := os.Stat(filepath.Join(d.path, ballastName)); err == nil {
		return d.halveLocked(blockdev.Reserved(info)) == nil
	}
	rest, size, err := d.openRest()
	if err != nil {
		return false
	}
	defer rest.Close()
	if size == 0 || rest.Truncate(max(0, size-bytes)) != nil {
		return false
	}
	_ = rest.Sync() // some file systems reuse blocks only after a commit
	return true
}

// reclaim returns the space of a deleted file to a ballast that has been released.
func (d *Dir) reclaim(bytes int64) {
	d.ballastMu.Lock()
	defer d.ballastMu.Unlock()
	rest, size, err := d.openRest()
	if err != nil {
		return
	}
	defer rest.Close()
	if want := min(size+bytes, int64(ballastBytes(d.Usage())/2)); want > size {
		_ = blockdev.Occupy(rest, size, want) // another program may have been faster
	}
}

func (d *Dir) openRest() (rest *os.File, sizeBytes int64, err error) {
	info, err := os.Stat(d.restPath())
	if err != nil {
		return nil, 0, err
	}
	rest, err = os.OpenFile(d.restPath(), os.O_WRONLY, 0)
	return rest, info.Size(), err
}

func (d *Dir) fileBytes() (sum int64) {
	_ = fs.WalkDir(os.DirFS(d.path), ".", func(path string, e fs.DirEntry, err error) error { // files come and go
		if err == nil && path != ballastName {
			if info, err := e.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}

// reserve makes a file that takes up at least bytes.
func reserve(path string, bytes int64) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && blockdev.Reserved(info) < bytes {
		err = blockdev.Reserve(f, blockdev.Reserved(info)&^(ashlar.MiB-1), bytes)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func shrink(path string, bytes int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(blockdev.Release(f, bytes), f.Close())
}
