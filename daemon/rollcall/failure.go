package rollcall

// failuresMin is how many comparisons must fail in a row before that is reported. The one after a single
// failure may be long, and succeed.
const failuresMin = 3

// Failure says why the pending checks keep failing. It is empty if they do not.
func (r *Roll) Failure() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.failures < failuresMin {
		return ""
	}
	return r.mu.failure
}

// noteOutcomeLocked counts a comparison of the pending checks that has failed.
func (r *Roll) noteOutcomeLocked(c *comparison) {
	r.mu.failure = c.failure()
	if r.mu.failure == "" {
		r.mu.failures = 0
		return
	}
	r.mu.failures++
}

// failure says why a comparison has left a pending check undone, or is empty. A full repair queue is no
// failure: the check continues when the queue has capacity.
func (c *comparison) failure() string {
	for _, d := range c.m.Disks {
		if _, isPending := c.disks[d.ID]; isPending && c.silent[d.ID] {
			return "disk " + d.Name + " does not respond"
		}
	}
	if c.unlisted {
		return "one of its disks cannot be listed"
	}
	return ""
}
