package replica

// If the journal and the other replicas are restored from old copies, only an applied entry shows that they have
// forgotten a write (forked.go). An entry that is merely in the log shows nothing: a leader sends it while writing
// it, so a power cut before the commit leaves the same logs on all disks, and Raft must then overwrite it.
//
// The applier does not sync, and leaves that to the next log entry of any shard. If none comes, the host
// flushes by itself.

// flushTicks makes the flush wait for at least one whole tick without entries, so that it does not come between
// the writes of a busy host.
const flushTicks = 2

// scheduleFlush is told that a replica has applied entries. A shard's only member commits its whole log at
// each start, and needs no flush.
func (c *core) scheduleFlush(r *replica) {
	if c.flushIn == 0 && !r.leadsAlone.Load() {
		c.flushIn = flushTicks
	}
}

func (c *core) tickFlush() {
	if c.flushIn == 0 {
		return
	}
	c.flushIn--
	if c.flushIn == 0 {
		c.logs = append(c.logs, logTask{flush: true})
	}
}
