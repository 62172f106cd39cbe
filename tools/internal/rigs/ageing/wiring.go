package ageing

// How the drives are connected: with one path or two, and behind a controller that may hide their serial numbers.

import (
	"fmt"
	"slices"
	"time"
)

const (
	pathFailedOver   = "a disk changes to its second path"
	pathSharedSerial = "a server starts without a drive that shares its serial number"
)

// cutEvery is the mean number of steps for each path that is lost.
const cutEvery = 3

// Wiring is the same for all drives of a schedule. The zero value has one path, and no serial numbers.
type Wiring struct {
	TwoPaths bool
	// SharedSerial: all drives have one serial number, as has a volume of each server that is no disk.
	SharedSerial bool
	// WWNs: each has its own, as behind a RAID controller, and unlike in a USB dock.
	WWNs bool
}

// wiringOf has periods that share no factor with that of the number of servers. Five seeds in a row have every kind.
func wiringOf(seed uint64) Wiring {
	return Wiring{TwoPaths: seed%3 == 1, SharedSerial: seed%5 >= 2, WWNs: seed%5 >= 3}
}

// A Wirer is a Cluster whose drives have the Wiring of the schedule.
type Wirer interface {
	// PathInUse is the one through which the drive was last written.
	PathInUse(*Drive) string
	// Cut makes a path fail. Its device disappears, or stays and returns errors.
	Cut(path string, disappears bool) error
	// Reconnect replaces a path that was cut.
	Reconnect(d *Drive, path string) error
	// Capacity is that of a Grower.
	Capacity(*Drive) uint64
}

// cutPath takes from a disk the path that it uses, before anybody has attended to the other faults. The disk must
// return at its second path by itself.
func (r *run) cutPath(step Step, server int) {
	cluster, ok := r.Cluster.(Wirer)
	if !ok || !r.schedule.Wiring.TwoPaths || step.Pick%cutEvery != 0 || r.failure != nil {
		return
	}
	drives := slices.DeleteFunc(r.inUse(), func(d *Drive) bool { return d.Server != server || cluster.Capacity(d) == 0 })
	if len(drives) == 0 {
		return
	}
	d := oneOf(r.rand, drives...)
	path, disappears := cluster.PathInUse(d), r.rand.IntN(2) == 0
	r.Logf("  %s loses its path; the device disappears: %t", d.Name, disappears)
	d.suspect = true   // the status names a closed disk
	d.setMode(working) // the log recovers, as after an outage
	r.must(cluster.Cut(path, disappears))
	r.eventually(openLag, func() error {
		if cluster.PathInUse(d) == path || cluster.Capacity(d) == 0 {
			return fmt.Errorf("%s does not serve at its second path", d.Name)
		}
		return nil
	})
	d.setMode(working)
	r.returned, r.returnedAt = append(r.returned, d), time.Now()
	r.paths.reach(pathFailedOver)
	r.check()
	r.must(cluster.Reconnect(d, path))
}

// noteSharedSerial counts a start at which an absent drive could be mistaken for another. Drive.states rejects that.
func (r *run) noteSharedSerial(drives []*Drive) {
	_, wired := r.Cluster.(Wirer)
	if wired && r.schedule.Wiring.SharedSerial && slices.ContainsFunc(drives, func(d *Drive) bool { return d.mode == dropped || d.mode == dead }) {
		r.paths.reach(pathSharedSerial)
	}
}
