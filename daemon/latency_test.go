package daemon

import (
	"testing"
	"time"

	diskhealth "ashlar/diskmgr/health"
	placehealth "ashlar/placement/health"
)

func TestLatencyIsThatOfTheLastRequests(t *testing.T) {
	var l recentLatency
	now, writes := time.Now(), diskhealth.Times{Count: 2, Sum: 6 * time.Millisecond}
	l.update(now, map[diskhealth.Op]diskhealth.Times{diskhealth.Read: {Count: 1000, Sum: time.Second}, diskhealth.Write: writes})
	l.update(now, map[diskhealth.Op]diskhealth.Times{diskhealth.Read: {Count: 1002, Sum: 3 * time.Second}, diskhealth.Write: writes})
	if want := (placehealth.DiskLatency{Read: time.Second, Write: 3 * time.Millisecond}); l.mean != want || l.isDue(now) || !l.isDue(now.Add(latencyWindow)) {
		t.Errorf("got %+v", l)
	}
}
