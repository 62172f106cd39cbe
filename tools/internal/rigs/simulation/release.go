package simulation

import (
	"io"
	"slices"
	"time"

	"ashlar/daemon"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/rigs/ageing"
)

// Release implements ageing.Releaser.
func (c ageingCluster) Release(d *ageing.Drive) (bool, error) {
	hosts, err := c.w.operator.Hosts(c.w.ctx)
	if err != nil {
		return false, err
	}
	paths := c.pathsOf(d)
	for _, host := range hosts {
		i := slices.IndexFunc(host.Disks, func(disk health.Disk) bool { return slices.Contains(paths, disk.Drive.Path) })
		if i < 0 {
			continue
		}
		h := drives.Host{
			Config: daemon.Config{Name: host.Name, Dir: c.serverDir(d.Server)}, Progress: ui.NewProgress(io.Discard),
			Wrap: func(blockdev.IO) blockdev.IO { return d },
		}
		c.w.setPace(fullPace, time.Time{})
		dev, err := h.GiveUp(c.w.ctx, c.w.operator, host.Disks[i].ID, host.Disks[i].Drive.Path)
		if err == nil {
			return true, dev.Close()
		}
		if exit.Code(err) != exit.Rejected {
			return false, err
		}
	}
	return false, nil
}
