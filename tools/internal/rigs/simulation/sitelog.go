package simulation

// A fault of the cluster fails all reads of a shard, so a sender stops before it reaches its log. The site
// in memory therefore fails only the reads of that log, in one of its shards.

import (
	"bytes"
	"context"
	"math/rand/v2"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/pairtest"
)

// PathSiteLog is a hard path that only a scenario WithSites can reach.
const PathSiteLog = "failed read of a site log that has entries"

const (
	memoryShards = 2
	// siteLogStream is the random stream that nothing else draws from.
	siteLogStream = 0x6c6f67
	// siteLogOutage is long enough for the standby to hear from the primary meanwhile.
	siteLogOutage = 2 * eventPace
)

// memoryRows are those of the site in memory.
type memoryRows struct {
	meta.Store
	w    *world
	rand *rand.Rand // the director's
	// logFailsUntil is by shard. world.mu guards it.
	logFailsUntil [memoryShards]time.Time
}

func (m *memoryRows) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	page, err := m.Store.Scan(ctx, shard, req)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if time.Now().After(m.logFailsUntil[shard]) || !bytes.HasPrefix(req.Start, pairtest.ObjectLogPrefix()) {
		return page, err
	}
	if len(page.Rows) > 0 {
		m.w.count(PathSiteLog, nil)
	}
	return meta.ScanPage{}, errTimeout
}

func (m *memoryRows) failLog(shard int) {
	m.w.note("the site in memory cannot read its log in shard %d", shard)
	m.w.change(func() { m.logFailsUntil[shard] = time.Now().Add(siteLogOutage) })
}

// sometimesFailLog makes an outage overlap the next event.
func (m *memoryRows) sometimesFailLog() {
	if m.rand.IntN(5) == 0 {
		m.failLog(m.rand.IntN(memoryShards))
	}
}

// failEachSiteLog checks the standby during an outage in each shard. The site in memory must be the primary.
func (w *world) failEachSiteLog() {
	rows := w.sites.memoryRows
	for shard := range memoryShards {
		w.wakeSites()
		rows.failLog(shard)
		w.changeMirrored(rows.rand, 6)
		w.pass(siteLogOutage - step)
		w.checkStandby()
	}
}
