package health

import (
	"fmt"
	"time"

	"ashlar/internal/histogram"
)

const (
	// byteTime is 50 MB/s, which every healthy drive exceeds.
	byteTime = 20 * time.Nanosecond
	// sparseOpsMin is the fewest I/Os in a window. A very slow disk never ends WindowOpsMin in one.
	sparseOpsMin = 4
	// slowKept is how long a disk that reads quickly stays slow without another slow window.
	slowKept = 30 * time.Minute
	// restMin is the shortest idle time after which a drive can spin down.
	restMin = 5 * time.Second
)

// slowness is what a Machine knows of its disk's speed.
type slowness struct {
	// work is the time that a healthy drive may need for all I/O that has ended, and unflushed is the
	// share of the writes since the last flush.
	work, unflushed time.Duration
	// While waking, the first I/O after a rest has not ended. It did so at awake.
	waking         bool
	lastEnd, awake time.Time

	streaks         [ops]streak
	why             string    // empty unless the disk is slow
	measured, until time.Time // the last slow window, and when why expires
}

// streak counts windows in a row.
type streak struct {
	slow, fast int
	suspect    bool
}

// noteBegin notices that a drive may have to spin up.
func (m *Machine) noteBegin(now time.Time) {
	if m.limits.SpinUp > 0 && m.flight.len() == 0 && now.Sub(m.slow.lastEnd) >= restMin {
		m.slow.waking = true
	}
}

func (s *slowness) noteEnd(now time.Time) {
	if s.waking {
		s.waking, s.awake = false, now
	}
	s.lastEnd = now
}

// measure adds a successful I/O to its window, without the time that the disk's load explains.
func (m *Machine) measure(io slot, bytes int, now time.Time) {
	s, transfer := &m.slow, time.Duration(bytes)*byteTime
	explained := s.work - io.work + transfer
	s.work += m.limits.Seek + transfer
	switch io.op {
	case Write:
		s.unflushed += transfer
	case Flush:
		explained += s.unflushed
		s.unflushed = 0
	}
	if !io.began.Before(s.awake) {
		m.window[io.op].Add(max(0, now.Sub(io.began)-explained))
	}
}

// endWindow evaluates the window of one kind of I/O, unless it has too few.
func (m *Machine) endWindow(op Op, peer time.Duration, now time.Time) {
	w := &m.window[op]
	percent := uint64(95)
	if w.Count() < uint64(m.limits.WindowOpsMin) {
		if w.Count() < sparseOpsMin {
			return
		}
		percent = 50
	}
	took := w.Percentile(percent)
	m.counters.P95[op] = w.Percentile(95)
	*w = histogram.Histogram[histogram.Coarse]{}
	limit := max(m.limits.SlowFloor, m.baseline[op]*time.Duration(m.limits.SlowBaseline), peer*time.Duration(m.limits.SlowPeers))
	s := &m.slow.streaks[op]
	if took <= limit {
		s.slow = 0
		s.fast++
		if s.suspect && s.fast >= m.limits.FastWindowsMin {
			m.SetSlow("", now)
		}
		return
	}
	for i := range m.slow.streaks {
		m.slow.streaks[i].fast = 0
	}
	s.slow++
	if s.slow < m.limits.SlowWindowsMax {
		return
	}
	s.suspect = true
	m.slow.measured, m.slow.until = now, now.Add(slowKept)
	if m.slow.why == "" {
		m.slow.why = fmt.Sprintf("%d %% of %s took up to %v, the limit is %v", percent, plurals[op], took.Round(time.Millisecond), limit.Round(time.Millisecond))
		m.worsen(Suspect, "slow: "+m.slow.why, now)
	}
}

var plurals = [ops]string{"reads", "writes", "flushes"}

// Slow says how the disk is slow, and when that was last measured. Why is empty if it is not slow.
func (m *Machine) Slow() (why string, measured time.Time) { return m.slow.why, m.slow.measured }

// SetSlow replaces what was measured, such as by the finding of an earlier opening. Why is empty for a
// disk that is not slow.
func (m *Machine) SetSlow(why string, now time.Time) {
	m.slow.why, m.slow.until = why, now.Add(slowKept)
	for i := range m.slow.streaks {
		m.slow.streaks[i] = streak{suspect: why != ""}
	}
	if why != "" {
		m.worsen(Suspect, "slow: "+why, now)
	}
}
