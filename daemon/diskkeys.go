package daemon

// Every disk keeps the cluster's sealed keys beside its label: see topology.DiskKeys.

import (
	"time"

	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// keysCheckEvery is how often the copies on a disk are read again.
const keysCheckEvery = 24 * time.Hour

// slotKeys is what a slot knows of the keys on its disk. Its watcher changes it under the slot's lock.
type slotKeys struct {
	label.Keys
	// complete is false if a copy is older or damaged.
	complete bool
	// tried is the newest version that was written, with or without success.
	tried uint64
	// checkAt is when the disk is read again.
	checkAt time.Time
}

func (d *disks) readKeys(s *slot, disk *diskmgr.Disk) {
	keys, complete, err := disk.Keys()
	if err != nil {
		d.log.Warn("the sealed keys cannot be read", "disk", s.name, "error", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = slotKeys{Keys: keys, complete: complete, checkAt: time.Now().Add(keysCheckEvery)}
}

// keepKeys gives a disk the keys of the cluster map. It never replaces newer ones.
func (d *disks) keepKeys(s *slot, disk *diskmgr.Disk) {
	if d.maps == nil {
		return
	}
	m := d.maps()
	if m == nil || m.Keys.Version == 0 || s.out != diskstate.Healthy {
		return
	}
	if time.Now().After(s.keys.checkAt) {
		d.readKeys(s, disk)
	}
	wanted, have := label.Keys{Version: m.Keys.Version, Sealed: m.Keys.Sealed}, s.keys
	if have.tried == wanted.Version || have.Version > wanted.Version || have.Keys == wanted && have.complete {
		return
	}
	have.tried = wanted.Version
	if err := disk.SetKeys(wanted); err != nil {
		d.log.Error("the sealed keys were not written", "disk", s.name, "error", err)
		have.checkAt = time.Now().Add(probeEvery)
	} else {
		have.Keys, have.complete = wanted, true
	}
	s.mu.Lock()
	s.keys = have
	s.mu.Unlock()
	if d.beatNow != nil {
		d.beatNow()
	}
}

// heldKeys returns the newest keys on the host's disks. Stored is their version once every disk in service has
// been given them: one that rejects the write must not hold back the cluster.
func (d *disks) heldKeys() (held topology.DiskKeys) {
	var working []slotKeys
	for _, s := range d.all() {
		s.mu.Lock()
		if s.keys.Version > held.Version {
			held.Version, held.Sealed = s.keys.Version, s.keys.Sealed
		}
		if s.disk != nil && s.out == diskstate.Healthy && s.hung == "" {
			working = append(working, s.keys)
		}
		s.mu.Unlock()
	}
	for _, k := range working {
		if k.Version == held.Version {
			held.Stored = held.Version
		} else if k.tried != held.Version {
			held.Stored = 0
			break
		}
	}
	return held
}

// reportKeys leaves out the sealed keys unless the cluster map lacks them.
func (h *Host) reportKeys() topology.DiskKeys {
	held, known := h.disks.heldKeys(), h.place.Map().Keys
	if h.machine.Keys != nil {
		held = h.machine.Keys(known)
	}
	if held.Version <= known.Version {
		held.Sealed = ""
	}
	return held
}
