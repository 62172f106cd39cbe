package probe_test

import (
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"

	"ashlar/diskmgr/probe"
)

func TestDrivesBelowDevicesAndFileSystems(t *testing.T) {
	root := fstest.MapFS{
		"sys/block/nvme0n1/device/model": {Data: []byte("SAMSUNG MZQL23T8\n")},
		"sys/block/nvme1n2/device/model": {Data: []byte("nvme_card-pd    \n")},
		"sys/block/dm-1/dm/name":         {Data: []byte("secret\n")},
	}
	for file := range strings.FieldsSeq(`block/sda/sda1/partition block/sda/sda2/partition block/sdb/sdb1/partition
		block/nvme0n1/nvme0n1p1/partition block/md0/md0p1/partition block/md0/slaves/sda2 block/md0/slaves/sdb1
		block/dm-0/slaves/sda1 block/dm-1/slaves/dm-0 block/dm-2/slaves/dm-2
		fs/btrfs/features/raid56 fs/btrfs/1/devices/dm-1 fs/btrfs/1/devices/sdc fs/btrfs/2/devices/nvme0n1p1`) {
		root["sys/"+file] = &fstest.MapFile{}
	}
	for number, device := range map[string]string{"8:0": "sda", "8:1": "sda/sda1", "259:1": "nvme0n1/nvme0n1p1", "259:2": "nvme0n2",
		"259:3": "nvme1n2", "259:4": "md0/md0p1", "259:5": "nvme10n1", "253:1": "dm-1", "253:2": "dm-2"} {
		root["sys/dev/block/"+number] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("../../devices/pci/block/" + device)}
	}
	for line, want := range map[string]string{
		"8:0 ext4 /dev/sda":             "sda",
		"8:1 ext4 /dev/root":            "sda",
		"259:1 xfs /dev/nvme0n1p1":      "nvme0",
		"259:2 xfs /dev/nvme0n2":        "nvme0",
		"259:5 xfs /dev/nvme10n1":       "nvme10",
		"259:3 xfs /dev/nvme1n2":        "nvme1n2", // a volume of a cloud
		"259:4 ext4 /dev/md0p1":         "sda,sdb",
		"253:1 ext4 /dev/mapper/secret": "sda",
		"253:2 ext4 /dev/mapper/cycle":  "dm-2",
		"0:50 btrfs /dev/mapper/secret": "sda,sdc",
		"0:51 btrfs /dev/nvme0n1p1":     "nvme0",
		"0:52 btrfs /dev/unknown":       "btrfs 0:52",
		"0:53 zfs tank/a":               "zfs tank",
		"8:99 ext4 /dev/hidden":         "ext4 8:99",
	} {
		f := strings.Fields(line)
		root["proc/self/mountinfo"] = &fstest.MapFile{Data: []byte("1 0 " + f[0] + " / /data rw - " + f[1] + " " + f[2] + " rw\n")}
		m, err := probe.MountOf(root, "/data/disk")
		if got := strings.Join(probe.DrivesOfMount(root, m), ","); err != nil || got != want {
			t.Errorf("%s: %q, want %q: %v", line, got, want, err)
		}
	}
}
