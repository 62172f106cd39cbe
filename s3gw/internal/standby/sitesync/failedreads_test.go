package sitesync

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/internal/standby/writegate"
)

// tableOf returns the part of a key that says what sort of row it is. Each lane of the log is a sort.
func tableOf(key []byte) []byte {
	log := writegate.Key(writegate.SortLog)
	length := 1
	switch {
	case bytes.HasPrefix(key, log):
		length = len(log) + 1
	case bytes.HasPrefix(key, log[:len(log)-1]):
		length = len(log)
	}
	return key[:min(length, len(key))]
}

// Each sort of metadata read fails in turn, on each shard of each site.
func TestAFailedReadNeverCompletesTheStandby(t *testing.T) {
	for name, paired := range map[string]bool{"first copy": false, "changes": true} {
		t.Run(name, func(t *testing.T) {
			reads := copyWithFailingRead(t, paired, "")
			if len(reads) == 0 {
				t.Fatal("no read was seen")
			}
			if integrationtest.Reduced(t) { // to the scans by which the primary finds what to send
				reads = slices.DeleteFunc(reads, func(read string) bool { return !strings.HasPrefix(read, "east Scan shard 0") })
			}
			for _, read := range racetest.Sample(reads, 31) {
				t.Run(read, func(t *testing.T) { copyWithFailingRead(t, paired, read) })
			}
		})
	}
}

// copyWithFailingRead lets the standby catch up while one sort of read fails, and returns all sorts.
func copyWithFailingRead(t *testing.T, paired bool, failing string) []string {
	const objects = 20
	var mu sync.Mutex
	seen := map[string]bool{}
	inWorld(t, func(t *testing.T, w *world, east, west *site) {
		if paired {
			w.pair(0)
			w.cut.Store(true)
		}
		w.must(east.createBucket("bucket", ""))
		for i := range objects {
			east.put("bucket", fmt.Sprint(i), fmt.Sprint("content ", i))
		}
		key, err := east.createUser("ann")
		w.must(err)
		written := time.Now()
		hasAll := func() {
			t.Helper()
			for i := range objects {
				west.has("bucket", fmt.Sprint(i), fmt.Sprint("content ", i))
			}
			if !west.any().accepts(key) {
				t.Error("the standby lacks the access key")
			}
		}
		if !paired {
			w.must(east.any().Add(t.Context(), "west", 0))
		}

		for _, s := range w.sites {
			s.rows.unreadable.Store(new(func(call string, shard ashlar.ShardID, key []byte) bool {
				read := fmt.Sprintf("%s %s shard %d table %x", s.name, call, shard, tableOf(key))
				mu.Lock()
				defer mu.Unlock()
				seen[read] = true
				return read == failing
			}))
		}
		w.cut.Store(false)
		time.Sleep(20 * time.Second)
		synctest.Wait()
		for _, s := range w.sites {
			s.rows.unreadable.Store(nil)
		}
		if east.status().CompleteUpTo.After(written) || west.status().CompleteUpTo.After(written) {
			hasAll()
		} else if failing == "" {
			t.Fatal("the time is too short to complete the standby")
		}
		w.sync()
		hasAll()
	})
	return slices.Sorted(maps.Keys(seen))
}
