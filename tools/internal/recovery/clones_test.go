package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/segment"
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

func TestARecoveryReadsADiskInsteadOfASnapshotWithTheSameLabel(t *testing.T) {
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
	l := disk.Label()
	log, err := segment.Open(t.Context(), disk.Device(), segment.Options{Disk: l.Disk, IndexDir: t.TempDir(), SegmentBytes: l.Geometry.SegmentBytes, Writers: 1})
	must(err)
	write := func(n byte) error {
		return log.Append(t.Context(), &segment.Record{Key: segment.Key{Stripe: ashlar.StripeID{n}}, Code: ashlar.Code{K: 1, M: 2}, StripeBytes: 1, Data: []byte{n}})
	}
	must(write(1))
	content, err := os.ReadFile(path)
	must(errors.Join(err, os.WriteFile(path+".clone", content, 0o600), write(2), log.Close()))
	for _, paths := range [][]string{{path + ".clone", path}, {path, path + ".clone"}} {
		found, err := Local(t.Context(), paths, func(int, int) {})
		if err != nil || len(found) != 1 || found[0].Where != path {
			t.Errorf("of %q it reads %+v, %v", paths, found, err)
		}
	}
}
