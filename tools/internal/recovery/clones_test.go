package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
)

func TestARecoveryReadsADiskInsteadOfItsOlderClone(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(t.TempDir(), "disk")
	must(blockdev.Create(path, diskmgr.DeviceBytesMin, true))
	disk, err := diskmgr.Claim(t.Context(), path, diskmgr.ClaimOptions{OpenOptions: diskmgr.OpenOptions{Cluster: ashlar.ClusterID{1}}})
	must(err)
	defer disk.Close()
	content, err := os.ReadFile(path)
	must(errors.Join(err, os.WriteFile(path+".clone", content, 0o600), disk.RewriteLabel()))
	l := disk.Label()
	found := []Disk{{ID: l.Disk, Cluster: l.Cluster, Where: path + ".clone"}, {Where: "a"}, {ID: l.Disk, Cluster: l.Cluster, Where: path}, {Where: "b"}}
	if kept := oncePerDisk(t.Context(), found); len(kept) != 3 || kept[1].Where != path {
		t.Errorf("it reads %+v", kept)
	}
}
