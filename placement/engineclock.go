package placement

import (
	"reflect"
	"time"

	"go.etcd.io/etcd/server/v3/etcdserver"
)

// engineClock is the ticker of the engine's Raft node. Ticks drive heartbeats and elections, and the
// only member of a quorum needs neither once it leads. Reads and writes do not depend on them.
type engineClock struct {
	ticker  *time.Ticker
	stopped bool
}

// clockOf reads an unexported field, because the engine cannot be told to change its tick while it runs.
// The field is set before the engine starts, and a ticker is safe for concurrent use.
func clockOf(srv *etcdserver.EtcdServer) *engineClock {
	field := reflect.ValueOf(srv).Elem().FieldByName("r").FieldByName("ticker")
	return &engineClock{ticker: reflect.NewAt(field.Type().Elem(), field.UnsafePointer()).Interface().(*time.Ticker)}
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
