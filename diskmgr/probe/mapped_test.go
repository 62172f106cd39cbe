package probe

import (
	"testing"
	"testing/fstest"
)

func TestLUKSAndMultipathAreAcceptedOnlyByName(t *testing.T) {
	root := fstest.MapFS{}
	set := func(name, text string) { root["sys/block/"+name] = &fstest.MapFile{Data: []byte(text)} }
	set("sda/size", "8")
	set("sda/device/serial", "ZL2")
	set("sda/device/wwid", "naa.5")
	set("sda/sda2/partition", "2")
	for _, c := range []struct {
		name, uuid, below, drive string
		accepted                 bool
	}{
		{"dm-0", "mpath-3600", "sda", "/dev/sda", true},
		{"dm-1", "CRYPT-LUKS2-0f", "dm-0", "/dev/sda", true},
		{"dm-2", "CRYPT-LUKS2-1f", "sda2", "/dev/sda", true},
		{"dm-3", "LVM-x", "sda", "", false},
		{"dm-4", "CRYPT-LUKS2-2f", "dm-3", "", true},
		{"dm-5", "part1-mpath-3600", "dm-0", "", false},
	} {
		set(c.name+"/size", "8")
		set(c.name+"/dm/uuid", c.uuid)
		set(c.name+"/slaves/"+c.below, "")
		if d, ok := Lookup(root, c.name); ok != c.accepted || d.Drive != c.drive || (d.Serial == "ZL2") != (c.drive != "") ||
			(d.DriveWWN == "naa.5") != (c.drive != "") || d.WWN != "" {
			t.Errorf("%+v: %+v", c, d)
		}
	}
	if all, err := Devices(root); err != nil || len(all) != 1 {
		t.Errorf("listed: %+v, %v", all, err)
	}
}
