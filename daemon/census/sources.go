package census

// The shards are divided into tasks, and the coordinator keeps a sorted list of each task available. Every
// range needs all lists, and a sort can take longer than the time between two restarts of an upgrade. So
// once a list is lost, each gets a standby copy on another host.

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
)

const (
	// A sort is tried up to sortsMax times if its hosts fail, but only twice if the rows cannot be read.
	sortsMax = 6
	// resortFor is how long a lost list is replaced. Lists of different ages have all rows only
	// while a partition remembers the shards that it has left, which it does for a day.
	resortFor = 12 * time.Hour
)

// sortedList is the outcome of a sort. Its source is never used for another one, because
// the references to owners differ.
type sortedList struct {
	source
	sorted
}

// sources has the sorted lists of a check.
type sources struct {
	c       *Census
	id      ashlar.ID
	hosts   []ashlar.HostID
	began   time.Time
	standby chan struct{} // closed by lost
	lost    func()
	wg      sync.WaitGroup
	// partitions is nil if the hosts find those of their shards themselves.
	partitions *partitionLists

	mu      sync.Mutex
	lists   [][2]*sortedList   // by task: the list and its standby; nil while it is sorted
	at      [][2]ashlar.HostID // where they are, or were last
	load    map[ashlar.HostID]int
	sorts   int
	changed chan struct{} // closed and replaced when lists changes
	doubted chan struct{} // closed and replaced by doubt
}

// newSources has the shards sorted, and holds the lists until ctx ends. Wait for wg then.
func (c *Census) newSources(ctx context.Context, id ashlar.ID, hosts []ashlar.HostID, shards int) *sources {
	tasks := min(len(hosts), shards)
	s := &sources{
		c: c, id: id, hosts: hosts, began: time.Now(), lists: make([][2]*sortedList, tasks), at: make([][2]ashlar.HostID, tasks),
		load: map[ashlar.HostID]int{}, standby: make(chan struct{}), changed: make(chan struct{}), doubted: make(chan struct{}),
	}
	s.lost = sync.OnceFunc(func() { close(s.standby) })
	var release func()
	s.partitions, release = c.listPartitions(ctx, id, shards, tasks)
	s.wg.Go(func() {
		<-ctx.Done()
		release()
	})
	for task := range tasks {
		var own []ashlar.ShardID
		for shard := task; shard < shards; shard += tasks {
			own = append(own, ashlar.ShardID(shard))
		}
		s.wg.Go(func() { s.maintain(ctx, task, 0, own) })
		s.wg.Go(func() {
			select {
			case <-s.standby:
				s.maintain(ctx, task, 1, own)
			case <-ctx.Done():
			}
		})
	}
	return s
}

// maintain sorts one copy of a list, and again whenever it is lost. Nth is 0, or 1 for the standby copy.
func (s *sources) maintain(ctx context.Context, task, nth int, shards []ashlar.ShardID) {
	for ctx.Err() == nil {
		l := s.sort(ctx, task, nth, shards)
		s.publish(task, nth, &l)
		req := request{Table: tableID{s.id, l.Task}, Sort: shards}
		if l.Stripes == 0 { // nobody reads it
			s.c.release(ctx, l.Host, req.Table)
			return
		}
		s.hold(ctx, l.Host, req)
		s.publish(task, nth, nil)
		s.lost()
		s.c.release(ctx, l.Host, req.Table)
	}
}

// sort has a list sorted, and tries other hosts if that fails. The result has an Error if rows are missing.
func (s *sources) sort(ctx context.Context, task, nth int, shards []ashlar.ShardID) sortedList {
	for n, unreadable := 1, 0; ; n++ {
		l := sortedList{source: s.choose(task, nth, n == sortsMax || unreadable > 0)}
		req := request{Table: tableID{s.id, l.Task}, Sort: shards}
		if s.partitions.usable(s.c.cfg.Maps()) {
			req.Partitions = &source{s.c.cfg.Self(), task}
		}
		r, err := s.c.await(ctx, l.Host, req, func(r reply) bool { return r.Sorted.Done })
		l.sorted = r.Sorted
		switch {
		case err != nil:
			l.Error = err.Error()
		case l.Error != "":
			unreadable++
		case req.Partitions != nil && !s.partitions.usable(s.c.cfg.Maps()):
			l.Error = "a metadata shard was recovered while the rows were read"
		case time.Since(s.began) > resortFor:
			l.Error = "the metadata shards were read too far apart in time"
			return l
		}
		if l.Error == "" || n == sortsMax || unreadable == 2 || ctx.Err() != nil {
			return l
		}
		s.c.release(ctx, l.Host, req.Table)
	}
}

// choose returns a new source on the online host that has been given the fewest, and has no copy of this
// list. Here prefers this host, for a failure that may be that of the others alone.
func (s *sources) choose(task, nth int, here bool) source {
	s.mu.Lock()
	defer s.mu.Unlock()
	best := s.c.cfg.Self()
	// Ties go to the first host from here on, which spreads the tasks evenly and their standby copies.
	first := (2*task + nth*len(s.lists)) * len(s.hosts) / (2 * len(s.lists)) % len(s.hosts)
	others := slices.DeleteFunc(slices.Concat(s.hosts[first:], s.hosts[:first]), func(h ashlar.HostID) bool {
		return !s.c.online(h) || slices.Contains(s.at[task][:], h)
	})
	if len(others) > 0 && (!here || s.load[best] >= tablesMax/2) {
		best = slices.MinFunc(others, func(a, b ashlar.HostID) int { return cmp.Compare(s.load[a], s.load[b]) })
	}
	s.at[task][nth] = best
	s.load[best]++
	s.sorts++
	return source{best, s.sorts}
}

// hold keeps a list from expiring until it is lost or ctx ends.
func (s *sources) hold(ctx context.Context, host ashlar.HostID, sort request) {
	// A host that was restarted would sort again under the same name, so a page is read first.
	probe := request{Table: sort.Table, Page: &pageRequest{}}
	always := func(reply) bool { return true }
	for {
		s.mu.Lock()
		doubted := s.doubted
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-doubted:
		case <-time.After(tableIdle / 4):
		}
		if _, err := s.c.await(ctx, host, probe, always); err != nil {
			return
		}
		if r, err := s.c.call(ctx, host, sort); err == nil && !r.Sorted.Done || ashlar.Sleep(ctx, patienceMin/8) != nil {
			return
		}
	}
}

func (s *sources) publish(task, nth int, l *sortedList) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lists[task][nth] = l
	close(s.changed)
	s.changed = make(chan struct{})
}

// doubt makes hold check at once whether its list still exists.
func (s *sources) doubt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.doubted)
	s.doubted = make(chan struct{})
}

// await waits until each task has a list, and returns the lists and their sum, whose Error says why rows are missing.
func (s *sources) await(ctx context.Context) ([]source, sorted) {
	for {
		var all []source
		sum := sorted{Done: true}
		s.mu.Lock()
		for _, both := range s.lists {
			l := both[0]
			if standby := both[1]; standby != nil && standby.Error == "" && (l == nil || l.Error != "") {
				l = standby
			}
			sum.Done = l != nil
			if !sum.Done {
				break
			}
			sum.Worked = max(sum.Worked, l.Worked)
			sum.Stripes += l.Stripes
			sum.Error = cmp.Or(sum.Error, l.Error)
			if l.Stripes > 0 {
				all = append(all, l.source)
			}
		}
		changed := s.changed
		s.mu.Unlock()
		if sum.Done {
			return all, sum
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, sorted{Error: errNotRunning.Error()}
		}
	}
}
