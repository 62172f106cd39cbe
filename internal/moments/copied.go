package moments

// A directory that was copied file by file while its service ran.

import (
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// identity returns when a file was created and modified. A snapshot keeps both, and a copy cannot. Inode
// numbers would not do: some file systems assign them at each mount.
func identity(path string) (id [2]int64) {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_MTIME, &st) != nil {
		return id
	}
	if st.Mask&unix.STATX_BTIME != 0 {
		id[0] = time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).UnixNano()
	}
	id[1] = time.Unix(st.Mtime.Sec, int64(st.Mtime.Nsec)).UnixNano()
	return id
}

// CopiedInUse reports whether dir was copied file by file while the service ran, or after it had crashed.
// The next Begin ends that.
func (s Service) CopiedInUse(dir string) bool {
	inv, _ := s.readInventory(dir) // the stores report a directory that cannot be read
	stamps, _ := s.stamps(dir)
	stamp := inv.Stamp
	switch named := slices.Contains(stamps, stamp); {
	case stamp == "", named && inv.Stopped:
		return false
	case !named && len(stamps) > 0: // it was renamed during the copy, or just before a crash
		stamp = stamps[0]
	}
	return identity(filepath.Join(dir, stamp)) != inv.Identity || s.restoredSince(dir, inv.Time)
}

// restoredSince looks for a file that was created after a time, and then given an earlier modification time.
// A backup that is restored over its own run, after a crash, may leave the stamp as it is.
func (s Service) restoredSince(dir string, began time.Time) bool {
	files, _ := s.files(dir) // they come and go while the service runs
	for path := range files {
		id := identity(filepath.Join(dir, path))
		created, modified := time.Unix(0, id[0]), time.Unix(0, id[1])
		if created.After(began) && created.Sub(modified) > clockStepMax {
			return true
		}
	}
	return false
}

// clockStepMax allows for a clock that was corrected.
const clockStepMax = time.Second

// UncheckedCopy is like CopiedInUse, but stays true through starts and stops until CopyChecked.
func (s Service) UncheckedCopy(dir string) bool {
	inv, _ := s.readInventory(dir) // see CopiedInUse
	return inv.Unchecked || s.CopiedInUse(dir)
}

// CopyChecked records that a recovery has reported what the copy lacks.
func (s Service) CopyChecked(dir string) error {
	inv, err := s.readInventory(dir)
	if err != nil || !inv.Unchecked {
		return err
	}
	inv.Unchecked = false
	return s.writeInventory(dir, inv)
}
