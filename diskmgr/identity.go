package diskmgr

import (
	"fmt"
	"io/fs"
	"os"

	"ashlar/diskmgr/probe"
	"ashlar/internal/timedpath"
)

// IdentityOf returns a string by which the drive at path can be recognized without its label. It is "" if none is
// there, or it cannot be told from another. It does not read the drive. Drives without a serial number differ only in
// their path and size.
func IdentityOf(path string) string {
	d, err := factsOf(os.DirFS("/"), path)
	if err != nil {
		return ""
	}
	return Identity(d)
}

// Identity is IdentityOf for what the machine says of a device.
func Identity(d probe.Device) string {
	switch {
	case d.Serial == "":
		return fmt.Sprintf("%d bytes at %s", d.Bytes, d.Path)
	case d.WWN != "":
		return "serial " + d.Serial + ", WWN " + d.WWN
	case d.SharedSerial && d.DriveWWN != "":
		return "serial " + d.Serial + ", WWN " + d.DriveWWN
	case d.SharedSerial:
		return ""
	}
	return "serial " + d.Serial
}

// sharesSerial is probe.SharesSerial among all devices. It does not wait for one that hangs.
func sharesSerial(root fs.FS, d probe.Device) bool {
	if d.Serial == "" {
		return false
	}
	all, _ := timedpath.Look("/sys/block", func(string) ([]probe.Device, error) { return probe.Devices(root) })
	return probe.SharesSerial(d, all)
}
