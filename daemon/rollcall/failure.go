package rollcall

import (
	"errors"

	"ashlar/placement/health"
)

// Failure says why the consistency check has stalled. It is empty if it has not.
func (r *Roll) Failure() string { return r.watch.Why() }

// failure says why a comparison has left a pending check undone, or is nil. A full repair queue is no
// failure: the check continues when the queue has capacity, and the queue reports if it never has.
func (c *comparison) failure() error {
	for _, d := range c.m.Disks {
		if _, isPending := c.disks[d.ID]; isPending && c.silent[d.ID] {
			return errors.New(health.CheckSilent + "disk " + d.Name)
		}
	}
	if c.unlisted {
		return errors.New("one of its disks cannot be listed")
	}
	return nil
}
