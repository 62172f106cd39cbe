package container

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar/tools/internal/setup"
)

func TestOnlyADeadMembersStoreIsReplaced(t *testing.T) {
	c := &container{Installer: setup.Installer{Machine: &setup.Machine{ConfigDir: t.TempDir(), StateDir: t.TempDir()}}}
	dir := c.StateDir + "/member"
	path := dir + "/snap/db"
	check(t, errors.Join(os.MkdirAll(dir+"/snap", 0o700), os.Mkdir(dir+"/wal", 0o700), os.WriteFile(path, []byte("state"), 0o600)))
	store, storeErr := os.Open(path)
	log, logErr := os.Create(dir + "/wal/0.wal")
	check(t, errors.Join(storeErr, logErr))
	mapped, err := unix.Mmap(int(store.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	check(t, err)
	defer unix.Munmap(mapped)
	check(t, errors.Join(unix.Flock(int(store.Fd()), unix.LOCK_EX), store.Close(), unix.FcntlFlock(log.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})))

	check(t, c.unlockMemberStore())
	if !isLocked(path) {
		t.Error("the store of a running member was replaced")
	}
	check(t, errors.Join(log.Close(), c.unlockMemberStore()))
	if isLocked(path) || !fileHas(path, "state") {
		t.Error("the store of a dead member is locked, or has changed")
	}
}
