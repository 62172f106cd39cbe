package daemon

import (
	"time"

	diskhealth "ashlar/diskmgr/health"
	placehealth "ashlar/placement/health"
)

// latencyWindow also bounds how often the latency puts an idle disk into a heartbeat.
const latencyWindow = 30 * time.Second

// recentLatency turns the totals of a disk into the means of the last window that had such requests.
type recentLatency struct {
	at     time.Time
	totals map[diskhealth.Op]diskhealth.Times
	mean   placehealth.DiskLatency
}

func (l *recentLatency) isDue(now time.Time) bool { return now.Sub(l.at) >= latencyWindow }

func (l *recentLatency) update(now time.Time, totals map[diskhealth.Op]diskhealth.Times) {
	means := map[diskhealth.Op]*time.Duration{diskhealth.Read: &l.mean.Read, diskhealth.Write: &l.mean.Write, diskhealth.Flush: &l.mean.Flush}
	for op, mean := range means {
		if was, is := l.totals[op], totals[op]; is.Count > was.Count {
			*mean = (is.Sum - was.Sum) / time.Duration(is.Count-was.Count)
		}
	}
	l.at, l.totals = now, totals
}
