package daemon

// A disk's label may be found at several paths: those of a dual-ported drive, or that of a clone. One slot has the
// disk, and opens it at one path. Its watcher finds out what the others are. It holds a second path, so that nothing
// else writes to the drive through it, and seek changes to it when the first fails. A clone is reported, and not opened.

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/internal/timedpath"
	placehealth "ashlar/placement/health"
)

// otherPath has the label of a disk that is open at another path.
type otherPath struct {
	path     string
	file     os.FileInfo      // what it led to when it was found
	relation diskmgr.Relation // Unknown until the watcher has looked
	hold     io.Closer        // nil unless it is a second path that nobody else holds
}

func (o otherPath) release() {
	if o.hold != nil {
		_ = o.hold.Close() // nothing was written
	}
}

// clones are the devices that were seen beside their disks. It is safe for concurrent use.
type clones struct {
	mu        sync.Mutex
	revisions map[diskmgr.Revision]string // why not to use one; they recognize it at any path, also once the disk is gone
	why       map[string]string           // the same, by path
}

func cloneOf(l label.Label) string { return placehealth.CloneOf + cmp.Or(l.Name, l.Disk.String()) }

func (c *clones) add(s diskmgr.Sighting) {
	c.addBecause(s, cloneOf(s.Label)+", and no second path to its drive")
}

func (c *clones) addBecause(s diskmgr.Sighting, why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.revisions == nil {
		c.revisions, c.why = map[diskmgr.Revision]string{}, map[string]string{}
	}
	c.revisions[diskmgr.RevisionOf(s.Label)], c.why[s.Path] = why, why
}

// sift removes the clones from the result of a search, and notes where they are now.
func (c *clones) sift(searched []string, found map[ashlar.DiskID][]diskmgr.Sighting) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range searched {
		delete(c.why, path)
	}
	for id, all := range found {
		found[id] = slices.DeleteFunc(all, func(s diskmgr.Sighting) bool {
			why, known := c.revisions[diskmgr.RevisionOf(s.Label)]
			if known {
				c.why[s.Path] = why
			}
			return known
		})
		if len(found[id]) == 0 {
			delete(found, id)
		}
	}
}

// keepOnly ends the reports of the clones that are at none of the paths.
func (c *clones) keepOnly(paths []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.why, func(path, _ string) bool { return !slices.Contains(paths, path) })
}

func (c *clones) reports() (all []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(c.why)) {
		all = append(all, path+": "+c.why[path])
	}
	return all
}

// choosePath returns where a disk without a slot is opened. That is at its newest label. If a clone has the same, the
// drive that was in use last comes first, and then the order of the search, which begins with the named paths.
func (d *disks) choosePath(all []diskmgr.Sighting) string {
	var newest []string
	for _, s := range all {
		if diskmgr.RevisionOf(s.Label) == diskmgr.RevisionOf(all[0].Label) {
			newest = append(newest, s.Path)
		} else {
			d.clones.add(s)
		}
	}
	if len(newest) == 1 {
		return newest[0]
	}
	last := d.lastDrive(all[0].Label.Disk)
	return newest[max(0, slices.IndexFunc(newest, func(path string) bool { return d.isDrive(path, last) }))]
}

// slotOf returns the slot that has a disk or is opening it, or nil.
func (d *disks) slotOf(id ashlar.DiskID) *slot {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.slotOfLocked(id)
}

func (d *disks) slotOfLocked(id ashlar.DiskID) *slot {
	all := slices.Clone(d.slots)
	for _, a := range d.opening.arrivals {
		all = append(all, a.slot)
	}
	for _, s := range all {
		s.mu.Lock()
		has := s.id == id || s.opens == id
		s.mu.Unlock()
		if has {
			return s
		}
	}
	return nil
}

// reserve makes a slot the only one that opens a disk. A search may have missed one of its paths.
func (d *disks) reserve(s *slot, id ashlar.DiskID) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if other := d.slotOfLocked(id); other != nil && other != s {
		return ashlar.E("daemon: open disk", s.path, ashlar.Busy, fmt.Errorf("disk %v is opened at another path", id))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opens = id
	return nil
}

// addPaths gives the watcher those of the places of its disk that are new to it.
func (s *slot) addPaths(found []diskmgr.Sighting) {
	for _, f := range found {
		file, err := timedpath.Stat(f.Path)
		s.mu.Lock()
		closed := s.disk == nil && s.id != (ashlar.DiskID{}) // then seek finds its paths
		if err == nil && !closed && f.Path != s.path && !slices.ContainsFunc(s.others, func(o otherPath) bool { return o.path == f.Path }) {
			s.others = append(s.others, otherPath{path: f.Path, file: file})
		}
		s.mu.Unlock()
	}
}

// leadsToLocked reports whether a file is the open disk, or is known to have its label.
func (s *slot) leadsToLocked(file os.FileInfo) bool {
	if s.disk == nil && s.opens == (ashlar.DiskID{}) {
		return false
	}
	return s.disk != nil && os.SameFile(s.file, file) || slices.ContainsFunc(s.others, func(o otherPath) bool { return os.SameFile(o.file, file) })
}

// checkPaths finds out what the new paths of an open disk are, and forgets those that have changed. The disk's
// owner must just have been checked.
func (d *disks) checkPaths(ctx context.Context, s *slot, disk *diskmgr.Disk) {
	s.mu.Lock()
	others := slices.Clone(s.others)
	s.mu.Unlock()
	for _, o := range others {
		file, err := timedpath.Stat(o.path)
		keep := err == nil && os.SameFile(o.file, file) && (o.hold != nil || o.file.ModTime().Equal(file.ModTime()))
		if keep && o.relation == diskmgr.Unknown {
			keep = d.identifyPath(ctx, s, disk, &o)
		} else if !keep && o.relation == diskmgr.SecondPath {
			d.log.Warn("the disk's second path is gone or has changed", "disk", s.name, "path", o.path)
		}
		s.mu.Lock()
		s.others = slices.DeleteFunc(s.others, func(other otherPath) bool { return other.path == o.path })
		if keep = keep && s.disk == disk; keep {
			s.others = append(s.others, o)
		}
		s.mu.Unlock()
		if !keep {
			o.release()
		}
	}
}

// identifyPath sets the relation of a path, and reports whether it may lead to the disk's drive.
func (d *disks) identifyPath(ctx context.Context, s *slot, disk *diskmgr.Disk, o *otherPath) bool {
	relation, l, err := disk.RelationTo(ctx, o.path, d.machine.Device)
	if err != nil { // the next search finds it again
		d.log.Warn("a device with the label of a disk cannot be compared with it", "disk", s.name, "path", o.path, "error", err)
		return false
	}
	o.relation = relation
	if relation == diskmgr.Clone && hasSerial(s.formerDrive) && d.isDrive(o.path, s.formerDrive) {
		d.log.Error("a clone of the disk was opened while the original was absent", "disk", s.name, "path", s.path, "original", o.path)
		d.clones.addBecause(diskmgr.Sighting{Label: l, Path: o.path}, fmt.Sprintf(
			"it is the original, and may have pieces that are missing on %s, which was opened in its absence: %s", s.path, cloneOf(l)))
		return false
	}
	if relation == diskmgr.Clone {
		d.log.Warn("a clone of the disk is not used", "disk", s.name, "path", o.path)
		d.clones.add(diskmgr.Sighting{Label: l, Path: o.path})
		return false
	}
	if relation == diskmgr.SecondPath && disk.Space() == nil {
		d.log.Info("the disk has a second path", "disk", s.name, "path", o.path)
		if device, err := blockdev.OpenWith(o.path, blockdev.Options{Engine: blockdev.EnginePread}); err == nil { // or multipathd has it
			o.hold = device
		}
	}
	return true
}

// releasePaths lets the other paths of a closed disk go.
func (s *slot) releasePaths() {
	s.mu.Lock()
	others := s.others
	if s.hasLocked(diskmgr.SecondPath) {
		s.drivePaths = []string{s.path}
	}
	for _, o := range others {
		if o.relation == diskmgr.SecondPath {
			s.drivePaths = append(s.drivePaths, o.path)
		}
	}
	s.others = nil
	s.mu.Unlock()
	for _, o := range others {
		o.release()
	}
}

// nextPath returns where a closed disk is opened now, among the places of its label, or "" if it stays closed.
func (s *slot) nextPath(found []diskmgr.Sighting, retry bool) string {
	files := map[string]os.FileInfo{} // a link may have moved to another path of the drive
	for _, f := range found {
		files[f.Path], _ = timedpath.Stat(f.Path)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var paths []string // any other device with the label may be a clone, so it is the last choice
	for _, f := range found {
		if diskmgr.RevisionOf(f.Label) == diskmgr.RevisionOf(found[0].Label) && (f.Path == s.path || slices.Contains(s.drivePaths, f.Path)) {
			paths = append(paths, f.Path)
		}
	}
	if paths == nil {
		paths = []string{found[0].Path}
	}
	here := slices.Index(paths, s.path)
	if !s.missed && !retry && (here >= 0 || s.faults.HasOtherOwner()) {
		return ""
	}
	next := paths[(here+1)%len(paths)] // a path may read the label and fail otherwise, so retries take turns
	if !os.SameFile(files[next], s.file) && s.requestsPendingLocked() {
		s.reason = strings.TrimSuffix(s.reason, cannotFailOver) + cannotFailOver
		return ""
	}
	return next
}

// takenMeanwhile reports whether another host has opened a disk that lost a path, and notes that. The disk's own
// check could not read the label any more.
func (s *slot) takenMeanwhile(l label.Label) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.drivePaths == nil || s.missed || l.OwnerEpoch <= max(s.triedEpoch, s.label.OwnerEpoch) {
		return false
	}
	s.reason = fmt.Sprintf("host %v has opened it through another path", l.Host)
	s.yieldToOwner()
	return true
}

// yieldToOwner keeps a disk closed until the operator clears its fault. It is then taken back from any owner.
func (s *slot) yieldToOwner() {
	s.faults.SetOtherOwner()
	s.retry, s.triedEpoch = retryTimer{}, math.MaxUint64
}

// writeElsewhere opens a disk that accepts no writes at its second path, in case the first is at fault. It does so
// once in an outage, because each opening interrupts the reads.
func (d *disks) writeElsewhere(ctx context.Context, s *slot) {
	s.mu.Lock()
	first, others, hangs := s.path, slices.Clone(s.others), s.hung != ""
	s.mu.Unlock()
	i := slices.IndexFunc(others, func(o otherPath) bool {
		return o.relation == diskmgr.SecondPath || o.relation == diskmgr.Alike && d.isDrive(o.path, s.faults.Drive())
	})
	if i < 0 || s.triedOtherPath || hangs {
		return
	}
	d.retire(s, s.reason)
	if d.awaitRequests(ctx, s) {
		s.triedOtherPath = true
		d.reopen(ctx, s, others[i].path)
	}
	if s.disk == nil {
		d.reopen(ctx, s, first)
	}
}

// cannotFailOver ends the reason of a disk whose drive could still get a write that was sent through the first path.
const cannotFailOver = "; its other path cannot be used until the kernel ends the requests on this one"

func (s *slot) requestsPendingLocked() bool { return s.opened != nil && s.opened.RequestsPending() }

// awaitRequests reports whether all requests of a closed disk have ended. It waits for them until they count as hanging.
func (d *disks) awaitRequests(ctx context.Context, s *slot) bool {
	pauses := ashlar.Backoff{Min: time.Millisecond, Max: watchEvery}
	for n := 0; ; n++ {
		s.mu.Lock()
		pending := s.requestsPendingLocked()
		hangs := s.hung != "" || time.Since(s.closed) >= d.limits().HangAfter
		s.mu.Unlock()
		if !pending || hangs || ashlar.Sleep(ctx, pauses.Pause(n)) != nil {
			return !pending
		}
	}
}

// hasLocked reports whether one of the other paths has that relation.
func (s *slot) hasLocked(relation diskmgr.Relation) bool {
	return slices.ContainsFunc(s.others, func(o otherPath) bool { return o.relation == relation })
}
