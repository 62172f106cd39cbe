package wire

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// A service and `ashlar cert renew` may replace a certificate at the same time.
func TestConcurrentWritersLeaveAWholeFile(t *testing.T) {
	const size = 4096
	dir := t.TempDir()
	path := filepath.Join(dir, CertificateFile)
	var wg sync.WaitGroup
	for writer := range byte(4) {
		wg.Go(func() {
			for range 30 {
				if err := WriteFile(path, bytes.Repeat([]byte{writer}, size), 0o644); err != nil {
					t.Error(err)
					return
				}
				if b, err := os.ReadFile(path); err != nil || len(b) != size || bytes.Count(b, b[:1]) != size {
					t.Errorf("read %d bytes, want %d of one writer: %v", len(b), size, err)
					return
				}
			}
		})
	}
	wg.Wait()
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("files %v, want one: %v", files, err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o644 {
		t.Errorf("%v, want mode 0644: %v", info, err)
	}
}
