package store

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
)

const (
	// A relocation has stalled when stalledFailures attempts have failed over stalledAfter. Failures
	// that are more than stalledGap apart are counted separately.
	stalledFailures = 3
	stalledAfter    = time.Minute
	stalledGap      = 3 * time.Minute
)

// stalls are the failures of the relocations that this Store carries out.
type stalls struct {
	sync.Mutex
	of map[ashlar.BucketID]stall
}

type stall struct {
	first, last time.Time
	failures    int
	text        string
}

func (s stall) lasts() bool {
	return s.failures >= stalledFailures && s.last.Sub(s.first) >= stalledAfter
}

func (f *stalls) note(id ashlar.BucketID, bucket string, failure error) {
	f.Lock()
	defer f.Unlock()
	one, now := f.of[id], time.Now()
	if now.Sub(one.last) > stalledGap {
		one = stall{first: now}
	}
	// The text stays the same while it is reported: each change reaches the quorum.
	if !one.lasts() {
		one.text = fmt.Sprintf("bucket %s: %v", bucket, failure)
	}
	one.last, one.failures = now, one.failures+1
	if f.of == nil {
		f.of = map[ashlar.BucketID]stall{}
	}
	f.of[id] = one
}

func (f *stalls) keepOnly(current map[ashlar.BucketID]*relocation) {
	f.Lock()
	defer f.Unlock()
	maps.DeleteFunc(f.of, func(id ashlar.BucketID, _ stall) bool { return current[id] == nil })
}

// StalledRelocation names a split or move that RunPartitions keeps failing to complete, and the
// cause. It is empty if there is none, and does not block.
func (s *Store) StalledRelocation() string {
	s.stalls.Lock()
	defer s.stalls.Unlock()
	var all []string
	for _, one := range s.stalls.of {
		if one.lasts() && time.Since(one.last) <= stalledGap {
			all = append(all, one.text)
		}
	}
	if len(all) == 0 {
		return ""
	}
	return slices.Min(all)
}
