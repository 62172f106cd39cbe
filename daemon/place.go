package daemon

import (
	"context"
	"os"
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

// places returns where the host's disks are looked for at start: every path that
// the configuration names, and of what its globs match, or "auto" finds, the
// disks of this cluster.
func (d *disks) places(ctx context.Context) (paths []string, named map[string]bool) {
	paths, named, _ = diskmgr.PlacesInTime(d.patterns())
	located := d.locate(ctx, paths)
	wanted := map[string]bool{}
	for _, path := range located {
		wanted[path] = true
	}
	return slices.DeleteFunc(paths, func(p string) bool { return !named[p] && !wanted[p] }), named
}

// locate returns where the disks of this cluster are among the paths.
func (d *disks) locate(ctx context.Context, paths []string) map[ashlar.DiskID]string {
	located, unlabelled := diskmgr.LocateThrough(ctx, paths, d.cluster, d.machine.Device)
	d.erased.noteSearch(paths, unlabelled)
	return located
}

// isOpen reports whether a path leads to an open disk. A search leaves that alone, because its read would
// bypass the list of bad blocks, and wake a drive that rests.
func (d *disks) isOpen(path string) bool {
	file, err := timedpath.Stat(path)
	return err == nil && slices.ContainsFunc(d.all(), func(s *slot) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.disk != nil && os.SameFile(s.file, file)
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
// it is now. One that was pulled and put back is opened at once, one that has
// failed in its place when its retry is due, and one with another owner is not.
// N counts the looks of the slot's watcher, who alone calls seek.
func (d *disks) seek(ctx context.Context, s *slot, n int) {
	s.mu.Lock()
	id, path := s.id, s.path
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
	paths, _, _ := diskmgr.PlacesInTime(d.patterns())
	paths = slices.DeleteFunc(paths, d.isOpen)
	at, found := d.locate(ctx, paths)[id]
	if !found {
		s.missed = true
	} else if s.missed || at != path || retry {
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
