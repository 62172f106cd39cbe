package diskmgr

// A label that is found twice is on one drive with two paths, or on a drive and its clone. What the machine says of
// the devices may be absent or wrong. But only a second path shows what is written through the first.

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/health"
	"ashlar/diskmgr/label"
)

// Revision names one writing of a disk's label. Devices with different ones are different drives.
type Revision struct {
	Owner    ashlar.BootID
	Sequence uint64
}

// RevisionOf returns that of a label.
func RevisionOf(l label.Label) Revision { return Revision{l.Owner, l.Sequence} }

// newestFirst orders the labels of one disk.
func newestFirst(a, b label.Label) int {
	return cmp.Or(cmp.Compare(b.OwnerEpoch, a.OwnerEpoch), cmp.Compare(b.Sequence, a.Sequence))
}

// Newest returns the index of the first device with the newest label of a disk, or -1.
func Newest(found []Found, id ashlar.DiskID) int {
	newest := -1
	for i, f := range found {
		if f.State == Ours && f.Label.Disk == id && (newest < 0 || newestFirst(f.Label, found[newest].Label) < 0) {
			newest = i
		}
	}
	return newest
}

// Sighting is a label, and where it was read.
type Sighting struct {
	Label label.Label
	Path  string
}

// Survey is LocateThrough with all paths of each disk: the newest label first, and otherwise in the order given.
func Survey(ctx context.Context, paths []string, cluster ashlar.ClusterID, wrap func(path string, under blockdev.IO) blockdev.IO) (disks map[ashlar.DiskID][]Sighting, unlabelled []string) {
	disks = map[ashlar.DiskID][]Sighting{}
	ours, unlabelled := labels(ctx, paths, cluster, wrap, anyLabel)
	for _, s := range ours {
		disks[s.Label.Disk] = append(disks[s.Label.Disk], s)
	}
	for _, all := range disks {
		if slices.ContainsFunc(all, func(s Sighting) bool { return RevisionOf(s.Label) != RevisionOf(all[0].Label) }) {
			readNewest(ctx, all, wrap)
		}
		slices.SortFunc(all, func(a, b Sighting) int {
			return cmp.Or(newestFirst(a.Label, b.Label), cmp.Compare(slices.Index(paths, a.Path), slices.Index(paths, b.Path)))
		})
	}
	return disks, unlabelled
}

// readNewest reads all copies of the labels of one disk, because the copy that a search has read may have missed an
// update. It returns the number of devices that have responded.
func readNewest(ctx context.Context, all []Sighting, wrap func(string, blockdev.IO) blockdev.IO) (read int) {
	var paths []string
	for _, s := range all {
		paths = append(paths, s.Path)
	}
	newest, _ := labels(ctx, paths, all[0].Label.Cluster, wrap, func(dev blockdev.IO) (label.Label, error) {
		l, _, err := label.Read(dev)
		return l, err
	})
	for _, s := range newest {
		if s.Label.Disk == all[0].Label.Disk {
			all[slices.Index(paths, s.Path)] = s
			read++
		}
	}
	return read
}

// Relation is what a device with the label of an open disk is to that disk.
type Relation uint8

// The relations.
const (
	// Unknown: they have not been compared.
	Unknown Relation = iota
	// SecondPath: it is the same drive.
	SecondPath
	// Clone: it is another drive.
	Clone
	// Alike: it has the same label, but the disk accepts no write that would tell more.
	Alike
)

// RelationTo finds out what the device at path is, and returns its label. It may rewrite the disk's own label, so
// the caller must have checked the owner. Wrap is that of LocateThrough.
func (d *Disk) RelationTo(ctx context.Context, path string, wrap func(string, blockdev.IO) blockdev.IO) (Relation, label.Label, error) {
	there, same, err := d.compareLabel(ctx, path, wrap)
	if err == nil && same {
		if state, _, _ := d.Health(); state >= health.Fenced {
			return Alike, there, nil
		}
		if err = d.RewriteLabel(); err == nil {
			there, same, err = d.compareLabel(ctx, path, wrap)
		}
	}
	switch {
	case err != nil:
		return Unknown, there, ashlar.E("diskmgr: compare", path, ashlar.Unavailable, err)
	case same:
		return SecondPath, there, nil
	}
	return Clone, there, nil
}

// compareLabel returns the label at a path, and whether it is the one on this disk.
func (d *Disk) compareLabel(ctx context.Context, path string, wrap func(string, blockdev.IO) blockdev.IO) (there label.Label, same bool, err error) {
	mine := d.Label()
	if seen, _ := labels(ctx, []string{path}, mine.Cluster, wrap, anyLabel); len(seen) == 1 && RevisionOf(seen[0].Label) == RevisionOf(mine) {
		return seen[0].Label, true, nil
	}
	seen := []Sighting{{mine, path}}
	if readNewest(ctx, seen, wrap) == 0 {
		return there, false, errors.New("the disk's label cannot be read there")
	}
	here, _, err := label.Read(d.monitor) // another owner, or a write that has failed, may have changed it
	return seen[0].Label, RevisionOf(seen[0].Label) == RevisionOf(here), err
}
