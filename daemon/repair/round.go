package repair

// The order in which stripes are repaired, and how many at once.

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// perTarget bounds the stripes that are repaired at once for one disk, so that a slow
	// one does not occupy all workers.
	perTarget = 4
	// reorderAfter is how soon a round takes in new stripes and a new map.
	reorderAfter = time.Second
)

// task is a stripe that can be repaired under a map.
type task struct {
	job
	target ashlar.DiskID
	margin int // further pieces that the stripe can lose
}

// retry is 1 for a stripe that has failed before, otherwise 0.
func (t *task) retry() int { return min(t.failures, 1) }

// margin returns how many further pieces the stripe can lose.
func (j *job) margin(m *topology.Map) int {
	margin := int(j.missed.Code.M)
	for i := range j.missed.Code.Pieces() {
		if j.missing[i] || !m.Seat(j.missed.Stripe, i).Live {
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
		} else if !now.Before(j.next) {
			tasks = append(tasks, task{*j, target, j.margin(m)})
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
	targets map[ashlar.DiskID]int
	stripes map[ashlar.StripeID]bool
}

// load replaces the tasks that wait.
func (s *schedule) load(tasks []task) {
	s.lanes = [2]map[ashlar.DiskID][]task{{}, {}}
	for _, t := range tasks {
		if !s.stripes[t.missed.Stripe] {
			lanes := s.lanes[t.retry()]
			lanes[t.target] = append(lanes[t.target], t)
		}
	}
}

// take returns the next task, false if none may start now.
func (s *schedule) take() (task, bool) {
	order := [2]int{0, 1}
	if s.running[1] < s.running[0] {
		order = [2]int{1, 0}
	}
	for _, kind := range order {
		var best *task
		for target, lane := range s.lanes[kind] {
			if t := &lane[0]; s.targets[target] < perTarget &&
				(best == nil || cmp.Or(cmp.Compare(t.margin, best.margin), cmp.Compare(s.targets[target], s.targets[best.target])) < 0) {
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
		s.targets[best.target]++
		s.stripes[best.missed.Stripe] = true
		return *best, true
	}
	return task{}, false
}

func (s *schedule) finish(t task) {
	s.running[t.retry()]--
	s.targets[t.target]--
	delete(s.stripes, t.missed.Stripe)
}

// round repairs stripes until none is left that is due. It returns the number of pieces that left
// the queue, and the pause before the next round, which grows with the time needed to sort the queue.
func (q *Queue) round(ctx context.Context) (finished int, gap time.Duration) {
	before := q.finished()
	s := &schedule{targets: map[ashlar.DiskID]int{}, stripes: map[ashlar.StripeID]bool{}}
	var m *topology.Map
	var reorder <-chan time.Time
	load := func() {
		began := time.Now()
		m = q.cfg.Maps()
		if m.Formed() {
			q.forgetRetired()
			s.load(q.snapshot(m))
		} else {
			s.load(nil)
		}
		gap = max(gapMin, gapFactor*time.Since(began))
		reorder = time.After(ashlar.PollPause(ctx, max(reorderAfter, gap)))
	}
	done := make(chan task)
	load()
	for {
		for ctx.Err() == nil && len(s.stripes) < topology.RebuildWorkers(uint64(q.limit.Burst())) {
			t, ok := s.take()
			if !ok {
				break
			}
			go func(m *topology.Map) { // awaited below
				q.attempt(ctx, m, t.job)
				done <- t
			}(m)
		}
		if len(s.stripes) == 0 {
			return int(q.finished() - before), gap
		}
		select {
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
