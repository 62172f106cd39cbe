package blockdev

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/internal/packed"
)

// rawFile is the file of a Device, with its own offsets.
type rawFile struct{ d *Device }

func (r rawFile) ReadAt(p []byte, off int64) (int, error)  { return r.d.io.readAt(p, off) }
func (r rawFile) WriteAt(p []byte, off int64) (int, error) { return r.d.io.writeAt(p, off) }
func (r rawFile) Flush() error                             { return r.d.Flush() }
func (r rawFile) Truncate(length int64) error              { return r.d.file.Truncate(length) }

func (r rawFile) Length() (int64, error) {
	info, err := r.d.file.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Punch writes zeros if the file was copied to a file system without holes.
func (r rawFile) Punch(off, length int64) error {
	if err := r.d.punch(off, length); !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	zeros := Aligned(packed.ChunkBytes)
	for end := off + length; off < end; off += packed.ChunkBytes {
		if _, err := r.WriteAt(zeros[:min(end-off, packed.ChunkBytes)], off); err != nil {
			return err
		}
	}
	return nil
}

// openContent recognizes a packed file.
func (d *Device) openContent() error {
	d.content = rawFile{d}
	if !d.serve.regular {
		return nil
	}
	file, err := packed.Open(rawFile{d})
	switch {
	case errors.Is(err, packed.ErrOtherFormat):
		return nil
	case errors.As(err, &packed.CutOff{}):
		return ashlar.E("blockdev: open", d.path, ashlar.Invalid, err)
	case err != nil:
		return ashlar.E("blockdev: open", d.path, ashlar.Unavailable, err)
	}
	d.content, d.bytes, d.serve.sparse = file, file.Bytes(), true
	d.starting.refused.Store(true) // a write may have to wait for the file's tables
	return nil
}

// Packed returns the packed file that holds the device, or nil. It is for package diskmgr.
func (d *Device) Packed() *packed.File {
	file, _ := d.content.(*packed.File)
	return file
}

// NextStored returns the first offset from off on that may hold other bytes than zeros, or the device's size.
func (d *Device) NextStored(off int64) int64 {
	if file := d.Packed(); file != nil {
		for off < d.bytes && !file.Has(off) {
			off = roundDown(off, packed.ChunkBytes) + packed.ChunkBytes
		}
		return off
	}
	next, err := d.file.Seek(off, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return d.bytes
	}
	return max(off, roundDown(next, d.block)) // 0 after another error
}

// Grow enlarges the device in a regular file from its next opening. Another process may be using it.
func Grow(path string, bytes int64) error {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() {
		return errors.Join(err, errors.New(path+" is not a regular file"))
	}
	file, _, err := openFile(path, true, false)
	if err != nil {
		return err
	}
	defer file.Close()
	d := &Device{file: file, path: path, io: &pread{file: file}, serve: mode{regular: true}}
	if err := d.openContent(); err != nil {
		return err
	}
	if d.Packed() != nil {
		return packed.Resize(rawFile{d}, max(bytes, d.bytes))
	}
	// Unlike a truncation, this cannot undo a larger growth at the same time.
	if err = unix.Fallocate(int(file.Fd()), 0, bytes-1, 1); err != nil {
		err = file.Truncate(bytes)
	}
	return errors.Join(err, file.Sync())
}
