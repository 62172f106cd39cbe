// Package hostmem sizes a daemon's buffers by the machine it runs on.
//
// A read holds the memory of a whole stripe, so the number of reads that keep a
// host's disks busy, and with it the memory worth having, grows with the disks.
// What the process may use is the machine's RAM, or less if its control group
// or one above it has a limit, as in a container or under systemd's MemoryMax.
package hostmem

import (
	"io/fs"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"ashlar"
)

const (
	perDisk = 256 * ashlar.MiB
	// least is enough for one upload of unknown length with the default stripes.
	least = 256 * ashlar.MiB
	most  = 16 * ashlar.GiB
)

// Buffers returns the bytes of buffers for a host with so many disks: at least usual, but no
// more than a quarter of the memory. Root is the root file system.
func Buffers(root fs.FS, disks int, usual int64) int64 {
	limit := min(ram(root), cgroupLimit(root))
	if limit == math.MaxInt64 {
		return usual
	}
	return max(least, min(max(usual, int64(disks)*perDisk), limit/4, most))
}

// Gateway returns the bytes of buffers for a gateway's direct reads, and again for its direct writes:
// an eighth of the memory, at most 512 MiB.
func Gateway(root fs.FS) int64 {
	return min(min(ram(root), cgroupLimit(root))/8, 512*ashlar.MiB)
}

// Garbage returns how much more heap garbage than usual a gateway may have.
func Garbage(root fs.FS) int64 { return min(min(ram(root), cgroupLimit(root))/16, ashlar.GiB) }

// Requests returns what the requests of a gateway may hold: a quarter of the memory, at most 1 GiB.
// More would only let one gateway ask too much of the daemons.
func Requests(root fs.FS) int64 { return min(min(ram(root), cgroupLimit(root))/4, ashlar.GiB) }

// Calls returns what the metadata calls that a daemon serves may hold: an eighth of the memory, at most 1 GiB.
func Calls(root fs.FS) int64 { return min(min(ram(root), cgroupLimit(root))/8, ashlar.GiB) }

// Heap returns what the control group's limit leaves to Go's heap, and false without a limit. The
// buffers lie outside the heap, and a tenth stays for the program and the kernel. A small limit leaves a
// third, because the buffers are rarely all in use.
func Heap(root fs.FS, buffers int64) (int64, bool) {
	limit := cgroupLimit(root)
	if limit >= ram(root) {
		return 0, false
	}
	return max(limit-limit/10-buffers, limit/3), true
}

// ram returns the machine's memory, math.MaxInt64 if it is not known.
func ram(root fs.FS) int64 {
	for line := range strings.Lines(read(root, "proc/meminfo")) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "MemTotal:" {
			if kib, err := strconv.ParseInt(f[1], 10, 64); err == nil {
				return kib * ashlar.KiB
			}
		}
	}
	return math.MaxInt64
}

// cgroupLimit returns the lowest limit of the process's control group and its ancestors,
// math.MaxInt64 if there is none.
func cgroupLimit(root fs.FS) int64 {
	limit := int64(math.MaxInt64)
	for line := range strings.Lines(read(root, "proc/self/cgroup")) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 {
			continue
		}
		mount, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		if slices.Contains(strings.Split(f[1], ","), "memory") { // version 1
			mount, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		} else if f[1] != "" {
			continue
		}
		for group := path.Join("/", f[2]); ; group = path.Dir(group) {
			for _, name := range files {
				if n, err := strconv.ParseInt(read(root, path.Join(mount, group, name)), 10, 64); err == nil {
					limit = min(limit, n)
				}
			}
			if group == "/" {
				break
			}
		}
	}
	return limit
}

// read returns nothing for a file that cannot be read.
func read(root fs.FS, name string) string {
	b, _ := fs.ReadFile(root, name)
	return strings.TrimSpace(string(b))
}
