package replica

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
)

const preallocateStep = 2 * ashlar.MiB

// gradualFS preallocates Pebble's logs a little ahead of their ends. Pebble takes 70 MiB for each
// at once, even in an empty store, and on a nearly full volume all that is left.
type gradualFS struct{ vfs.FS }

func (g gradualFS) Unwrap() vfs.FS { return g.FS }

func (g gradualFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return gradual(g.FS.Create(name, category))
}

func (g gradualFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return gradual(g.FS.ReuseForWrite(from, to, category))
}

func gradual(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &gradualFile{File: f}, nil
}

type gradualFile struct {
	vfs.File
	written, allocated, wanted int64
}

func (f *gradualFile) Preallocate(off, length int64) error {
	f.wanted = off + length
	return nil
}

func (f *gradualFile) Write(p []byte) (int, error) {
	f.written += int64(len(p))
	if f.allocated < min(f.written+preallocateStep, f.wanted) {
		to := f.written + 2*preallocateStep
		_ = f.File.Preallocate(f.allocated, to-f.allocated) // the write reports a full volume
		f.allocated = to
	}
	return f.File.Write(p)
}
