package simulation

// What a daemon sees of a directory and not of a device: its capacity follows the free space of its
// file system.

import (
	"math/rand/v2"
	"time"
)

// capacity is that of the device, or what other programs leave of a file system.
func (d *disk) capacity(device int64) int64 {
	if d.squeezed > 0 {
		return min(device, d.left)
	}
	return device
}

// addFullFileSystem gives a tenth of the scenarios one, before an event that is not aimed.
func addFullFileSystem(s *Scenario) {
	if r := rand.New(rand.NewPCG(s.Seed, 11)); r.IntN(10) == 0 {
		e := Event{Kind: "file-system-fills", After: randomSpan(r), For: randomSpan(r) % (20 * time.Minute), Count: 1 + r.IntN(3),
			Pick: r.Uint64(), Moving: r.IntN(2) == 0, Requests: 8}
		s.insert(r.IntN(len(s.Events)+1), e)
	}
}

// fileSystemFills lowers the capacity of disks to little more than they hold, and raises it again.
// Their hosts' state directories may be on the same file systems.
func (w *world) fileSystemFills(c choice) string {
	free, withState := oneOf[int64](c.Rand, 0, 0, segmentBytes, 4*segmentBytes), c.IntN(2) == 0
	return temporary(w, c.For, oneOf(c.Rand, w.chooseDisks(c), w.existingDisks()), func(d *disk, by int) {
		w.change(func() {
			d.squeezed += by
			if by > 0 {
				d.left = max(d.used+free, segmentBytes)
			}
			if withState {
				d.host.full += by
			}
		})
	})
}
