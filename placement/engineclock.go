package placement

import (
	"time"

	"ashlar"
	"ashlar/placement/internal/etcdprivate"
)

const (
	// batchPause lets the entries of a burst share one commit of the store, as the engine's default does.
	batchPause = 100 * time.Millisecond
	// driveEvery bounds the wait of a watcher that begins behind while nothing is written.
	driveEvery = time.Second
)

// driveEngine does the work of the engine's timers when there is some, so that an idle member can sleep.
// It must run as one of the engine's goroutines, which end before the store is closed.
//
// An entry is durable in the log before it is applied, and reads see what the store has yet to commit. But
// marks are read from the store's file, so that must follow the log as closely as by default.
func (m *Member) driveEngine() {
	srv := m.etcd.Server
	etcdprivate.StopLeaseTimer(srv) // no release has used leases
	clock := engineClock{ticker: etcdprivate.RaftOf(srv).Ticker}
	for committed := uint64(0); ; {
		applied := srv.AppliedIndex() // first, so that a member who joins meanwhile ends the wait below
		clock.run(!m.leadsAlone())
		if applied != committed {
			etcdprivate.CommitStore(srv)
			committed = applied
		}
		if etcdprivate.ResyncWatchers(srv) == 0 {
			select {
			case <-time.After(ashlar.PollPause(m.ctx, driveEvery)):
				continue
			case <-srv.ApplyWait(committed + 1):
			case <-srv.StoppingNotify():
				return
			}
		}
		select {
		case <-time.After(batchPause):
		case <-srv.StoppingNotify():
			return
		}
	}
}

// engineClock is the ticker of the engine's Raft node. Ticks drive heartbeats and elections, and the
// only member of a quorum needs neither once it leads. Reads and writes do not depend on them.
type engineClock struct {
	ticker  *time.Ticker
	stopped bool
}

// run starts or stops the ticks.
func (c *engineClock) run(needed bool) {
	switch {
	case needed && c.stopped:
		c.ticker.Reset(tickMillis * time.Millisecond)
	case !needed && !c.stopped:
		c.ticker.Stop()
	}
	c.stopped = !needed
}

// leadsAlone reports whether this member leads a quorum that has no other, not even one that is joining.
func (m *Member) leadsAlone() bool {
	srv := m.etcd.Server
	return srv.Leader() == srv.MemberID() && len(srv.Cluster().Members()) == 1
}
