package rollcall

// The backlog of a rebuild.
//
// A position whose previous disk is gone lacks every piece, more than a repair queue holds. So
// the comparison only counts them, and a cursor follows it through the placement group:
//
//	read a page of missing pieces ──► sort it by disk offset ──► queue a few whenever repair runs low
//
// Until the cursor has reached the end the position is not reported as compared. Nothing is
// stored: after a restart or a change of the group, the next comparison finds what is left.

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	// pageLen stripes of a placement group are put in disk order together.
	pageLen = 2 * batchLen
	// backlogsMax placement groups are rebuilt at once. Of each, window stripes wait for repair at most.
	backlogsMax = 64
	window      = 128
)

// feedBackoff is the pause while repair has enough to do.
var feedBackoff = ashlar.Backoff{Min: 50 * time.Millisecond, Max: retryPause}

// backlog is what a host has yet to queue for the positions of one placement group.
type backlog struct {
	group    ashlar.GroupID
	rebuilds int   // positions that have lost their source
	scope    scope // of the comparison that counted it
	// unqueued estimates the pieces that are left. It is 0 only once all are queued. Guarded by Roll.mu.
	unqueued int

	// The rest belongs to the feeder.
	retryAt time.Time
	cursor  cursor
	page    []damaged // read, and not yet queued
}

// damaged is a local piece, and the positions that lack theirs of its stripe.
type damaged struct {
	Held
	missing []int
	offset  int64 // on the device
}

// positioner is a Log that knows where its pieces are on the device. Log itself is released,
// and cannot gain the method.
type positioner interface {
	Position(key segment.Key) int64
}

// openLocked reports whether pieces are left to queue.
func (b *backlog) openLocked() bool { return b != nil && b.unqueued > 0 }

// backlogsLocked returns the open backlogs, the most urgent first.
func (r *Roll) backlogsLocked() (all []*backlog) {
	for _, f := range r.mu.fills {
		if f.backlog.openLocked() {
			all = append(all, f.backlog)
		}
	}
	slices.SortFunc(all, func(a, b *backlog) int {
		return cmp.Or(cmp.Compare(b.rebuilds, a.rebuilds), cmp.Compare(a.group, b.group))
	})
	return slices.Compact(all)
}

// Backlog returns the pieces that this host has to rebuild and has not queued yet.
func (r *Roll) Backlog() (pieces uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.backlogsLocked() {
		pieces += uint64(b.unqueued)
	}
	return pieces
}

// feedRepair keeps the repair queue supplied until ctx ends.
func (r *Roll) feedRepair(ctx context.Context) {
	for idle := 0; ctx.Err() == nil; {
		switch fed, open := r.feed(ctx, time.Now()); {
		case fed:
			idle = 0
		case open:
			pause := feedBackoff.Pause(idle)
			idle++
			if pause == feedBackoff.Max {
				pause = ashlar.PollPause(ctx, pause)
			}
			_ = ashlar.SleepUnless(ctx, pause, r.newBacklog)
		default:
			idle = 0
			select {
			case <-r.newBacklog:
			case <-ctx.Done():
			}
		}
	}
}

// feed advances the backlogs for which repair runs low. It reports whether any made progress, and
// whether there were any.
func (r *Roll) feed(ctx context.Context, now time.Time) (fed, open bool) {
	r.mu.Lock()
	all := r.backlogsLocked()
	r.mu.Unlock()
	if len(all) == 0 {
		return false, false
	}
	all = slices.DeleteFunc(all, func(b *backlog) bool { return now.Before(b.retryAt) })
	var untried map[ashlar.GroupID]int
	if r.cfg.Untried != nil {
		untried = r.cfg.Untried()
	}
	var progress atomic.Bool
	parallel.Each(callsMax, slices.All(all[:min(len(all), backlogsMax)]), func(_ int, b *backlog) {
		switch {
		case untried[b.group] > window/2:
		case r.advance(ctx, b):
			progress.Store(true)
		default:
			b.retryAt = now.Add(retryPause)
		}
	})
	return progress.Load(), true
}

// advance queues the next few stripes of a backlog. It is false if that has to be tried again.
func (r *Roll) advance(ctx context.Context, b *backlog) bool {
	c := r.newComparison(b.scope)
	if len(b.page) == 0 && !b.readPage(ctx, c) {
		return false
	}
	queued := 0
	for n := 0; n < window/2 && len(b.page) > 0 && ctx.Err() == nil; n++ {
		d := b.page[0]
		// The owner would cost a seek here. Repair reads it with the data, or before the piece is deleted.
		c.report(ctx, d.Held, d.missing, false)
		if c.failed {
			break
		}
		b.page, queued = b.page[1:], queued+len(d.missing)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	b.unqueued = max(b.unqueued-queued, 1)
	if len(b.page) == 0 && b.cursor.ended {
		b.unqueued, b.page = 0, nil
	}
	return !c.failed
}

// readPage reads the next page of a backlog. It is false, and changes nothing, if a disk did not respond.
func (b *backlog) readPage(ctx context.Context, c *comparison) bool {
	var page []damaged
	c.postpone = func(s *candidate) bool {
		page = append(page, damaged{Held: s.Held, missing: s.missing})
		return true
	}
	at := b.cursor
	for !at.ended && len(page) < pageLen && !c.failed && ctx.Err() == nil {
		c.compareNext(ctx, b.group, &at)
	}
	for position := range c.filling {
		c.failed = c.failed || c.silentAt(b.group, position)
	}
	if c.failed || ctx.Err() != nil {
		return false
	}
	for i, d := range page {
		if log, ok := c.r.log(d.Disk).(positioner); ok {
			page[i].offset = log.Position(d.key())
		}
	}
	slices.SortFunc(page, func(a, b damaged) int {
		return cmp.Or(slices.Compare(a.Disk[:], b.Disk[:]), cmp.Compare(a.offset, b.offset))
	})
	b.cursor, b.page = at, page
	return true
}

// previousOffline reports whether a position is being filled while its previous disk is offline.
// Health counts all its pieces as missing, so they need not be on a queue to be seen.
func (s *candidate) previousOffline(i int) bool { return s.filling(i) && !s.previous[i].Live }

// leaveToRebuild drops the missing pieces that a rebuild is certain to find: their stripes were
// written before the previous disk went offline.
func (c *comparison) leaveToRebuild(stripes []*candidate) {
	for _, s := range stripes {
		_, g := c.m.Group(s.Stripe)
		s.missing = slices.DeleteFunc(s.missing, func(i int) bool {
			return !s.rebuiltHere() && s.previousOffline(i) && s.Written.Before(offlineSince(c.m, g.Fill(i).From))
		})
	}
}

func offlineSince(m *topology.Map, n topology.DiskNum) time.Time {
	d := &m.Disks[n]
	if h := m.Host(d.Host); h != nil && d.State == topology.DiskUp {
		return h.Since
	}
	return d.Since
}
