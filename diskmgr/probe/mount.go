package probe

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// Mount is a mounted file system.
type Mount struct {
	// Point is where it is mounted, and Type is "ext4" or the like.
	Point, Type string
	// Source is what was mounted, such as /dev/sda1.
	Source string
	// Domain is the same for all that fail together: bind mounts, the subvolumes of one Btrfs,
	// and the datasets of one ZFS pool. It may differ after a reboot.
	Domain string
	// Options are those of the mount and of the file system.
	Options []string
}

// MountOf returns the mount of a path that is absolute and has no links.
func MountOf(root fs.FS, path string) (m Mount, err error) {
	t := tree{root: root}
	for _, line := range t.lines("proc/self/mountinfo") {
		f := strings.Split(line, " ") // the source may be empty
		dash := slices.Index(f, "-")
		if dash < 6 || len(f) < dash+4 {
			continue
		}
		point := octal(f[4])
		if len(point) < len(m.Point) || !strings.HasPrefix(path+"/", strings.TrimSuffix(point, "/")+"/") {
			continue
		}
		m = Mount{Point: point, Type: f[dash+1], Source: octal(f[dash+2]), Domain: f[2], Options: strings.Split(f[5]+","+f[dash+3], ",")}
		if m.Type == "zfs" {
			m.Domain, _, _ = strings.Cut(f[dash+2], "/")
		}
	}
	if m.Point == "" {
		return m, fmt.Errorf("/proc/self/mountinfo has no file system for %s", path)
	}
	return m, nil
}
