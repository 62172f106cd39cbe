package diskmgr

import (
	"os"
	"path/filepath"

	"ashlar/diskmgr/probe"
	"ashlar/internal/timedpath"
)

// SlotOf returns the drive bay that a device is in, or "" if the enclosure does not report it.
func SlotOf(path string) string {
	real, err := timedpath.EvalSymlinks(path)
	if err != nil {
		return ""
	}
	d, _ := probe.Lookup(os.DirFS("/"), filepath.Base(real))
	return d.Slot
}
