package diskmgr

import (
	"testing"

	"ashlar/diskmgr/probe"
)

func TestASerialNumberIdentifiesADriveAtAnyPath(t *testing.T) {
	drive := identity(probe.Device{Serial: "A", Path: "/dev/sda"})
	if drive != identity(probe.Device{Serial: "A", Path: "/dev/sdb"}) {
		t.Error("the drive is not recognized at another path")
	}
	if drive == identity(probe.Device{Serial: "B", Path: "/dev/sda"}) {
		t.Error("another drive at its path is mistaken for it")
	}
}
