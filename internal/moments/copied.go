package moments

// A directory that was copied file by file while its service ran.

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// statx is replaced by tests.
var statx = unix.Statx

// identity returns when a file was created and modified. A snapshot keeps both, and a copy cannot. Inode
// numbers would not do: some file systems assign them at each mount.
//
// Without birth times, as on NFS, it returns the time of the last change, which a copy cannot keep either. That is
// second best, because a chown moves it too, and so makes a running original count as a copy.
func identity(path string) [2]int64 {
	var plain unix.Stat_t
	if unix.Stat(path, &plain) != nil {
		return [2]int64{}
	}
	var st unix.Statx_t
	if statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &st) != nil || st.Mask&unix.STATX_BTIME == 0 || st.Btime.Sec == 0 {
		return [2]int64{0, plain.Ctim.Nano()}
	}
	return [2]int64{time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).UnixNano(), plain.Mtim.Nano()}
}

// Declaration is a file by which the operator declares a daemon's disks incomplete. The daemon removes it after Begin.
const Declaration = "copied-all"

// CopiedInUse reports whether dir was copied file by file while the service ran, or after it had crashed.
// The next Begin ends that.
func (s Service) CopiedInUse(dir string) bool {
	if _, err := os.Stat(filepath.Join(dir, Declaration)); err == nil && s.onDisks {
		return true
	}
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
		var st unix.Statx_t
		const times = unix.STATX_BTIME | unix.STATX_MTIME | unix.STATX_CTIME
		if statx(unix.AT_FDCWD, filepath.Join(dir, path), 0, times, &st) != nil || st.Mask&times != times {
			continue
		}
		// A clock that is set back takes the time of the last change with it.
		if st.Btime.Sec > began.Unix() && min(st.Btime.Sec, st.Ctime.Sec) > st.Mtime.Sec+1 {
			return true
		}
	}
	return false
}

// UncheckedCopy is like CopiedInUse, but stays true through starts and stops until CopyChecked.
func (s Service) UncheckedCopy(dir string) bool { return !s.UncheckedSince(dir).IsZero() }

// UncheckedSince returns when an unchecked copy was recognized, or else zero.
func (s Service) UncheckedSince(dir string) time.Time {
	inv, _ := s.readInventory(dir) // see CopiedInUse
	// No check would begin after a time that a wrong clock has put into the future.
	if s.CopiedInUse(dir) || inv.Unchecked && (inv.Found.IsZero() || inv.Found.After(time.Now())) {
		return time.Now()
	}
	return inv.Found
}

// CopyChecked records that a data check has found what the copy lacks.
func (s Service) CopyChecked(dir string) error {
	inv, err := s.readInventory(dir)
	if err != nil || !inv.Unchecked {
		return err
	}
	inv.Unchecked, inv.Found = false, time.Time{}
	return s.writeInventory(dir, inv)
}
