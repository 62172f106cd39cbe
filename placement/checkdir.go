package placement

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"ashlar"
)

// CheckDir rejects a directory in which a member could not open its database, with kind Denied.
// One that is full or missing passes, because the start reports that better.
func CheckDir(dir string) error {
	file, err := os.CreateTemp(dir, ".ashlar-check-")
	if err != nil {
		return nil
	}
	defer os.Remove(file.Name())
	defer file.Close()
	mapped, err := unix.Mmap(int(file.Fd()), 0, os.Getpagesize(), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return ashlar.E("placement", "", ashlar.Denied, fmt.Errorf("%s: its file system cannot map files into memory (%w). "+
			"Use a local file system such as ext4 or XFS; with mergerfs, use one of its branches", dir, err))
	}
	return unix.Munmap(mapped)
}
