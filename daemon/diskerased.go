package daemon

// A disk without any label cannot be opened, and so has no slot after a restart. Its history says which drive it
// was on. If a search finds that drive without a label, the disk is reported as overwritten instead of missing.
// That changes only the report: nothing is written to the drive.

import (
	"maps"
	"slices"
	"sync"

	"ashlar/diskmgr"
	"ashlar/internal/diskstate"
	"ashlar/placement/client"
	placehealth "ashlar/placement/health"
	"ashlar/placement/topology"
)

// erasedDisks is safe for concurrent use. The zero value is empty.
type erasedDisks struct {
	mu         sync.Mutex
	unlabelled map[string]bool // the paths at which the last search found no label
	reports    []client.Disk
}

func (e *erasedDisks) noteSearch(searched, unlabelled []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.unlabelled == nil {
		e.unlabelled = map[string]bool{}
	}
	for _, path := range searched {
		delete(e.unlabelled, path)
	}
	for _, path := range unlabelled {
		e.unlabelled[path] = true
	}
}

func (e *erasedDisks) unlabelledPaths() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.unlabelled))
}

// isAt reports whether the drive at a path is reported as an erased disk.
func (e *erasedDisks) isAt(path string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.ContainsFunc(e.reports, func(r client.Disk) bool { return r.Drive.Path == path })
}

// appendTo adds the erased disks to the reports of the slots, except one that has been opened meanwhile.
func (e *erasedDisks) appendTo(all []client.Disk) []client.Disk {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, r := range e.reports {
		if !slices.ContainsFunc(all, func(other client.Disk) bool { return other.ID == r.ID }) {
			all = append(all, r)
		}
	}
	return all
}

// findErased matches the missing disks with the drives that have no label.
func (d *disks) findErased() {
	var reports []client.Disk
	if missing := d.withoutSlot(); len(missing) > 0 {
		paths := map[string]string{}
		for _, path := range d.erased.unlabelledPaths() {
			if identity := d.identityOf(path); identity != "" && !d.isOpen(path) {
				paths[identity] = path
			}
		}
		for _, disk := range missing {
			if r, found := d.reportErased(disk, paths); found {
				reports = append(reports, r)
			}
		}
	}
	d.erased.mu.Lock()
	defer d.erased.mu.Unlock()
	d.erased.reports = reports
}

// withoutSlot returns the host's disks in the cluster map that it has not opened since its start. It leaves out
// the replaced ones, whose drives an operator may have erased on purpose.
func (d *disks) withoutSlot() (missing []topology.Disk) {
	if d.maps == nil {
		return nil
	}
	m := d.maps()
	if m == nil {
		return nil
	}
	for _, disk := range m.Disks {
		if host := m.Host(disk.Host); host != nil && host.Name == d.cfg.Name && !disk.Replaced() && !d.has(disk.ID) {
			missing = append(missing, disk)
		}
	}
	return missing
}

// reportErased returns the report of a disk if its drive is among the paths, whose keys are identities.
func (d *disks) reportErased(disk topology.Disk, paths map[string]string) (r client.Disk, found bool) {
	s := &slot{id: disk.ID, name: disk.Name, out: diskstate.Overwritten}
	_ = s.faults.Load(d.faultsFile(disk.ID)) // without a history, the disk stays missing
	path, found := paths[s.faults.Drive()]
	if !found {
		return client.Disk{}, false
	}
	s.drive = placehealth.Drive{Serial: disk.Serial, Slot: diskmgr.SlotOf(path), Path: path}
	s.reason = "it was erased or overwritten: " + path + " has no label"
	if disk.Serial == "" {
		s.reason = "it was erased, overwritten or exchanged: " + path + " has no label"
	}
	return s.report()
}
