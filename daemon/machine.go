package daemon

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"ashlar"
	"ashlar/daemon/client"
	"ashlar/daemon/mover"
	"ashlar/daemon/piece"
	"ashlar/daemon/rollcall"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/probe"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Machine replaces what a host takes from the operating system, so that a simulation can run
// it in memory. Such a host opens no socket: its callers reach it through the methods of Host.
//
// With OpenDisks and Disks, the machine supplies the logs. The host then opens no file or device, and
// does not scrub. With Device instead, the host handles its disks as a real one does.
type Machine struct {
	// FS holds Config.Dir.
	FS vfs.FS
	// Pebble may change the options of each store before it is opened.
	Pebble func(*pebble.Options)
	// Placement connects to a placement member, Hosts to another host.
	Placement func(addr string) grpc.ClientConnInterface
	Hosts     client.Dialer
	// OpenDisks is called once, at the start. The machine adds and removes disks from then on.
	OpenDisks func(DiskSet)
	// Disks reports the state of every disk for a heartbeat.
	Disks func() []placement.Disk
	// Keys writes the keys of the cluster map to those disks, and reports what they have.
	Keys func(topology.DiskKeys) topology.DiskKeys
	// Device returns what serves the I/O of a file that Config.Disks names. It is called whenever the
	// file is opened. Config.Dir must then also be a real directory, for the small files about each disk.
	Device func(path string, file blockdev.IO) blockdev.IO
	// Describe returns what the kernel would say of the drive that Device serves at a path.
	Describe func(path string) probe.Device
	// LogOptions may change the options of the log on each Device before it is opened.
	LogOptions func(*segment.Options)
	// Volume reports how full the volume of Config.Dir is. Nil: it never fills.
	Volume func() health.Volume
	// Kernel and StateDrives are reported as in health.Service.
	Kernel      string
	StateDrives topology.Drives
}

// DiskLog is what a host needs of the log on a disk.
type DiskLog interface {
	piece.Log
	rollcall.Log
	mover.Log
}

// DiskSet is the disks that a host on a Machine uses.
type DiskSet struct{ d *disks }

// Add puts a disk into service.
func (s DiskSet) Add(id ashlar.DiskID, log DiskLog) {
	s.d.pieces.Add(id, log)
	s.d.roll.Add(id, log)
	s.d.mover.Add(id, log)
}

// Suspend rejects requests for a disk that hangs, until Resume.
func (s DiskSet) Suspend(id ashlar.DiskID) { s.d.pieces.Remove(id) }

// Resume accepts requests for a suspended disk again.
func (s DiskSet) Resume(id ashlar.DiskID, log DiskLog) { s.d.pieces.Add(id, log) }

// KeepForReads ends the moves from a failed disk that still serves reads, until Add.
func (s DiskSet) KeepForReads(id ashlar.DiskID) { s.d.mover.Remove(id) }

// Remove takes a failed disk out of service.
func (s DiskSet) Remove(id ashlar.DiskID) {
	s.d.pieces.Remove(id)
	s.d.roll.Remove(id)
	s.d.mover.Remove(id)
}

// reportDisks reports the disks for the heartbeat.
func (h *Host) reportDisks() []placement.Disk {
	if h.machine.Disks == nil {
		return h.disks.report()
	}
	all := h.machine.Disks()
	for i := range all {
		all[i].Displaced.Bytes, all[i].Displaced.Known = h.mover.Displaced(all[i].ID)
	}
	return all
}
