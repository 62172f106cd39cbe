package probe_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"ashlar/diskmgr/probe"
)

func TestPathsAndSharedSerialNumbers(t *testing.T) {
	root := fstest.MapFS{}
	add := func(name, bus, serial, wwn string) {
		dir := "sys/devices/" + bus + "/" + name
		root["sys/block/"+name] = &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("../devices/" + bus + "/" + name)}
		for file, text := range map[string]string{"size": "8", "device/serial": serial, "device/wwid": wwn} {
			root[dir+"/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
	}
	add("sda", "host1", "SAS", "naa.1")
	add("sdb", "host2", "SAS", "naa.1")
	add("sdc", "host3", "RAID", "naa.2")
	add("sdd", "host3", "RAID", "naa.3")
	add("sde", "usb1", "DOCK", "naa.4")
	add("sdf", "usb1", "DOCK", "naa.4")
	add("sdg", "host4", "", "")
	add("sdh", "host4", "", "")
	all, err := probe.Devices(root)
	if err != nil || len(all) != 8 {
		t.Fatal(all, err)
	}
	for i, want := range []struct{ same, shared bool }{{true, false}, {false, true}, {false, true}, {false, false}} {
		a, b := all[2*i], all[2*i+1]
		if probe.SameDrive(a, b) != want.same || a.SharedSerial != want.shared || b.SharedSerial != want.shared {
			t.Errorf("want %+v:\n%+v\n%+v", want, a, b)
		}
	}
}

func TestABayNamesItsEnclosureIfThereAreSeveral(t *testing.T) {
	root := fstest.MapFS{
		"sys/block/sda/size":                      {Data: []byte("8")},
		"sys/block/sda/device/enclosure_device:3": {Mode: fs.ModeSymlink, Data: []byte("../../../class/enclosure/1:0:9:0/Slot 3")},
		"sys/class/enclosure/1:0:9:0/Slot 3/slot": {Data: []byte("3\n")},
		"sys/class/enclosure/1:0:9:0/id":          {Data: []byte("0x5a\n")},
	}
	for other, want := range map[string]string{"0x5a": "3", "0x5b": "3 in enclosure 0x5a"} {
		root["sys/class/enclosure/2:0:9:0/id"] = &fstest.MapFile{Data: []byte(other)}
		if d, _ := probe.Lookup(root, "sda"); d.Slot != want {
			t.Errorf("beside the enclosure %s, it is in bay %q, want %q", other, d.Slot, want)
		}
	}
}
