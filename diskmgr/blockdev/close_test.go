package blockdev

import (
	"io"
	"path/filepath"
	"testing"

	"ashlar"
)

// hangingContent keeps the file open during a write, as a system call does.
type hangingContent struct {
	io.ReaderAt
	device        *Device
	began, resume chan struct{}
}

func (h hangingContent) WriteAt(p []byte, _ int64) (int, error) {
	return len(p), control(h.device.file, func(int) error {
		close(h.began)
		<-h.resume
		return nil
	})
}

func TestAFileStaysLockedWhileAWriteHangs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk")
	if err := Create(path, ashlar.MiB, true); err != nil {
		t.Fatal(err)
	}
	d, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	hang, written := hangingContent{d.content, d, make(chan struct{}), make(chan struct{})}, make(chan error)
	d.content = hang
	go func() {
		_, err := d.WriteAt(Aligned(BlockBytesMin), 0)
		written <- err
	}()
	<-hang.began
	d.Close()
	if _, err := openOnce(path, false, Options{}); !ashlar.Is(err, ashlar.Busy) {
		t.Errorf("while the write hangs, a second opening returns %v", err)
	}
	close(hang.resume)
	<-written
	next, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	next.Close()
}
