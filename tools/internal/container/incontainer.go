package container

import (
	"os"
	"sync"

	"ashlar/diskmgr"
)

// Inside reports whether this process runs in the container image.
func Inside() bool { return inContainer() }

var inContainer = sync.OnceValue(func() bool {
	target, _ := os.Readlink("/etc/ashlar") // on a server it is a directory
	return target == volumeConfigDir
})

// CountDisks counts the devices and volumes on which this container may store objects.
func CountDisks() int {
	paths, _ := diskmgr.Places(containerDisks)
	return max(1, len(paths))
}
