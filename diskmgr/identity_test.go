package diskmgr

import (
	"testing"

	"ashlar/diskmgr/probe"
)

func TestASerialNumberIdentifiesADriveAtAnyPath(t *testing.T) {
	drive := Identity(probe.Device{Serial: "A", Path: "/dev/sda"})
	if drive != Identity(probe.Device{Serial: "A", Path: "/dev/sdb"}) {
		t.Error("the drive is not recognized at another path")
	}
	if drive == Identity(probe.Device{Serial: "B", Path: "/dev/sda"}) {
		t.Error("another drive at its path is mistaken for it")
	}
}

func TestASharedSerialNumberIdentifiesNoDrive(t *testing.T) {
	volume := probe.Device{Name: "sda", Serial: "A", WWN: "0x61", SharedSerial: true}
	if Identity(volume) == Identity(probe.Device{Serial: "A", WWN: "0x62"}) || ConsentName(volume) != "61" {
		t.Errorf("a RAID volume is %q, and erased as %q", Identity(volume), ConsentName(volume))
	}
	docked := probe.Device{Name: "sda", Serial: "A", SharedSerial: true}
	if Identity(docked) != "" || ConsentName(docked) != "sda" {
		t.Errorf("a drive in a dock is %q, and erased as %q", Identity(docked), ConsentName(docked))
	}
}
