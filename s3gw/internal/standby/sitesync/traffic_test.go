package sitesync

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
)

// traffic is what an idle pair exchanges in a period, and how long a revocation takes.
type traffic struct {
	largest    map[string]int // the bytes of a request and its reply, by kind
	revocation time.Duration
}

// recording has the requests between the sites by their kind, such as "hello to west".
type recording struct {
	mu    sync.Mutex
	kinds map[string][]exchange
}

type exchange struct {
	began time.Time
	bytes int
}

func (r *recording) add(kind string, e exchange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kinds[kind] = append(r.kinds[kind], e)
}

// idleKinds are the requests of an idle pair. Each has a loop of its own, which pauses for a tick after it.
var idleKinds = []string{opHello + " to east", opHello + " to west", opProgress + " to west"}

// watchIdle allows only idleKinds, each at most once in a tick. It checks the pauses, because the number of requests
// in a period depends on the phases of the loops and on the machine's load.
func watchIdle(t *testing.T, w *world, period time.Duration) (largest map[string]int, calls int) {
	r := &recording{kinds: map[string][]exchange{}}
	w.recording.Store(r)
	time.Sleep(period)
	w.recording.Store(nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	largest = map[string]int{}
	for kind, all := range r.kinds {
		calls += len(all)
		for i, e := range all {
			largest[kind] = max(largest[kind], e.bytes)
			if i > 0 && e.began.Sub(all[i-1].began) < tickEvery {
				t.Errorf("an idle pair repeats %s after %v", kind, e.began.Sub(all[i-1].began))
			}
		}
	}
	if kinds := slices.Sorted(maps.Keys(largest)); !slices.Equal(kinds, idleKinds) {
		t.Errorf("an idle pair sends %q, want %q", kinds, idleKinds)
	}
	return largest, calls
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
	largest, calls := watchIdle(t, w, period)
	result.largest = largest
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
	t.Logf("%d users and buckets: filled in %v; idle for %v: %d requests, largest in bytes %v; slowest of %d revocations: %v",
		n, filled.Round(time.Second), period, calls, largest, len(keys), result.revocation.Round(10*time.Millisecond))
	return result
}

// compareTraffic allows for the digits that counters and times can gain.
func compareTraffic(t *testing.T, few, many traffic) {
	const digits = 16
	grown := func(kind string) bool { return many.largest[kind] > few.largest[kind]+digits }
	if slices.ContainsFunc(idleKinds, grown) || many.revocation > 10*time.Second {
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
