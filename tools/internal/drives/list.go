package drives

import (
	"os"
	"slices"

	"ashlar/diskmgr"
)

// WithConfigured adds to the named paths what "disks" of the configuration stands for and the kernel
// does not list: directories, regular files, and paths that are missing.
func WithConfigured(named, disks []string) []string {
	paths := slices.Clone(named)
	places, _ := diskmgr.Places(disks)
	for _, path := range places {
		info, err := os.Stat(path)
		if device := err == nil && info.Mode()&os.ModeDevice != 0; !device && !among(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}
