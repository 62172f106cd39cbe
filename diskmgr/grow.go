package diskmgr

import (
	"time"

	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
)

// GeometryFor returns the layout of a device of that size. A segment size of 0 is chosen as by Claim.
func GeometryFor(deviceBytes, segmentBytes int64) (label.Geometry, error) {
	return geometryOf(deviceBytes, blockdev.BlockBytesMin, segmentBytes)
}

// Grow extends a disk to the end of its device, unless no further segment fits. The caller holds the device,
// and has read l from it since. After a power cut the disk has its old or its new size.
func Grow(dev blockdev.IO, l label.Label) error {
	g, err := geometryOf(dev.Bytes(), l.Geometry.BlockBytes, l.Geometry.SegmentBytes)
	if err != nil || g.Data <= l.Geometry.Data {
		return err
	}
	// The added space may have the anchors of another log, and signatures for which udev would withhold the disk.
	dataEnd := g.DataOffset + g.Data
	for _, area := range [][2]int64{{dataEnd - endBytes, dataEnd}, {g.Device - label.AreaBytes, dev.Bytes()}} {
		if _, err := dev.WriteAt(blockdev.Aligned(int(area[1]-area[0])), area[0]); err != nil {
			return err
		}
	}
	if err := label.DropKeysAtEnd(dev, l); err != nil {
		return err
	}
	if err := dev.Flush(); err != nil {
		return err
	}
	if err := label.CopyToEnd(dev, l); err != nil {
		return err
	}
	l.Sequence++
	l.Geometry, l.Written = g, wall(time.Now())
	return label.Write(dev, l)
}
