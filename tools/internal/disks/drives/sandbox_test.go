package drives

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"ashlar/diskmgr"
)

func TestAFileSystemThatTheDaemonDoesNotSee(t *testing.T) {
	file, sandbox := filepath.Join(t.TempDir(), diskmgr.DiskFile), t.TempDir()
	create := func(path string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	create(file)
	if hiddenBelow("/proc/self/root", file) {
		t.Error("a restart is needed although the daemon sees the file")
	}
	if !hiddenBelow(sandbox, file) {
		t.Error("no restart is needed although the daemon sees no file")
	}
	create(filepath.Join(sandbox, file))
	if !hiddenBelow(sandbox, file) {
		t.Error("no restart is needed although the daemon sees the file of the failed disk")
	}
}
