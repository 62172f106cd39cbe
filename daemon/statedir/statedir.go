// Package statedir watches the volume that a host keeps its own files on: metadata, the
// indexes of its disks, its lists.
//
// A store on a full volume cannot write, and without writing it cannot delete either. Two measures keep deletes
// working. New rows are rejected while some space is still free. And a ballast file holds a last part of the
// volume, which is released if something else fills the volume anyway.
package statedir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
)

const (
	every = time.Second
	// The reserve is a tenth of the volume, at most reserveMax: space to compact what is
	// deleted on a volume of any size.
	reserveShare, reserveMax = 10, 2 * ashlar.GiB
	// The ballast is a fiftieth of the volume, at most ballastMax. A small store needs no more
	// than ballastMin and the size of its files, which are added up every sizeEvery.
	ballastMin, sizeEvery    = 16 * ashlar.MiB, 10 * time.Second
	ballastShare, ballastMax = 50, 64 * ashlar.MiB
	ballastName              = "ballast"
)

// Dir is a watched directory.
type Dir struct {
	path  string
	log   *slog.Logger
	usage atomic.Pointer[health.Volume]
	ask   *func() health.Volume // set by Reported; a pointer keeps Dir comparable
	sized time.Time
}

// Open makes the directory if it is missing and looks at its volume.
func Open(path string, log *slog.Logger) (*Dir, error) {
	d := &Dir{path: path, log: log}
	err := os.MkdirAll(path, 0o750)
	if err == nil {
		err = d.look()
	}
	if err != nil {
		return nil, ashlar.E("daemon: state directory", path, ashlar.Unavailable, err)
	}
	return d, nil
}

// Unwatched returns a Dir for files that are on no volume: it is never full.
func Unwatched() *Dir {
	d := &Dir{}
	d.usage.Store(&health.Volume{})
	return d
}

// Reported returns a Dir whose usage comes from a function. Without one it is Unwatched.
func Reported(usage func() health.Volume) *Dir {
	if usage == nil {
		return Unwatched()
	}
	return &Dir{ask: &usage}
}

// Run looks at the volume until ctx ends.
func (d *Dir) Run(ctx context.Context) {
	for range loop.Ticks(ctx, every) {
		if err := d.look(); err != nil {
			d.log.Warn("the volume of the state directory cannot be looked at", "dir", d.path, "error", err)
		}
	}
}

// Usage is how full the volume was a moment ago.
func (d *Dir) Usage() health.Volume {
	if d.ask != nil {
		return (*d.ask)()
	}
	return *d.usage.Load()
}

// Room returns an error of kind Full if the volume has no space for new rows.
func (d *Dir) Room() error {
	if u := d.Usage(); u.Full() {
		return meta.VolumeFull(d.path, fmt.Errorf(
			"the volume has %d MiB free of %d, and %d are kept for deletes: delete objects or enlarge the volume",
			u.Free/ashlar.MiB, u.Size/ashlar.MiB, u.Reserve/ashlar.MiB))
	}
	return nil
}

func (d *Dir) look() error {
	var v unix.Statfs_t
	if err := unix.Statfs(d.path, &v); err != nil {
		return err
	}
	block := uint64(v.Bsize)
	u := health.Volume{Size: v.Blocks * block, Free: v.Bavail * block}
	u.Reserve = min(u.Size/reserveShare, reserveMax)
	old := d.usage.Swap(&u)
	if u.Full() && (old == nil || !old.Full()) {
		d.log.Error("the volume of the state directory is nearly full: new metadata is rejected, deletes continue",
			"dir", d.path, "free", u.Free, "reserve", u.Reserve)
	}
	return d.ballast(u)
}

// ballast keeps the ballast file while there is free space, and removes it when there is none.
func (d *Dir) ballast(u health.Volume) error {
	want := min(u.Size/ballastShare, ballastMax)
	path := filepath.Join(d.path, ballastName)
	info, err := os.Stat(path)
	switch {
	case err == nil && u.Free < want/4:
		d.log.Error("the volume of the state directory is full: its ballast file is removed, so that deletes can continue", "dir", d.path, "bytes", want)
		return os.Remove(path)
	case u.Free >= u.Reserve+2*want && (errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() < int64(want) && time.Since(d.sized) > sizeEvery):
		d.sized = time.Now()
		return reserve(path, min(int64(want), ballastMin+d.fileBytes()&^(ashlar.MiB-1)))
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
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
	if err == nil && info.Size() < bytes {
		err = blockdev.Occupy(f, info.Size(), bytes)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}
