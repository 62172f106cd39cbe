package split

import (
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

const (
	// A partition is busy when it has gained busyRate versions a second in every sample for busyFor.
	busyRate, busyFor = 2000, 3 * time.Minute
	sampleMin         = 20 * time.Second
	// SharesMax bounds automatic splits by hash: a page of a listing scans each share.
	SharesMax = 16
)

// Place is where the rows of a partition are.
type Place struct {
	row.Slot
	Shard ashlar.ShardID
}

// Load finds busy partitions by their counters, which include the writes of all gateways.
// The zero value is ready.
type Load struct {
	mu       sync.Mutex
	sampled  time.Time
	versions map[Place]int64
	above    map[Place]time.Duration // for how long they have exceeded busyRate
	rates    map[ashlar.ShardID]float64
}

// Observe takes the number of versions in each partition, and keeps the map.
func (l *Load) Observe(versions map[Place]int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	elapsed := time.Since(l.sampled)
	if elapsed < sampleMin {
		return
	}
	above, rates := map[Place]time.Duration{}, map[ashlar.ShardID]float64{}
	for at, n := range versions {
		was, known := l.versions[at]
		if !known || n <= was {
			continue
		}
		rate := float64(n-was) / elapsed.Seconds()
		rates[at.Shard] += rate
		if rate < busyRate {
			continue
		}
		above[at] = l.above[at] + min(elapsed, busyFor/2) // one long sample may hide a burst
	}
	l.sampled, l.versions, l.above, l.rates = time.Now(), versions, above, rates
}

// Relief returns the shards that could take half of a partition, or none unless it is busy. Their
// hosts have little load, and no replica of its shard or of one that is being filled.
func (l *Load) Relief(at Place, shards []topology.Shard, filling []ashlar.ShardID) (idle []ashlar.ShardID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.above[at] < busyFor {
		return nil
	}
	hosts := map[ashlar.HostID]float64{}
	for id := range ashlar.ShardID(len(shards)) {
		for _, r := range shards[id].Replicas {
			hosts[r.Host] += l.rates[id]
			if slices.Contains(filling, id) {
				hosts[r.Host] += busyRate
			}
		}
	}
	for id := range ashlar.ShardID(len(shards)) {
		if !slices.ContainsFunc(shards[id].Replicas, func(r topology.Replica) bool { return hosts[r.Host] > busyRate/4 }) {
			idle = append(idle, id)
		}
	}
	return idle
}
