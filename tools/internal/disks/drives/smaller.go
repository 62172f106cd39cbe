package drives

// What a replacement costs that is smaller than the old disk. The figures are estimates, because the log
// decides on its exact capacity when the daemon opens it.

import (
	"fmt"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// A log with one writer keeps this much from the pieces.
const (
	reservedSegments = 4
	segmentOverhead  = 3 * blockdev.BlockBytesMin
)

// diskSize is the space for records on a disk, and in each of its segments.
type diskSize struct{ bytes, segmentBytes uint64 }

// sizeOn returns the size of a disk on a device. It is zero if the device is too small.
func sizeOn(deviceBytes int64) diskSize {
	g, err := diskmgr.GeometryFor(deviceBytes, 0)
	if err != nil {
		return diskSize{}
	}
	segment := uint64(g.SegmentBytes - segmentOverhead)
	return diskSize{uint64(g.Segments()-reservedSegments) * segment, segment}
}

// newSize is zero for a drive that the claim will reject.
func (c *Claim) newSize(f diskmgr.Found, old diskSize) diskSize {
	if !diskmgr.InDirectory(f.Device.Path) {
		return sizeOn(f.Device.Bytes)
	}
	dir, err := diskmgr.StatDirectory(shownPath(f.Device.Path))
	if err != nil {
		return diskSize{}
	}
	bytes, _ := dir.FileBytes(c.Directory.Capacity)
	return diskSize{sizeOn(min(bytes, dir.FreeBytes)).bytes, old.segmentBytes}
}

// checkSize prints what a smaller drive costs, and reports whether that is over 1 % of the usable capacity or of
// the old disk. It rejects a drive that cannot hold its share of the data.
func (c *Claim) checkSize(m *topology.Map, hosts []health.Host, old topology.DiskNum, f diskmgr.Found) (costs bool, err error) {
	d := m.Disks[old]
	before := diskSize{d.Bytes, sizeOn(int64(d.Bytes)).segmentBytes}
	after := c.newSize(f, before)
	if after.bytes == 0 || after.bytes >= before.bytes {
		return false, nil
	}
	usableBefore, _ := project(m, hosts, old, before)
	usableAfter, share := project(m, hosts, old, after)
	fmt.Fprintf(c.Out, "%s is smaller than %s: it holds about %s instead of %s.\n  usable     about %s, then %s\n  its share  about %s of the stored pieces\n",
		shownPath(f.Device.Path), d.Name, ashlar.FormatSize(after.bytes), ashlar.FormatSize(before.bytes),
		ashlar.FormatSize(usableBefore), ashlar.FormatSize(usableAfter), ashlar.FormatSize(share))
	if usableAfter == 0 && usableBefore > 0 {
		return true, rejected("the drive's segments are too small for the pieces of large objects, and nothing was changed: use a larger one")
	}
	if share > after.bytes {
		return true, rejected("the drive is too small for its share, and nothing was changed: use a larger one, or delete objects. `ashlar disk claim` adds it all the same")
	}
	return after.bytes < before.bytes/100*99 || usableAfter < usableBefore/100*99, nil
}

// project returns the usable capacity after a rebalance with a new disk in the place of an old one, and the
// bytes that the new disk holds then.
func project(m *topology.Map, hosts []health.Host, old topology.DiskNum, size diskSize) (usable, share uint64) {
	used := map[ashlar.DiskID]uint64{}
	for _, h := range hosts {
		for _, d := range h.Disks {
			used[d.ID] = d.UsedBytes
		}
	}
	perPosition := state.Project(m, func(n topology.DiskNum) uint64 { return used[m.Disks[n].ID] }).PositionOn(m.Disks[old].Medium)

	next, d := m.Clone(), m.Disks[old]
	next.Disks[old] = topology.Disk{ID: d.ID, Host: d.Host, Name: d.Name, Medium: d.Medium, Bytes: size.bytes}
	for g := range next.Groups {
		next.Groups[g].Fills = nil
	}
	facts := health.Facts{Disks: map[topology.DiskNum]health.DiskFacts{}}
	for n, d := range next.Disks {
		facts.Disks[topology.DiskNum(n)] = health.DiskFacts{UsedBytes: used[d.ID], Room: health.DiskRoom{SegmentBytes: sizeOn(int64(d.Bytes)).segmentBytes}}
	}
	facts.Disks[old] = health.DiskFacts{Room: health.DiskRoom{SegmentBytes: size.segmentBytes}}
	p, _ := plan.Make(next, facts) // with too few disks, the new one gets the positions of the old one
	for _, change := range p.Changes {
		next.Groups[change.Group].Disks[change.Position] = change.To
	}
	usable, _ = health.Potential(next, facts)
	return usable, uint64(plan.Positions(next)[old]) * perPosition
}
