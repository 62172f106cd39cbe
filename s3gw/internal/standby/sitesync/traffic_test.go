package sitesync

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
)

// traffic is what an idle pair exchanges in a period, and how long a revocation takes.
type traffic struct {
	calls, bytes int64
	revocation   time.Duration
}

func measure(t *testing.T, w *world, n int, period time.Duration) (result traffic) {
	east, west := w.sites[0], w.sites[1]
	for _, s := range w.sites {
		s.rows.mu.Lock()
		s.rows.forgetful = true
		s.rows.mu.Unlock()
	}
	var keys []accessKey
	for i := range n {
		key, err := east.createUser(fmt.Sprint("user", i))
		w.must(errors.Join(err, east.createBucket(fmt.Sprint("bucket", i), "")))
		if i%(n/10) == 0 {
			keys = append(keys, key)
		}
	}
	began := time.Now()
	w.must(east.any().Add(t.Context(), "west", time.Hour))
	for !w.complete(began) {
		time.Sleep(time.Second)
	}
	filled := time.Since(began)
	calls, bytes := w.calls.Load(), w.bytes.Load()
	time.Sleep(period)
	result.calls, result.bytes = w.calls.Load()-calls, w.bytes.Load()-bytes
	for _, key := range keys {
		there := *west.gateways.Load()
		if !there[0].accepts(key) || !there[1].accepts(key) { // which caches it
			t.Fatalf("the standby rejects %s", key.user)
		}
		w.must(east.any().users.DeleteKey(t.Context(), w.root, key.user, key.id))
		began := time.Now()
		for there[0].accepts(key) || there[1].accepts(key) {
			time.Sleep(50 * time.Millisecond)
		}
		result.revocation = max(result.revocation, time.Since(began))
	}
	t.Logf("%d users and buckets: filled in %v; idle for %v: %d requests, %d bytes; slowest of %d revocations: %v",
		n, filled.Round(time.Second), period, result.calls, result.bytes, len(keys), result.revocation.Round(10*time.Millisecond))
	return result
}

// compareTraffic allows for the three requests that the ends of a period can include.
func compareTraffic(t *testing.T, few, many traffic) {
	const edges = 3
	if many.calls > few.calls+edges || many.bytes > few.bytes/few.calls*(many.calls+edges) || many.revocation > 10*time.Second {
		t.Errorf("%+v, and with ten %+v", many, few)
	}
}

func TestIdleTraffic(t *testing.T) {
	var results []traffic
	for _, n := range []int{10, racetest.Scaled(integrationtest.Scaled(t, listRows+100, 50), 50)} {
		inWorld(t, func(t *testing.T, w *world, _, _ *site) { results = append(results, measure(t, w, n, time.Minute)) })
	}
	compareTraffic(t, results[0], results[1])
}
