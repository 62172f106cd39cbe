package probe

// Which drives a device or a file system is on. What a hypervisor, a controller, a ZFS pool or a loop device
// is made of does not show, so each of those counts as a drive.

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// stackDepthMax ends a walk through a sysfs that changes meanwhile.
const stackDepthMax = 16

// namespaceName has the controller, or the subsystem, of an NVMe namespace.
var namespaceName = regexp.MustCompile(`^(nvme\d+)n\d+$`)

// virtualControllers begin the models of Google, Azure and VMware, whose namespaces are separate volumes.
var virtualControllers = []string{"nvme_card", "MSFT NVMe Accelerator", "VMware Virtual NVMe"}

// Kernel returns the boot id, which all containers on a kernel share. It is empty if it cannot be read.
func Kernel(root fs.FS) string {
	t := tree{root: root}
	return t.text("proc/sys/kernel/random/boot_id")
}

// DrivesOfDevice returns the kernel's names of the drives below the block device major:minor. It follows partitions,
// NVMe namespaces, device-mapper and RAID arrays. The result is empty if sysfs lacks the device.
func DrivesOfDevice(root fs.FS, number string) []string {
	t := tree{root: root}
	link, err := fs.ReadLink(root, "sys/dev/block/"+number)
	if err != nil {
		return nil
	}
	return t.drives(stackDepthMax, path.Base(link))
}

// DrivesOfMount is DrivesOfDevice for a file system. One without a visible device counts as a drive.
func DrivesOfMount(root fs.FS, m Mount) []string {
	t := tree{root: root}
	var drives []string
	switch m.Type {
	case "btrfs": // it has no device number, and may have several devices
		drives = t.drives(stackDepthMax, t.btrfsDevices(t.kernelName(m.Source))...)
	case "zfs":
	default:
		drives = DrivesOfDevice(root, m.Domain)
	}
	if len(drives) == 0 {
		return []string{m.Type + " " + m.Domain}
	}
	return drives
}

func (t *tree) drives(depth int, names ...string) (all []string) {
	for _, name := range names {
		if partitions, _ := fs.Glob(t.root, "sys/block/*/"+name+"/partition"); len(partitions) > 0 {
			name = path.Base(path.Dir(path.Dir(partitions[0])))
		}
		if below := t.entries("sys/block/" + name + "/slaves"); len(below) > 0 && depth > 0 {
			all = append(all, t.drives(depth-1, below...)...)
		} else {
			all = append(all, t.controllerOf(name))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// controllerOf returns the drive of an NVMe namespace, and any other name as it is.
func (t *tree) controllerOf(name string) string {
	match := namespaceName.FindStringSubmatch(name)
	model := t.text("sys/block/" + name + "/device/model")
	if match == nil || slices.ContainsFunc(virtualControllers, func(prefix string) bool { return strings.HasPrefix(model, prefix) }) {
		return name
	}
	return match[1]
}

// kernelName finds a device by the path with which it was mounted. A container does not have that path.
func (t *tree) kernelName(source string) string {
	if mapped, ok := strings.CutPrefix(source, "/dev/mapper/"); ok {
		for _, name := range t.entries("sys/block") {
			if t.text("sys/block/"+name+"/dm/name") == mapped {
				return name
			}
		}
	}
	return path.Base(source)
}

// btrfsDevices returns all devices of the Btrfs that has this one.
func (t *tree) btrfsDevices(one string) []string {
	for _, id := range t.entries("sys/fs/btrfs") {
		if devices := t.entries("sys/fs/btrfs/" + id + "/devices"); slices.Contains(devices, one) {
			return devices
		}
	}
	return nil
}

// entries lists a directory, which may be missing.
func (t *tree) entries(dir string) (names []string) {
	entries, _ := fs.ReadDir(t.root, dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}
