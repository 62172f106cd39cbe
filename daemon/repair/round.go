package repair

// The order in which stripes are repaired, and how many at once.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/inflight"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// perTarget stripes are repaired at once for one disk. Only a quick one gets more, so that a slow one
	// does not occupy all workers.
	perTarget = 4
	// stripesMax bounds the stripes that are repaired at once.
	stripesMax = 2 * inflight.PerDisk
	// sampleEvery is how often a rebuild reads a piece back from each disk.
	sampleEvery = 2 * time.Second
	// reorderAfter is how soon a round takes in a new map, and new stripes while it has enough others.
	reorderAfter = time.Second
)

// task is a stripe that can be repaired under a map.
type task struct {
	job
	target  ashlar.DiskID
	margin  int  // further pieces that the stripe can lose
	sample  bool // its pieces are read back in any case
	outcome inflight.Outcome
}

// retry is 1 for a stripe that has failed before, otherwise 0.
func (t *task) retry() int { return min(t.failures, 1) }

// margin returns how many further pieces the stripe can lose.
func (j *job) margin(m *topology.Map) int {
	margin := int(j.missed.Code.M)
	for i := range j.missed.Code.Pieces() {
		if _, handedOff := j.set.handedOff.Disk(i); j.missing[i] && !handedOff || !m.Seat(j.missed.Stripe, i).Live {
			margin--
		}
	}
	return margin
}

// target returns the disk of the first missing piece that has one to go to.
func (j *job) target(m *topology.Map) (ashlar.DiskID, bool) {
	for i := range j.missed.Code.Pieces() {
		if !j.missing[i] {
			continue
		}
		if at := m.Seat(j.missed.Stripe, i); at.Live {
			return at.Disk, true
		}
	}
	return ashlar.DiskID{}, false
}

// attemptable returns the disk for which the stripe gets an attempt, if it gets one.
func (j *job) attemptable(m *topology.Map) (ashlar.DiskID, bool) {
	if disk, ok := j.target(m); ok {
		return disk, true
	}
	return j.examinable(m)
}

// forgetRetired drops the pieces at positions that their group no longer has. A group narrows only
// when no row names a stripe of the wider code.
func (q *Queue) forgetRetired() {
	var retired []wire.PieceID
	q.mu.Lock()
	m := q.cfg.Maps() // at least as new as that of whoever queued them
	for id, j := range q.mu.stripes {
		_, group := m.Group(id)
		for i := len(group.Disks); i < j.missed.Code.Pieces(); i++ {
			if j.missing[i] {
				retired = append(retired, wire.PieceID{Stripe: id, Index: uint8(i)})
			}
		}
	}
	q.mu.Unlock()
	for _, id := range retired {
		q.stats.gone.Add(1)
		q.forget(id)
	}
}

// snapshot returns the stripes that can be worked on. Those most at risk come first, then the
// oldest, which is the order in which the disks hold them. Retries go by how long they have waited.
func (q *Queue) snapshot(m *topology.Map) []task {
	var tasks []task
	now := time.Now()
	q.mu.Lock()
	for _, j := range q.mu.stripes {
		if target, ok := j.attemptable(m); !ok {
			delete(q.mu.unreadable, j.missed.Stripe) // no attempt would ever correct it
		} else if !now.Before(j.next) && !j.parking.holds(m, now) {
			tasks = append(tasks, task{job: *j, target: target, margin: j.margin(m)})
		}
	}
	q.mu.Unlock()
	slices.SortFunc(tasks, func(a, b task) int {
		return cmp.Or(a.next.Compare(b.next), cmp.Compare(a.margin, b.margin), a.missed.Written.Compare(b.missed.Written))
	})
	return tasks
}

// schedule hands out the tasks of a round. It belongs to one goroutine.
type schedule struct {
	// lanes has the first attempts and the retries, by target. Both get workers in turn, so that
	// stripes that keep failing neither starve nor hold up the others.
	lanes   [2]map[ashlar.DiskID][]task
	running [2]int
	host    inflight.Window
	targets map[ashlar.DiskID]*target
	stripes map[ashlar.StripeID]bool
}

// target is the state of a disk that a round writes to.
type target struct {
	inflight.Window
	sampled time.Time
}

// load replaces the tasks that wait.
func (s *schedule) load(tasks []task) {
	s.lanes = [2]map[ashlar.DiskID][]task{{}, {}}
	for _, t := range tasks {
		if s.targets[t.target] == nil {
			s.targets[t.target] = &target{Window: inflight.Window{Min: perTarget, Max: inflight.PerDisk}}
		}
		if !s.stripes[t.missed.Stripe] {
			lanes := s.lanes[t.retry()]
			lanes[t.target] = append(lanes[t.target], t)
		}
	}
}

// runsLow reports whether the tasks that wait could all start at once.
func (s *schedule) runsLow() bool {
	waiting := 0
	for _, lanes := range s.lanes {
		for _, lane := range lanes {
			waiting += len(lane)
		}
	}
	return waiting <= stripesMax
}

// before reports whether one task starts before another. Every disk gets a few, and beyond that the oldest
// stripes go first, so that the sources read for all disks in one sweep.
func (s *schedule) before(a, b *task) bool {
	served := func(t *task) int { return min(s.targets[t.target].Running(), perTarget) }
	return cmp.Or(cmp.Compare(a.margin, b.margin), cmp.Compare(served(a), served(b)), a.missed.Written.Compare(b.missed.Written)) < 0
}

// take returns the next task, false if none may start now.
func (s *schedule) take() (task, bool) {
	order := [2]int{0, 1}
	if s.running[1] < s.running[0] {
		order = [2]int{1, 0}
	}
	for _, kind := range order {
		var best *task
		for disk, lane := range s.lanes[kind] {
			if t := &lane[0]; s.targets[disk].Open() && (best == nil || s.before(t, best)) {
				best = t
			}
		}
		if best == nil {
			continue
		}
		lanes := s.lanes[kind]
		lanes[best.target] = lanes[best.target][1:]
		if len(lanes[best.target]) == 0 {
			delete(lanes, best.target)
		}
		s.running[kind]++
		s.host.Start()
		to := s.targets[best.target]
		to.Start()
		if time.Since(to.sampled) >= sampleEvery {
			best.sample, to.sampled = true, time.Now()
		}
		s.stripes[best.missed.Stripe] = true
		return *best, true
	}
	return task{}, false
}

func (s *schedule) finish(t task) {
	s.running[t.retry()]--
	s.host.Finish(t.outcome)
	s.targets[t.target].Finish(t.outcome)
	delete(s.stripes, t.missed.Stripe)
}

// round repairs stripes until none is left that is due. It returns the number of pieces that left
// the queue, and the pause before the next round, which grows with the time needed to sort the queue.
func (q *Queue) round(ctx context.Context) (finished int, gap time.Duration) {
	before := q.finished()
	s := &schedule{targets: map[ashlar.DiskID]*target{}, stripes: map[ashlar.StripeID]bool{}}
	var m *topology.Map
	var reorder <-chan time.Time
	var loaded time.Time
	load := func() {
		began := time.Now()
		s.host.Min, s.host.Max = topology.RebuildWorkers(uint64(q.limit.Burst())), stripesMax
		m = q.cfg.Maps()
		if m.Formed() {
			q.forgetRetired()
			s.load(q.snapshot(m))
		} else {
			s.load(nil)
		}
		loaded = time.Now()
		gap = max(gapMin, gapFactor*loaded.Sub(began))
		reorder = time.After(ashlar.PollPause(ctx, max(reorderAfter, gap)))
	}
	done := make(chan task)
	woken := false
	load()
	for {
		for ctx.Err() == nil && s.host.Open() {
			t, ok := s.take()
			if !ok {
				break
			}
			go func(m *topology.Map) { // awaited below
				yields := func() bool { return t.margin > 0 && q.Yields() }
				t.outcome = inflight.Do(ctx, yields, func() error { return q.attempt(ctx, m, t) })
				done <- t
			}(m)
		}
		if len(s.stripes) == 0 {
			if woken {
				loop.Wake(q.wake) // the round may not have taken in all that was queued
			}
			return int(q.finished() - before), gap
		}
		// A round that ran out of tasks would leave the disks idle, and the next would begin with small windows.
		var queued <-chan struct{}
		if s.runsLow() {
			queued = q.wake
		}
		select {
		case <-queued:
			woken = true
			reorder = time.After(gap - time.Since(loaded))
		case t := <-done:
			s.finish(t)
		case <-reorder:
			load()
		}
	}
}

// Untried counts, by placement group, the stripes that wait for their first attempt. Once the queue
// is half full those that have failed count too, so that a disk that rejects its pieces cannot fill it.
func (q *Queue) Untried() map[ashlar.GroupID]int {
	m, count := q.cfg.Maps(), map[ashlar.GroupID]int{}
	if !m.Formed() {
		return count
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, j := range q.mu.stripes {
		if _, ok := j.target(m); ok && (j.failures == 0 || q.mu.pieces >= QueueMax/2) {
			group, _ := m.Group(id)
			count[group]++
		}
	}
	return count
}
