package diskfaults

import (
	"slices"
	"sync"
	"time"

	"ashlar/diskmgr/health"
)

// Peer is the recent latency of one of a host's disks.
type Peer struct {
	Rotating bool
	Latency  health.Latency
}

// aloneLatency stands in for the peers of a disk that has none. No healthy drive of any kind is
// several times as slow.
const aloneLatency = 125 * time.Millisecond

// Usual returns the latency with which disk i is compared: the median of the other disks of its medium, or
// the machine's own delay if that is longer.
func Usual(all []Peer, i int, machineDelay time.Duration) (usual health.Latency) {
	for op := range usual {
		var others []time.Duration
		for j, peer := range all {
			if j != i && peer.Rotating == all[i].Rotating && peer.Latency[op] > 0 {
				others = append(others, peer.Latency[op])
			}
		}
		median := aloneLatency
		if len(others) > 0 {
			slices.Sort(others)
			median = others[(len(others)-1)/2]
		}
		usual[op] = max(median, machineDelay)
	}
	return usual
}

// MachineDelay is the longest time that goroutines have recently waited to run. On a busy machine that wait
// is part of every latency. It is safe for concurrent use.
type MachineDelay struct {
	mu      sync.Mutex
	longest time.Duration
	at      time.Time
}

// delayKept is longer than the windows in which latency is measured.
const delayKept = 30 * time.Second

// Note records that a goroutine ran late.
func (m *MachineDelay) Note(late time.Duration, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if late >= m.longest || now.Sub(m.at) > delayKept {
		m.longest, m.at = late, now
	}
}

// Longest returns the delay.
func (m *MachineDelay) Longest() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.longest
}
