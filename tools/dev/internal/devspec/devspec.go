// Package devspec describes the hosts and disks of a dev cluster.
//
// Package dev builds a cluster from these values, and tests get them from
// dev.Config.Layout to find the files of a disk. That method is released with these
// types in its signature, so they cannot move to another package.
package devspec

// Host is one host of the layout.
type Host struct {
	Name, Zone string
	Disks      []Disk
}

// Disk is one disk of a host. Path is a device or a file; 0 bytes are Config.DiskBytes.
type Disk struct {
	Name, Path string
	Bytes      int64
}
