package drives

// A device without a known signature counts as blank, but may still hold somebody's data.

import (
	"fmt"
	"slices"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/tools/internal/cli/ui"
)

// Caution says why a blank device may hold data, such as "is removable". It returns "" for other devices.
func Caution(f diskmgr.Found) string {
	if f.State != diskmgr.Blank {
		return ""
	}
	if why := UnknownContent(f); why != "" || !f.Device.Removable {
		return why
	}
	return "is removable"
}

// UnknownContent describes what a blank device has other than zeros, or returns "". Only --accept-erasure
// allows a command to overwrite that.
func UnknownContent(f diskmgr.Found) string {
	if f.State != diskmgr.Blank || diskmgr.InDirectory(f.Device.Path) {
		return ""
	}
	switch some, random := Leftovers(f.Device.Path); {
	case random:
		return "looks encrypted or shredded"
	case some:
		return "has content in no known format"
	}
	return ""
}

// checkContent rejects a device with unknown content, unless the operator has consented. The claim compares the name.
func (c *Claim) checkContent(f diskmgr.Found) error {
	why := UnknownContent(f)
	if why == "" || c.Erase != "" {
		return nil
	}
	f.State = diskmgr.NotOurs
	return &diskmgr.Refusal{Found: f, Why: fmt.Sprintf("it %s, and may hold data: to overwrite it, name the device and add --accept-erasure %s",
		why, ui.ShellWord(diskmgr.ConsentName(f.Device)))}
}

// cautionUnlessListed is Caution for --all-blank. A path in "disks" is the operator's choice, but a pattern or "auto"
// only says where to look. It leaves unknown content to checkContent.
func (h *Host) cautionUnlessListed(f diskmgr.Found) string {
	paths, named, _ := Places(h.Config.Disks) // a path that is left out gets the caution
	if among(slices.DeleteFunc(paths, func(path string) bool { return !named[path] }), f.Device.Path) || UnknownContent(f) != "" {
		return ""
	}
	return Caution(f)
}

// Leftovers looks at the start of a disk that has no known signature. Encrypted volumes without
// a header look random; a file system after wipefs does not.
func Leftovers(path string) (some, random bool) {
	dev, err := blockdev.OpenReadOnly(path)
	if err != nil {
		return false, false // the claim will fail too
	}
	defer dev.Close()
	start := blockdev.Aligned(ashlar.MiB)
	if _, err := dev.ReadAt(start, 0); err != nil {
		return true, false // what cannot be read may be data
	}
	var counts [256]int
	for _, b := range start[:4*ashlar.KiB] {
		counts[b]++
	}
	return slices.Max(start) > 0, slices.Max(counts[:]) < 64 // 16 of each value are expected
}
