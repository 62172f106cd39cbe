package mover

import (
	"sync"
	"time"

	"ashlar"
)

// A disk is silent once timeoutsMax writes in a row have failed, each after timeoutMin or more.
const timeoutMin, timeoutsMax = 2 * time.Second, 8

// silentDisks finds the destinations that the map calls up, but that are unreachable or overloaded. A sweep leaves
// them to the next one, because a timeout for each of their pieces would hold up all of its groups.
type silentDisks struct {
	mu       sync.Mutex
	timeouts map[ashlar.DiskID]int
}

// note is told the result of each write.
func (s *silentDisks) note(disk ashlar.DiskID, took time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timeouts == nil {
		s.timeouts = map[ashlar.DiskID]int{}
	}
	if err == nil {
		delete(s.timeouts, disk)
	} else if took >= timeoutMin {
		s.timeouts[disk]++
	}
}

func (s *silentDisks) has(disk ashlar.DiskID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.timeouts[disk] >= timeoutsMax
}
