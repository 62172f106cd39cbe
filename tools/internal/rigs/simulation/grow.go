package simulation

import (
	"os"
	"time"

	"ashlar/daemon"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/placement/topology"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/rigs/ageing"
)

// Grow implements ageing.Grower.
func (c ageingCluster) Grow(d *ageing.Drive) error {
	l, err := label.ReadAny(d, 0)
	if err != nil {
		return err
	}
	for _, path := range c.pathsOf(d) {
		if err := os.Truncate(path, d.Bytes()); err != nil {
			return err
		}
	}
	h := drives.Host{Config: daemon.Config{Dir: c.serverDir(d.Server)}, Wrap: func(blockdev.IO) blockdev.IO { return d }}
	c.w.setPace(fullPace, time.Time{})
	return h.Extend(c.w.ctx, l.Disk, c.PathInUse(d))
}

// Capacity implements ageing.Grower.
func (c ageingCluster) Capacity(d *ageing.Drive) uint64 {
	m := c.w.operator.Map()
	for n, disk := range m.Disks {
		if disk.Name == d.Name && m.Live(topology.DiskNum(n)) {
			return disk.Bytes
		}
	}
	return 0
}
