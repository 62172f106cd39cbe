package ageing

import (
	"fmt"
	"slices"
)

// growEvery is the mean number of steps for each disk that grows.
const growEvery = 8

// growBytes exceeds the segments that bad blocks take out of use meanwhile.
func (s size) growBytes() int64  { return s.newBytes / 2 / s.segmentBytes * s.segmentBytes }
func (s size) grownBytes() int64 { return s.newBytes + s.growBytes() }

// A Grower is a Cluster that has `ashlar disk grow`.
type Grower interface {
	// Grow gives the disk the size of its drive. It returns before the daemon has opened the disk again.
	Grow(*Drive) error
	// Capacity is that of the disk in the cluster map, and 0 while the disk is out of service.
	Capacity(*Drive) uint64
}

// grow enlarges a drive before anybody has attended to the faults, so its own bad sectors and a rebuild may be present.
// The server may stop before it has opened the disk again.
func (r *run) grow(server int) {
	cluster, ok := r.Cluster.(Grower)
	hangs := slices.ContainsFunc(r.drives, func(d *Drive) bool { return d.mode == hanging }) // then a server cannot stop
	if !ok || r.failure != nil {
		return
	}
	drives := slices.DeleteFunc(r.inUse(), func(d *Drive) bool { return d.Server != server || !d.canGrow() || cluster.Capacity(d) == 0 })
	if len(drives) == 0 {
		return
	}
	d := oneOf(r.rand, drives...)
	before := cluster.Capacity(d)
	r.Logf("  ashlar disk grow %s", d.Name)
	d.suspect = true // the status names a closed disk
	d.addedBytes.Add(d.growBytes())
	r.must(cluster.Grow(d))
	d.setMode(working) // the log recovers, as after an outage
	if !hangs && r.rand.IntN(2) == 0 {
		r.restart(server, func() {})
	}
	r.eventually(openLag, func() error {
		if now := cluster.Capacity(d); now <= before {
			return fmt.Errorf("%s had %d bytes in service, and has %d after it has grown", d.Name, before, now)
		}
		return nil
	})
	r.paths.reach(pathEnlarged)
	r.check()
}

// canGrow reports whether the drive has space left, and the command can write the labels at its start.
func (d *Drive) canGrow() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.Bytes() < d.grownBytes() && d.intactLocked(d.labels()[0]) && d.intactLocked(d.labels()[1])
}
