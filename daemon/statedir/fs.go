package statedir

import (
	"context"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
)

const (
	// compactionOutput is how Pebble labels the files that a compaction writes.
	compactionOutput vfs.DiskWriteCategory = "pebble-compaction"
	// compactionPause follows a compaction that has failed for lack of space.
	compactionPause = 30 * time.Second
	// statBlockBytes is the unit of Stat_t.Blocks.
	statBlockBytes = 512
)

// Guard returns the file system for a Pebble store in the directory. On a full volume Pebble panics,
// or retries without a pause. Here its writes use the ballast, and then wait for space.
//
// Only compactions fail, because they would take the space that the logs need. The next one is
// delayed, unless ctx has ended. For other failures, see HaltOnFailure.
func (d *Dir) Guard(ctx context.Context, under vfs.FS) vfs.FS { return &guardedFS{under, d, ctx} }

type guardedFS struct {
	vfs.FS
	dir *Dir
	ctx context.Context
}

func (g *guardedFS) Unwrap() vfs.FS { return g.FS }

func (g *guardedFS) open(open func() (vfs.File, error)) (vfs.File, error) {
	f := &guardedFile{dir: g.dir}
	err := g.dir.withSpace(func() (err error) {
		f.File, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (g *guardedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category != compactionOutput {
		return g.open(func() (vfs.File, error) { return g.FS.Create(name, category) })
	}
	if failed := g.dir.compactionFailed.Load(); failed != nil {
		_ = ashlar.Sleep(g.ctx, compactionPause-time.Since(*failed))
	}
	f, err := g.FS.Create(name, category)
	if err != nil {
		return nil, g.dir.noteCompaction(err)
	}
	return &compactionFile{f, g.dir}, nil
}

func (g *guardedFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return g.open(func() (vfs.File, error) { return g.FS.OpenReadWrite(name, category, opts...) })
}

func (g *guardedFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return g.open(func() (vfs.File, error) { return g.FS.ReuseForWrite(from, to, category) })
}

func (g *guardedFS) OpenDir(name string) (vfs.File, error) {
	return g.open(func() (vfs.File, error) { return g.FS.OpenDir(name) })
}

func (g *guardedFS) Link(from, to string) error {
	return g.dir.withSpace(func() error { return g.FS.Link(from, to) })
}

func (g *guardedFS) Rename(from, to string) error {
	return g.dir.withSpace(func() error { return g.FS.Rename(from, to) })
}

func (g *guardedFS) MkdirAll(dir string, mode os.FileMode) error {
	return g.dir.withSpace(func() error { return g.FS.MkdirAll(dir, mode) })
}

func (g *guardedFS) Lock(name string) (lock io.Closer, err error) {
	err = g.dir.withSpace(func() (err error) {
		lock, err = g.FS.Lock(name)
		return err
	})
	return lock, err
}

func (g *guardedFS) Remove(name string) error {
	var stat syscall.Stat_t
	reclaim := g.dir.Usage().Full() && syscall.Stat(name, &stat) == nil
	err := g.FS.Remove(name)
	if err == nil && reclaim {
		g.dir.reclaim(stat.Blocks * statBlockBytes)
	}
	return g.dir.checkVolume(err)
}

type guardedFile struct {
	vfs.File
	dir *Dir
}

func (f *guardedFile) Write(p []byte) (written int, err error) {
	err = f.dir.withSpace(func() error {
		n, err := f.File.Write(p[written:])
		written += n
		return err
	})
	return written, f.dir.checkWrite(err)
}

func (f *guardedFile) WriteAt(p []byte, offset int64) (written int, err error) {
	err = f.dir.withSpace(func() (err error) {
		written, err = f.File.WriteAt(p, offset)
		return err
	})
	return written, f.dir.checkWrite(err)
}

// Preallocate does nothing on a full volume, where one log would take the space of all stores.
func (f *guardedFile) Preallocate(offset, length int64) error {
	if f.dir.Usage().Full() {
		return nil
	}
	return f.File.Preallocate(offset, length)
}

func (f *guardedFile) Sync() error     { return f.dir.checkWrite(f.File.Sync()) }
func (f *guardedFile) SyncData() error { return f.dir.checkWrite(f.File.SyncData()) }
func (f *guardedFile) Close() error    { return f.dir.checkWrite(f.File.Close()) }

func (f *guardedFile) SyncTo(length int64) (fullSync bool, err error) {
	fullSync, err = f.File.SyncTo(length)
	return fullSync, f.dir.checkWrite(err)
}

type compactionFile struct {
	vfs.File
	dir *Dir
}

func (f *compactionFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	return n, f.dir.noteCompaction(err)
}

func (f *compactionFile) SyncData() error { return f.dir.noteCompaction(f.File.SyncData()) }
func (f *compactionFile) Close() error    { return f.dir.noteCompaction(f.File.Close()) }

func (f *compactionFile) SyncTo(length int64) (fullSync bool, err error) {
	fullSync, err = f.File.SyncTo(length)
	return fullSync, f.dir.noteCompaction(err)
}

// noteCompaction returns the result of a compaction's write.
func (d *Dir) noteCompaction(err error) error {
	if isFull(err) {
		d.compactionFailed.Store(new(time.Now()))
		return err
	}
	return d.checkVolume(err)
}
