package daemon

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/internal/timedpath"
)

// seekEvery is how many looks of a watcher lie between two searches for a disk
// that is out, besides those that a plugged device causes.
const seekEvery = 40

// patterns returns "disks" of the configuration.
func (d *disks) patterns() []string {
	if d.configured != nil {
		return d.configured()
	}
	return d.cfg.Disks
}

// startSlots returns the slots that the host starts with: one for each disk of this cluster, and one for each path
// that the configuration names and that has none.
func (d *disks) startSlots(ctx context.Context) (slots []*slot) {
	paths, named, _ := diskmgr.PlacesInTime(d.patterns())
	chosen, labelled := map[string][]diskmgr.Sighting{}, map[string]bool{}
	for _, all := range d.locateAtStart(ctx, paths) {
		chosen[d.choosePath(all)] = all
		for _, s := range all {
			labelled[s.Path] = true
		}
	}
	for _, path := range paths {
		if chosen[path] != nil || named[path] && !labelled[path] {
			s := &slot{name: fmt.Sprintf("%s/d%02d", d.cfg.Name, len(slots)+1), path: path, named: named[path]}
			s.addPaths(chosen[path])
			slots = append(slots, s)
		}
	}
	return slots
}

// locate returns where the disks of this cluster are among the paths, without their known clones.
func (d *disks) locate(ctx context.Context, paths []string) map[ashlar.DiskID][]diskmgr.Sighting {
	located, unlabelled := diskmgr.Survey(ctx, paths, d.cluster, d.machine.Device)
	d.erased.noteSearch(paths, unlabelled)
	d.clones.sift(paths, located)
	return located
}

// isOpen reports whether a path leads to an open disk. A search leaves that alone, because its read would
// bypass the list of bad blocks, and wake a drive that rests.
func (d *disks) isOpen(path string) bool {
	file, err := timedpath.Stat(path)
	return err == nil && slices.ContainsFunc(d.all(), func(s *slot) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.leadsToLocked(file)
	})
}

// watchPlugs counts the devices that come and go, until ctx ends. Without the
// kernel's messages disks are found by the searches alone.
func (d *disks) watchPlugs(ctx context.Context) {
	if d.machine.Device != nil {
		return
	}
	plugged := func(diskmgr.Plug) { atomic.AddUint64(&d.plugs, 1) }
	if err := diskmgr.WatchPlugs(ctx, d.listening, plugged); err != nil {
		d.log.Info("no messages about plugged devices; they are found later", "error", err)
	}
}

// seek looks for a disk that is out of service and takes it in again, wherever
// it is now. One that was pulled and put back, or has lost one of two paths, is opened at once, one that has
// failed in its place when its retry is due, and one with another owner is not.
// N counts the looks of the slot's watcher, who alone calls seek.
func (d *disks) seek(ctx context.Context, s *slot, n int) {
	s.mu.Lock()
	id := s.id
	s.mu.Unlock()
	plugs, retry := atomic.LoadUint64(&d.plugs), s.retry.due()
	if (n%seekEvery != 0 || d.eventsOnly) && plugs == s.sought && (!retry || d.eventsOnly) {
		return
	}
	s.sought = plugs
	if retry {
		s.retry.schedule()
	}
	if id == (ashlar.DiskID{}) { // never opened: whatever disk of ours is there by now
		d.claimed(ctx, s)
		return
	}
	if s.drivePaths != nil {
		d.awaitRequests(ctx, s) // nextPath checks again
	}
	paths, _, _ := diskmgr.PlacesInTime(d.patterns())
	paths = slices.DeleteFunc(paths, d.isOpen)
	found := d.withoutClones(ctx, s, d.locate(ctx, paths)[id])
	if len(found) == 0 {
		s.missed = true
	} else if s.takenMeanwhile(found[0].Label) {
		d.log.Error("the disk has another owner", "disk", s.name, "path", found[0].Path)
	} else if at := s.nextPath(found, retry); at != "" {
		d.reopen(ctx, s, at)
	}
}

// reopen opens a closed disk at a path.
func (d *disks) reopen(ctx context.Context, s *slot, at string) {
	s.mu.Lock()
	path := s.path
	s.path, s.missed = at, false
	s.mu.Unlock()
	if err := d.open(ctx, s); err != nil {
		d.log.Error("disk not returned to service", "disk", s.name, "path", at, "error", err)
		return
	}
	d.log.Info("disk returned to service", "disk", s.name, "path", at, "was", path)
}
