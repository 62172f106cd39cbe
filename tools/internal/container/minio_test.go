package container

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"ashlar/diskmgr"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/setup"
)

func TestPathAddedAfterTheFirstStartGetsAWarning(t *testing.T) {
	home := t.TempDir()
	other, err := os.MkdirTemp("/dev/shm", "ashlar-drive-")
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { os.RemoveAll(other) })
	var first, second syscall.Stat_t
	check(t, syscall.Stat(home, &first))
	check(t, syscall.Stat(other, &second))
	if first.Dev == second.Dev {
		t.Skip("the test needs two file systems")
	}
	warns := func() bool {
		var out strings.Builder
		c := &container{home: home, Installer: setup.Installer{Out: &out}}
		c.env.minio = &minioserver.Settings{Paths: []string{home, other}}
		check(t, c.chooseDrives(c.env.minio.Paths))
		return strings.Contains(out.String(), "add no redundancy: "+other+".")
	}
	if warns() {
		t.Error("the first start warns of a path that gets a disk")
	}
	check(t, os.Mkdir(home+"/config", 0o700))
	check(t, os.WriteFile(home+"/config/"+setup.RecordFile, nil, 0o600))
	if !warns() {
		t.Error("a later start does not warn of a path without a disk")
	}
	check(t, os.WriteFile(other+"/disks/"+diskmgr.DiskFile, nil, 0o600))
	if warns() {
		t.Error("a later start warns of a path with a disk")
	}
}
