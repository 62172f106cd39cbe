package daemon

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/diskmgr"
	"ashlar/internal/diskstate"
	"ashlar/internal/timedpath"
)

// How the host finds disks that appear while it runs: those that were claimed here, and those that were moved
// from another host with their data. A disk that the host has already had in this run is not new; place.go
// handles its return.

// newEvery is how often the host looks for new disks. It also looks whenever a device is plugged in, but
// claiming a disk causes no such event.
const newEvery = 5 * time.Second

// all returns the slots as they are now.
func (d *disks) all() []*slot {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.slots)
}

// has reports whether a slot is, or was, that disk.
func (d *disks) has(id ashlar.DiskID) bool {
	return slices.ContainsFunc(d.all(), func(s *slot) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.id == id
	})
}

// taken reports whether the disk at a path is in service, or its slot waits for one.
func (d *disks) taken(path string) bool {
	return slices.ContainsFunc(d.all(), func(s *slot) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		named := s.path == path || filepath.Join(s.path, diskmgr.DiskFile) == path
		return named && (s.disk != nil && s.out == diskstate.Healthy || s.id == ashlar.DiskID{})
	})
}

// watchNew puts new disks into service until ctx ends, and calls took with the slot of each. No disk waits
// for another, because a damaged one, or one without an index, needs minutes to open.
func (d *disks) watchNew(ctx context.Context, took func(*slot)) {
	var openings sync.WaitGroup
	defer openings.Wait()
	last, plugs := time.Now(), atomic.LoadUint64(&d.plugs)
	for now := range loop.Ticks(ctx, watchEvery) {
		seen := atomic.LoadUint64(&d.plugs)
		if seen == plugs && (d.eventsOnly || now.Sub(last) < newEvery && !d.replacementWritten()) {
			continue
		}
		last, plugs = now, seen
		for _, a := range d.findNew(ctx) {
			openings.Go(func() {
				if d.admit(ctx, a) {
					took(a.slot)
				}
			})
		}
	}
}

// claimedLately covers the time from the last write of a claim until it closes the device.
const claimedLately = 2 * time.Second

// replacementWritten reports whether a disk is out of service, and a device that is not in use has just been
// written to, as by `disk replace`. Unlike a search, it reads no device.
func (d *disks) replacementWritten() bool {
	if d.maps == nil || d.maps() == nil {
		return false
	}
	failed := slices.ContainsFunc(d.all(), func(s *slot) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.out == diskstate.Healthy {
			return false
		}
		inMap, _ := d.maps().DiskByID(s.id)
		return inMap != nil && !inMap.Replaced()
	})
	if !failed {
		return false
	}
	paths, _, _ := diskmgr.PlacesInTime(d.patterns())
	return slices.ContainsFunc(paths, func(path string) bool {
		file, err := timedpath.Stat(path)
		return err == nil && time.Since(file.ModTime()).Abs() < claimedLately && !d.isOpen(path)
	})
}

// arrival is a new disk that is being opened.
type arrival struct {
	id   ashlar.DiskID
	path string
	slot *slot
}

// findNew returns the disks of this cluster that no slot knows. The caller must admit each.
func (d *disks) findNew(ctx context.Context) (found []arrival) {
	d.forgetReleased()
	d.mu.Lock()
	pending, count := slices.Clone(d.opening.arrivals), len(d.slots)
	d.mu.Unlock()
	paths, _, _ := diskmgr.PlacesInTime(d.patterns())
	d.clones.keepOnly(paths)
	paths = slices.DeleteFunc(paths, func(path string) bool {
		return d.taken(path) || d.isOpen(path) || slices.ContainsFunc(pending, func(a arrival) bool { return a.path == path })
	})
	located := d.locate(ctx, paths)
	for _, id := range slices.SortedFunc(maps.Keys(located), func(a, b ashlar.DiskID) int { return slices.Compare(a[:], b[:]) }) {
		if s := d.slotOf(id); s != nil {
			s.addPaths(located[id])
			continue
		}
		if slices.ContainsFunc(pending, func(a arrival) bool { return a.id == id }) {
			continue
		}
		name := fmt.Sprintf("%s/d%02d", d.cfg.Name, count+len(pending)+len(found)+1)
		s := &slot{name: name, path: d.choosePath(located[id])}
		s.addPaths(located[id])
		found = append(found, arrival{id, s.path, s})
	}
	d.findErased()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opening.arrivals = append(d.opening.arrivals, found...)
	return found
}

// admit opens a new disk, and reports whether it is in service. One that is still being claimed is busy, and
// is found again.
func (d *disks) admit(ctx context.Context, a arrival) bool {
	err := d.open(ctx, a.slot)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opening.arrivals = slices.DeleteFunc(d.opening.arrivals, func(other arrival) bool { return other == a })
	if err != nil {
		d.log.Warn("new disk not in service yet", "path", a.path, "error", err)
		return false
	}
	d.slots = append(d.slots, a.slot)
	d.log.Info("new disk in service", "disk", a.slot.name, "path", a.path)
	return true
}

// claimed opens the device of a slot that had no disk of ours, if it has one now. It drops the slot
// of a path that the configuration has stopped naming, or that leads to the disk of another slot.
func (d *disks) claimed(ctx context.Context, s *slot) {
	path := diskmgr.FileOfInTime(s.path) // a directory may have been mounted since
	if _, named, _ := diskmgr.PlacesInTime(d.patterns()); s.named && !named[path] {
		d.drop(s)
		return
	}
	s.mu.Lock()
	s.path = path
	s.mu.Unlock()
	for id := range d.locate(ctx, []string{s.path}) {
		if d.slotOf(id) != nil {
			d.drop(s) // findNew looks after the other paths of a disk
			return
		}
		if err := d.open(ctx, s); err != nil {
			d.log.Warn("new disk not in service yet", "path", s.path, "error", err)
			return
		}
		d.log.Info("new disk in service", "disk", s.name, "path", s.path)
	}
}
