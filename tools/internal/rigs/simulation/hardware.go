package simulation

// Shared hardware: hosts on one kernel, and disks and state directories on one drive. The hosts report it, and
// "survives" is compared with the loss of whole machines and drives.

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// hardwareStream is the random stream that nothing else draws from.
const hardwareStream = 0x6472697665

// Hardware says what is shared. The zero value shares nothing.
type Hardware struct {
	// HostsPerMachine is for the hosts of one zone, and DisksPerDrive for the disks of one host.
	HostsPerMachine, DisksPerDrive int
	// OneSetOfDrives lets the hosts of a machine use the same drives.
	OneSetOfDrives bool
	// StateOnDrive puts each state directory on the drive of its host's first disk.
	StateOnDrive bool
}

// addSharedHardware gives it to a sixth of the newer seeds.
func addSharedHardware(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, hardwareStream))
	if s.Seed > olderSeeds && !slices.Contains(seedsWithNames, s.Seed) && r.IntN(6) == 0 {
		s.Shape.Hardware = Hardware{HostsPerMachine: oneOf(r, 1, 2, 3), DisksPerDrive: oneOf(r, 1, 2, 2), OneSetOfDrives: r.IntN(2) == 0, StateOnDrive: r.IntN(2) == 0}
	}
}

// place puts a new host on a machine. The caller holds mu.
func (w *world) place(h *host) {
	h.hardware = w.shape.Hardware
	before := 0
	for _, other := range w.hosts {
		if other.zone == h.zone {
			before++
		}
	}
	h.machine = fmt.Sprint("machine ", before/max(h.hardware.HostsPerMachine, 1), " of ", h.zone)
}

// drive returns the kernel's name for the drive of a host's disk, by the order in which they were added.
func (h *host) drive(disk int) topology.Drives {
	name := fmt.Sprint("drive ", disk/max(h.hardware.DisksPerDrive, 1))
	if !h.hardware.OneSetOfDrives {
		name += " of " + h.name
	}
	return topology.DrivesNamed(name)
}

func (h *host) stateDrive() topology.Drives {
	if h.hardware.StateOnDrive {
		return h.drive(0)
	}
	return "the system drive"
}

// reportedKernel is empty in a shape that shares nothing, as from an older release.
func (h *host) reportedKernel() string {
	if h.hardware == (Hardware{}) {
		return ""
	}
	return h.machine
}

// physicalDrive is the same for the disks that fail together.
func (d *disk) physicalDrive() string { return d.host.machine + ", " + string(d.drive) }

// doubtSharing compares the status with what the metadata survives of one machine or two drives. The caller holds mu.
func (w *world) doubtSharing(m *topology.Map, st *health.Status) (all []doubt) {
	if w.shape.Hardware == (Hardware{}) {
		return nil
	}
	rows := claimedOfRows(st)
	claim := func(claimed int, what string, lost func(*host) bool) {
		if _, spare := w.metadata(m, func(h *host) bool { return h.runs() && !lost(h) }); claimed > 0 && spare < 0 {
			all = append(all, doubt{HonestStatus, what, searchLag, func() string {
				return fmt.Sprintf("status says that it survives %+v, but a metadata shard has no majority without %s", rows, what)
			}})
		}
	}
	for _, h := range w.hosts {
		claim(rows.Hosts, h.machine, func(o *host) bool { return o.machine == h.machine })
	}
	if slices.ContainsFunc(m.Shards, func(sh topology.Shard) bool { return len(sh.Replicas) == 1 }) {
		return all // the manual says that only the data disks count then
	}
	stateOn := func(h *host) string { return h.machine + ", " + string(h.stateDrive()) }
	var drives []string // those with both a disk and a state directory
	for _, h := range w.hosts {
		isThere := func(d *disk) bool { return d.responds() && d.readOnly == 0 && d.physicalDrive() == stateOn(h) }
		if slices.ContainsFunc(w.disks, isThere) && !slices.Contains(drives, stateOn(h)) {
			drives = append(drives, stateOn(h))
		}
	}
	for i, a := range drives {
		claim(rows.Disks, a, func(h *host) bool { return stateOn(h) == a })
		for _, b := range drives[:i] {
			claim(rows.Disks-1, a+" and "+b, func(h *host) bool { return stateOn(h) == a || stateOn(h) == b })
		}
	}
	return all
}
