package extsort

import (
	"errors"
	"os"
)

// Temp says where temporary files go.
type Temp struct {
	// Dir is the operating system's if it is empty.
	Dir string
	// Space, if set, is asked before a file grows, and prevents that with an error.
	Space func() error
}

// File is a temporary file that is created by its first write.
type File struct {
	Temp
	file *os.File
	size int64
}

// Size returns the number of bytes that were appended.
func (f *File) Size() int64 { return f.size }

// Append adds all of b, or nothing.
func (f *File) Append(b []byte) error {
	if f.Space != nil {
		if err := f.Space(); err != nil {
			return err
		}
	}
	if f.file == nil {
		file, err := os.CreateTemp(f.Dir, "sorted-")
		if err != nil {
			return err
		}
		if err := os.Remove(file.Name()); err != nil {
			return errors.Join(err, file.Close())
		}
		f.file = file
	}
	if _, err := f.file.WriteAt(b, f.size); err != nil {
		return err
	}
	f.size += int64(len(b))
	return nil
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(b []byte, off int64) (int, error) { return f.file.ReadAt(b, off) }

// Close frees the file's space.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // it is unlinked: nothing is lost
	}
	f.file, f.size = nil, 0
}
