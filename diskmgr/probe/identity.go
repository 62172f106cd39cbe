package probe

// Which devices are one drive. A serial number alone does not tell: RAID controllers and USB bridges give one to all
// their volumes, and the namespaces of an NVMe drive share its number.

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// SameDrive reports whether the machine shows two devices to be paths to the same bytes.
func SameDrive(a, b Device) bool {
	if a.BackingFile != "" { // deleted files may have had one name
		return a.BackingFile == b.BackingFile && a.BackingOffset == b.BackingOffset && !strings.HasSuffix(a.BackingFile, " (deleted)")
	}
	return a.WWN != "" && a.WWN == b.WWN && a.Serial == b.Serial && a.Bytes == b.Bytes
}

// SharesSerial reports whether one of the devices has the serial number of d, and is no path to its drive.
func SharesSerial(d Device, all []Device) bool {
	if i := slices.IndexFunc(all, func(other Device) bool { return other.Path == d.Drive }); d.Mapped && i >= 0 {
		d = all[i]
	}
	return d.Serial != "" && slices.ContainsFunc(all, func(other Device) bool {
		return other.Serial == d.Serial && other.Name != d.Name && !SameDrive(d, other)
	})
}

// onUSB reports whether a device is behind a USB bridge. Many of those invent one WWN for all drives.
func (t *tree) onUSB(dir string) bool {
	link, _ := fs.ReadLink(t.root, dir)
	return strings.Contains(link, "/usb")
}

// bay returns the number of a device's drive bay. If the machine has several enclosures, it also names the enclosure.
func (t *tree) bay(dir string) string {
	files, _ := fs.Glob(t.root, dir+"/device/enclosure_device*/slot")
	if len(files) == 0 {
		return ""
	}
	number := t.text(files[0])
	link, err := fs.ReadLink(t.root, path.Dir(files[0])) // it ends in ENCLOSURE/COMPONENT
	if err != nil || number == "" {
		return number
	}
	own := t.enclosureID(path.Base(path.Dir(link)))
	if slices.ContainsFunc(t.entries("sys/class/enclosure"), func(name string) bool { return t.enclosureID(name) != own }) {
		return number + " in enclosure " + own
	}
	return number
}

// enclosureID prefers the logical identifier, which is the same through all paths, and after a reboot.
func (t *tree) enclosureID(name string) string {
	return first(t.text("sys/class/enclosure/"+name+"/id"), name)
}
