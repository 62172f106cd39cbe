package fileaccess

import (
	"syscall"
	"testing"
)

func TestUnlockReleasesAnInheritedLock(t *testing.T) {
	path := t.TempDir()
	for range 2 {
		dir, err := Lock(path)
		if err != nil {
			t.Fatal(err)
		}
		inherited, err := syscall.Dup(int(dir.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { syscall.Close(inherited) })
		Unlock(dir)
	}
}
