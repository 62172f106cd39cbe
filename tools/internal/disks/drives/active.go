package drives

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"ashlar"
	"ashlar/diskmgr/probe"
)

// WithActive calls use with the devices that have had requests since the end of the last call, so
// that the others are not woken. It keeps their counters in dir. Root is the machine's file system.
func WithActive(root fs.FS, dir string, use func(paths []string) error) error {
	devices, err := probe.Devices(root)
	if err != nil {
		return err
	}
	var active []string
	for _, d := range devices {
		if before, _ := os.ReadFile(filepath.Join(dir, d.Name+".sectors")); string(before) != sectors(root, d) {
			active = append(active, d.Path)
		}
	}
	err = use(active)
	for _, d := range devices {
		err = errors.Join(err, ashlar.WriteFile(filepath.Join(dir, d.Name+".sectors"), []byte(sectors(root, d)), 0o644))
	}
	return err
}

// sectors says how many were read and written.
func sectors(root fs.FS, d probe.Device) string {
	text, _ := fs.ReadFile(root, "sys/block/"+d.Name+"/stat")
	if f := strings.Fields(string(text)); len(f) > 6 {
		return f[2] + " " + f[6]
	}
	return "unknown"
}
