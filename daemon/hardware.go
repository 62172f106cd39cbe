package daemon

// What a host reports about the hardware that it may share with others.

import (
	"ashlar/diskmgr"
	"ashlar/placement/topology"
)

func detectsHardware(cfg *Config, machine Machine) bool {
	return !cfg.AssumeSeparateHardware && machine.FS == nil
}

// hardware returns the host's kernel, and the drives of its state directory.
func (h *Host) hardware() (kernel string, state topology.Drives) {
	if !detectsHardware(&h.cfg, h.machine) {
		return h.machine.Kernel, h.machine.StateDrives
	}
	return diskmgr.Kernel(), topology.DrivesNamed(diskmgr.DrivesOf(h.cfg.Dir)...)
}

// identityOf is diskmgr.IdentityOf on this host's machine.
func (d *disks) identityOf(path string) string {
	if d.machine.Describe != nil {
		return diskmgr.Identity(d.machine.Describe(path))
	}
	return diskmgr.IdentityOf(path)
}

// drivesOf returns the drives of the disk at a path.
func (d *disks) drivesOf(path string) topology.Drives {
	if !detectsHardware(d.cfg, d.machine) {
		return ""
	}
	return topology.DrivesNamed(diskmgr.DrivesOf(path)...)
}
