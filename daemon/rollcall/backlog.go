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
//
// Each surviving disk's host takes a share of the stripes (locate.Rebuilder). It never leaves those
// to another host, and the others leave them to it only if it has its piece and its release knows
// this rule. Otherwise the first position with a piece takes the stripe, as in every other pass.

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	// pageLen stripes of a placement group are put in disk order together.
	pageLen = 2 * batchLen
	// backlogsMax placement groups are rebuilt at once. Of each, window stripes wait for repair at most.
	backlogsMax = 64
	window      = 128
	feedPause   = 50 * time.Millisecond
)

// backlog is what a host has yet to queue for the positions of one placement group.
type backlog struct {
	group ashlar.GroupID
	lost  int      // positions without a previous disk
	asked question // the comparison that counted it
	left  int      // pieces; 0 once all are queued. Guarded by Roll.mu.

	// The rest belongs to the feeder.
	next   time.Time // nothing is done before
	cursor cursor
	page   []*entry
}

// positioner is a Log that knows where its pieces are on the device.
type positioner interface {
	Position(key segment.Key) int64
}

// openLocked reports whether pieces are left to queue.
func (b *backlog) openLocked() bool { return b != nil && b.left > 0 }

// backlogsLocked returns the open backlogs, the most urgent first.
func (r *Roll) backlogsLocked() (all []*backlog) {
	for _, f := range r.mu.fills {
		if f.backlog.openLocked() {
			all = append(all, f.backlog)
		}
	}
	slices.SortFunc(all, func(a, b *backlog) int { return cmp.Or(cmp.Compare(b.lost, a.lost), cmp.Compare(a.group, b.group)) })
	return slices.Compact(all)
}

// Backlog returns the pieces that this host has to rebuild and has not queued yet.
func (r *Roll) Backlog() (pieces uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.backlogsLocked() {
		pieces += uint64(b.left)
	}
	return pieces
}

// feedRepair keeps the repair queue supplied until ctx ends.
func (r *Roll) feedRepair(ctx context.Context) {
	for rest := feedPause; ctx.Err() == nil; {
		var later <-chan time.Time
		switch fed, open := r.feed(ctx, time.Now()); {
		case fed:
			rest = feedPause
			continue
		case !open:
			rest = feedPause
		case rest < passGap:
			later, rest = time.After(rest), 2*rest
		default:
			later = time.After(ashlar.PollPause(ctx, passGap))
		}
		select {
		case <-later:
		case <-r.counted:
		case <-ctx.Done():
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
	all = slices.DeleteFunc(all, func(b *backlog) bool { return now.Before(b.next) })
	var untried map[ashlar.GroupID]int
	if r.cfg.Untried != nil {
		untried = r.cfg.Untried()
	}
	var mu sync.Mutex // guards fed
	var feeders errgroup.Group
	feeders.SetLimit(callsMax)
	for _, b := range all[:min(len(all), backlogsMax)] {
		if untried[b.group] > window/2 {
			continue
		}
		feeders.Go(func() error {
			ok := r.advance(ctx, b)
			if !ok {
				b.next = now.Add(passGap)
			}
			mu.Lock()
			defer mu.Unlock()
			fed = fed || ok
			return nil
		})
	}
	_ = feeders.Wait() // they return no errors
	return fed, true
}

// advance queues the next few stripes of a backlog. It is false if that has to be tried again.
func (r *Roll) advance(ctx context.Context, b *backlog) bool {
	q := b.asked
	q.failed, q.broken = map[ashlar.DiskID]bool{}, false
	if len(b.page) == 0 && !r.turnPage(ctx, &q, b) {
		return false
	}
	queued := 0
	for n := 0; n < window/2 && len(b.page) > 0 && ctx.Err() == nil; n++ {
		e := b.page[0]
		// The owner would cost a seek here. Repair reads it with the data, or before the piece is deleted.
		if q.report(ctx, e, e.missing, false); q.broken {
			break
		}
		b.page, queued = b.page[1:], queued+len(e.missing)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if b.left = max(b.left-queued, 1); len(b.page) == 0 && b.cursor.ended {
		b.left, b.page = 0, nil
	}
	return !q.broken
}

// turnPage reads the next page of a backlog. It is false if a disk did not respond.
func (r *Roll) turnPage(ctx context.Context, q *question, b *backlog) bool {
	var page []*entry
	q.postpone = func(e *entry) bool {
		page = append(page, &entry{held: e.held, missing: e.missing})
		return true
	}
	c := b.cursor
	for !c.ended && len(page) < pageLen && !q.broken && ctx.Err() == nil {
		q.ask(ctx, r.step(ctx, q, b.group, &c))
	}
	for position := range q.only {
		q.broken = q.broken || q.failed[q.m.Disks[q.m.Groups[b.group].Disks[position]].ID]
	}
	if q.broken || ctx.Err() != nil {
		return false
	}
	offsets := make(map[*entry]int64, len(page))
	for _, e := range page {
		if log, ok := r.log(e.disk).(positioner); ok {
			offsets[e] = log.Position(e.key)
		}
	}
	slices.SortFunc(page, func(a, b *entry) int {
		return cmp.Or(slices.Compare(a.disk[:], b.disk[:]), cmp.Compare(offsets[a], offsets[b]))
	})
	b.cursor, b.page = c, page
	return true
}

// rebuilt reports whether position i of a stripe is filled while its previous disk is offline.
// Health counts all its pieces as missing, so they need not be on a queue to be seen.
func (e *entry) rebuilt(i int) bool { return e.before[i] != topology.Seat{} && !e.before[i].Live }

// leaveToRebuild takes out of what is missing the pieces that a rebuild is certain to find: their
// stripes were written before the previous disk went offline.
func (q *question) leaveToRebuild(entries []*entry) {
	for _, e := range entries {
		_, g := q.m.Group(e.key.Stripe)
		e.missing = slices.DeleteFunc(e.missing, func(i int) bool {
			return !e.mine && e.rebuilt(i) && e.written.Before(offlineSince(q.m, g.Fill(i).From))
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

// share leaves stripes to the hosts whose share they are.
func (q *question) share(ctx context.Context, entries []*entry) {
	var all []*asking
	for _, e := range entries {
		if i, ok := q.rebuilder(e); ok && !e.mine && q.r.shares(ctx, q, e.seats[i].Host) {
			all = append(all, &asking{e: e, seat: i})
		}
	}
	q.call(ctx, all)
	for _, a := range all {
		a.e.left = a.told && a.has
	}
}

// rebuilder returns the position whose share a stripe is, false unless its group is being rebuilt.
func (q *question) rebuilder(e *entry) (int, bool) {
	_, g := q.m.Group(e.key.Stripe)
	if !q.shared || q.r.cfg.Shares == nil || !rebuilding(q.m, g) {
		return 0, false
	}
	return locate.Rebuilder(q.m, e.key.Stripe, e.code)
}

// shares reports whether a host takes its share of a rebuild. That is asked once for each of its
// starts, but a failure counts for this pass only.
func (r *Roll) shares(ctx context.Context, q *question, id ashlar.HostID) bool {
	boot := q.m.Host(id).Boot
	if known, ok := r.sharing.Load(id); ok && known == boot {
		return true
	}
	if slices.Contains(q.alone, id) {
		return false
	}
	if !r.cfg.Shares(ctx, id) {
		q.alone = append(slices.Clip(q.alone), id)
		return false
	}
	r.sharing.Store(id, boot)
	return true
}
