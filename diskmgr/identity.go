package diskmgr

import (
	"fmt"
	"os"

	"ashlar/diskmgr/probe"
)

// IdentityOf returns a string by which the drive at path can be recognized without its label, or "" if none is
// there. It does not read the drive. Drives without a serial number differ only in their path and size.
func IdentityOf(path string) string {
	d, err := factsOf(os.DirFS("/"), path)
	if err != nil {
		return ""
	}
	return identity(d)
}

func identity(d probe.Device) string {
	if d.Serial != "" {
		return "serial " + d.Serial
	}
	return fmt.Sprintf("%d bytes at %s", d.Bytes, d.Path)
}
