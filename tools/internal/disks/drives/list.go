package drives

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"ashlar/diskmgr/probe"
	"ashlar/placement/health"
)

// WithConfigured adds to the named paths those places of the configuration that the kernel
// does not list: directories, regular files, and paths that are missing.
func WithConfigured(named, places []string) []string {
	paths := slices.Clone(named)
	for _, path := range places {
		if !isDevice(path) && !among(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

func isDevice(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeDevice != 0
}

// Mapped returns the LUKS and multipath devices among some places, which diskmgr.Discover leaves out. It reads
// none of them. Unless drives is nil, they must be on one of those.
func Mapped(places, drives []string) (paths []string) {
	for _, path := range places {
		d, _ := probe.Lookup(os.DirFS("/"), filepath.Base(Resolve(path)))
		if d.Mapped && isDevice(path) && (drives == nil || slices.Contains(drives, d.Drive)) {
			paths = append(paths, path)
		}
	}
	return paths
}

// reportTimeout is short, because devices are also listed while the cluster is down.
const reportTimeout = 3 * time.Second

// Reports returns what the cluster knows of this host's disks.
func (h *Host) Reports(ctx context.Context) ([]health.Disk, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	q, err := h.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer q.Close()
	hosts, err := q.Client.Hosts(ctx)
	if i := slices.IndexFunc(hosts, func(other health.Host) bool { return other.Name == h.Config.Name }); i >= 0 {
		return hosts[i].Disks, nil
	}
	return nil, err
}
