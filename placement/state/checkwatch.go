package state

// A check can take a day, so its duration says nothing. It has stalled if it fails repeatedly, or if no host advances it.

import (
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// A check is failing after checkFailuresMin failures in a row, over checkFailingAfter or longer.
	checkFailuresMin  = 3
	checkFailingAfter = 10 * time.Minute
	// checkRepeatFactor bounds how many times its own duration a check needs to pause and to run again.
	checkRepeatFactor = 6
	// checkIdleAfter, plus the duration of the last check, covers the work that counts no steps,
	// such as a scan of rows without stripes.
	checkIdleAfter = time.Hour
	// stallConfirmAfter lets a host repeat its attempt after a pause of the machines or the outage of a shard.
	stallConfirmAfter = 2 * time.Minute
)

// checkWatch follows the progress of the data check.
type checkWatch struct {
	coordinator  string
	expected     bool      // a check is requested or running
	advanced     time.Time // when a host last made a step, or no step was to be expected
	failures     int       // in a row
	failingSince time.Time
	shardOffline time.Time // when a shard was last seen without a leader
}

// hearProgress notes the steps and failures in a heartbeat. Call it before its report becomes the last one.
func (s *Machine) hearProgress(mem *heard, hb Heartbeat) {
	w, report := &s.check.watch, hb.Check
	if report.Steps == 0 || report.Steps != mem.checkSteps { // a host that counts none may be working
		w.advanced = s.ticked
	}
	mem.checkSteps = report.Steps
	if !report.Leads {
		return
	}
	w.coordinator = hb.Name
	switch {
	case report.Error == "" || report.Error == health.CheckOverflow:
		w.failures = 0
	case w.failures == 0:
		w.failures, w.failingSince = 1, s.ticked
	case !report.Failed.Equal(s.check.last.Failed):
		w.failures++
	}
}

// watchCheck resets the timers while a shard is offline, so that the outage does not count as a stall.
func (s *Machine) watchCheck() {
	c, m := &s.check, s.Map()
	for i := range m.Shards {
		if m.Shards[i].Existed() && s.ticked.Sub(s.shards[ashlar.ShardID(i)].at) > leaderlessAfter {
			c.watch.failures, c.watch.advanced = 0, s.ticked
			c.watch.shardOffline = s.ticked
		}
	}
	needed := m.Formed() && !c.unable && (c.pending() || c.watch.expected)
	if !needed || c.watch.advanced.IsZero() {
		c.watch.advanced = s.ticked
	}
}

// watchedFor returns how long the machine has run without a pause since t. The hosts may have paused with it.
func (s *Machine) watchedFor(t time.Time) time.Duration {
	return min(s.ticked.Sub(t), s.ticked.Sub(s.listening))
}

// stallFacts adds whether the data check has stalled.
func (s *Machine) stallFacts(f *health.CheckFacts) {
	w := &s.check.watch
	f.Coordinator = w.coordinator
	var last health.Check
	if s.check.last != nil {
		last = *s.check.last
	}
	if idle := s.watchedFor(w.advanced); !w.advanced.IsZero() && idle >= checkIdleAfter+last.Took {
		f.Idle = idle
	}
	failingFor := s.watchedFor(w.failingSince)
	switch {
	case w.failures == 0:
	case last.Failed.IsZero(): // the failures cannot be counted
		f.Failing = failingFor >= checkFailingAfter+checkRepeatFactor*last.Took
	default:
		f.Failing = failingFor >= checkFailingAfter && w.failures >= checkFailuresMin
	}
}

// hostStall is a host's report that one of its own checks has stalled. The host decides that (daemon/internal/stall).
type hostStall struct {
	why   string
	since time.Time
}

func (w *hostStall) hear(now time.Time, why string) {
	if w.why == "" {
		w.since = now
	}
	w.why = why
}

func (mem *heard) hearStalls(now time.Time, hb Heartbeat) {
	var report health.Check
	if hb.Check != nil {
		report = *hb.Check
	}
	mem.consistency.hear(now, report.ConsistencyError)
	mem.comparison.hear(now, report.JournalError)
}

// stalledHosts returns the online hosts that keep reporting the stall of one check.
func (s *Machine) stalledHosts(check func(*heard) hostStall) (hosts []health.Stalled) {
	for _, h := range s.Map().Hosts {
		mem := s.heard[h.ID]
		if mem == nil || h.State != topology.HostUp {
			continue
		}
		stall := check(mem)
		if stall.why != "" && min(s.watchedFor(stall.since), s.watchedFor(s.check.watch.shardOffline)) >= stallConfirmAfter {
			hosts = append(hosts, health.Stalled{Host: h.Name, Why: stall.why})
		}
	}
	return hosts
}
