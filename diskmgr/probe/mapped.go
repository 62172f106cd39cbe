package probe

// LUKS and multipath devices can be disks. They are never listed with the others, because an opened LUKS
// volume that looks blank is no invitation to claim it.

import (
	"io/fs"
	"path"
	"strings"
)

// mapper returns what has created a device-mapper device, such as "LVM". It is empty for any other.
func (t *tree) mapper(name string) string {
	owner, _, _ := strings.Cut(t.text("sys/block/"+name+"/dm/uuid"), "-")
	return owner
}

func (t *tree) isMapped(name string) bool {
	owner := t.mapper(name)
	return owner == "mpath" || owner == "CRYPT"
}

// driveBelow follows mappings and partitions down to a drive. It returns "" if they end at something else.
func (t *tree) driveBelow(name string) string {
	for t.isMapped(name) {
		below, _ := fs.ReadDir(t.root, "sys/block/"+name+"/slaves")
		if len(below) == 0 { // all paths are gone
			return ""
		}
		name = below[0].Name()
	}
	if Stacked(name) {
		return ""
	}
	if partitions, _ := fs.Glob(t.root, "sys/block/*/"+name+"/partition"); len(partitions) > 0 {
		return path.Base(path.Dir(path.Dir(partitions[0])))
	}
	return name
}

// identifyMapped gives a mapped device the serial number, model and bay of its drive.
func (t *tree) identifyMapped(d *Device) {
	drive := t.driveBelow(d.Name)
	if drive == "" {
		return
	}
	t.identify(d, "sys/block/"+drive)
	d.Drive = "/dev/" + drive
	d.DriveWWN, d.WWN = d.WWN, "" // it would pass for another path to that drive
}
