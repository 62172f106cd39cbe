package diskmgr

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/internal/packed"
)

// Convert replaces the disk file by a packed one or, with sparse, by a sparse one, and reports whether it had
// the other format. After a failure the file is unchanged. Kinds: NotFound, Busy (a daemon uses the disk),
// Denied (too little free space), Invalid.
func (d Directory) Convert(ctx context.Context, sparse bool) (converted bool, err error) {
	source, err := d.openComplete(blockdev.Open)
	if err != nil {
		return false, err
	}
	defer source.Close()
	if sparse == (source.Packed() == nil) {
		return false, nil
	}
	var st unix.Stat_t
	if err := unix.Lstat(d.File(), &st); err != nil {
		return false, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG {
		return false, d.reject(ashlar.Invalid, "%s is not a regular file", DiskFile)
	}
	if err := d.makeSpaceForCopy(st.Blocks * 512); err != nil {
		return false, err
	}
	err = ashlar.ReplaceFile(d.File(), fs.FileMode(st.Mode).Perm(), func(file *os.File) (err error) {
		if sparse {
			err = file.Truncate(source.Bytes())
		} else {
			_, err = file.Write(packed.Empty(source.Bytes()))
		}
		if err == nil && os.Geteuid() == 0 {
			err = file.Chown(int(st.Uid), int(st.Gid))
		}
		if err != nil {
			return err
		}
		if err := eachChunk(ctx, source, file.Name(), copyChunk); err != nil {
			return err
		}
		return eachChunk(ctx, source, file.Name(), compareChunk)
	})
	return err == nil, err
}

// makeSpaceForCopy removes the copy of a conversion that was killed, and checks the free space.
func (d Directory) makeSpaceForCopy(bytes int64) error {
	if err := d.removeUnfinished(); err != nil {
		return err
	}
	now, err := StatDirectory(d.Path)
	if need := bytes + overshoot; err == nil && now.FreeBytes < need {
		return d.reject(ashlar.Denied, "its file system has %s free, and the conversion needs %s: free some space, or convert a copy on a larger one",
			ashlar.FormatSize(now.FreeBytes), ashlar.FormatSize(need))
	}
	return err
}

func copyChunk(source, target *blockdev.Device, buf []byte, off int64) error {
	if _, err := source.ReadAt(buf, off); err != nil {
		return err
	}
	return packed.WriteSparse(target, buf, off)
}

func compareChunk(source, target *blockdev.Device, buf []byte, off int64) error {
	return packed.Compare(source, off, target, off, buf)
}

// eachChunk opens the target at path, and calls fn for each part of the source that may hold data.
func eachChunk(ctx context.Context, source *blockdev.Device, path string, fn func(source, target *blockdev.Device, buf []byte, off int64) error) (err error) {
	target, err := blockdev.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	buf := blockdev.Aligned(packed.ChunkBytes)
	for off := source.NextStored(0); off < source.Bytes(); off = source.NextStored(off + packed.ChunkBytes) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		p := buf[:min(packed.ChunkBytes, source.Bytes()-off)]
		if err := fn(source, target, p, off); err != nil {
			return err
		}
	}
	return target.Flush()
}
