// Package prealloc preallocates Pebble's logs a little ahead of their ends.
//
// Pebble itself takes more than a full memtable for each log at once, even in an empty store, and on a
// nearly full volume all that is left. The daemon uses this package for its metadata store and for
// the index of each disk. Waiting for free space is the job of package statedir.
package prealloc

import "github.com/cockroachdb/pebble/v2/vfs"

// Gradually returns a file system that keeps one to two steps allocated beyond the end of each log.
func Gradually(under vfs.FS, stepBytes int64) vfs.FS { return gradualFS{under, stepBytes} }

type gradualFS struct {
	vfs.FS
	stepBytes int64
}

func (g gradualFS) Unwrap() vfs.FS { return g.FS }

func (g gradualFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return g.wrap(g.FS.Create(name, category))
}

func (g gradualFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return g.wrap(g.FS.ReuseForWrite(from, to, category))
}

func (g gradualFS) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &gradualFile{File: f, stepBytes: g.stepBytes}, nil
}

type gradualFile struct {
	vfs.File
	stepBytes                  int64
	written, allocated, wanted int64
}

func (f *gradualFile) Preallocate(off, length int64) error {
	f.wanted = off + length
	return nil
}

func (f *gradualFile) Write(p []byte) (int, error) {
	end := f.written + int64(len(p))
	if f.allocated < min(end+f.stepBytes, f.wanted) {
		to := end + 2*f.stepBytes
		_ = f.File.Preallocate(f.allocated, to-f.allocated) // the write reports a full volume
		f.allocated = to
	}
	n, err := f.File.Write(p)
	f.written += int64(n) // on a full volume the rest is retried
	return n, err
}
