package rollcall

// The feeder passes the stripes of a rebuild from the lists of backlog.go to repair.

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"ashlar"
)

// At most window stripes wait for repair. Each new disk has its share of that, but windowMin at least, so that a
// slow one does not hold up the others.
const window, windowMin = 4096, 64

// trashWaitMax bounds the wait of trash for live stripes, some of which may fail for ever.
const trashWaitMax = time.Hour

// feedBackoff is the pause between two looks at the repair queue. It grows while that does not change.
var feedBackoff = ashlar.Backoff{Min: 100 * time.Millisecond, Max: retryPause}

// feedRepair keeps the repair queue supplied until ctx ends.
func (r *Roll) feedRepair(ctx context.Context) {
	wasOpen := false
	for idle := 0; ctx.Err() == nil; idle++ {
		advanced, open := r.feed(ctx)
		if open && !wasOpen && r.cfg.RebuildBegun != nil {
			r.cfg.RebuildBegun()
		}
		wasOpen = open
		if advanced {
			idle = 0
		}
		if !open {
			select {
			case <-r.newBacklog:
			case <-ctx.Done():
			}
			continue
		}
		pause := feedBackoff.Pause(idle)
		if pause == feedBackoff.Max {
			pause = ashlar.PollPause(ctx, pause)
		}
		_ = ashlar.SleepUnless(ctx, pause, r.newBacklog)
	}
}

// feed queues stripes for the disks for which repair runs low. It reports whether the rebuild has advanced
// since the last call, and whether there is one.
func (r *Roll) feed(ctx context.Context) (advanced, open bool) {
	byTarget := r.openWorklists()
	if len(byTarget) == 0 {
		return false, false
	}
	untried, total := map[ashlar.DiskID]int{}, 0
	if r.cfg.Untried != nil {
		m := r.cfg.Maps()
		for id, stripes := range r.cfg.Untried() {
			if int(id) >= len(m.Groups) {
				continue
			}
			g := &m.Groups[id]
			for _, f := range g.Fills {
				untried[m.Disks[g.Disks[f.Position]].ID] += stripes
				total += stripes
			}
		}
	}
	advanced, r.untried = total < r.untried, total
	share := max(window/len(byTarget), windowMin)
	for target, lists := range byTarget {
		if r.feedTarget(ctx, lists, untried[target], share) > 0 {
			advanced = true
		}
	}
	return advanced, true
}

// openWorklists drops the backlogs that have ended or are outdated, and returns the lists that still have some.
func (r *Roll) openWorklists() map[ashlar.DiskID][]*worklist {
	r.mu.Lock()
	defer r.mu.Unlock()
	open, byTarget := r.backlogsLocked(), map[ashlar.DiskID][]*worklist{}
	var kept []*worklist
	for _, l := range r.mu.worklists {
		for group, b := range l.backlogs {
			if !open[b] {
				delete(l.backlogs, group)
			}
		}
		if len(l.backlogs) == 0 {
			l.stripes.Close()
			continue
		}
		kept, byTarget[l.target] = append(kept, l), append(byTarget[l.target], l)
	}
	r.mu.worklists = kept
	return byTarget
}

// feedTarget merges the lists of one disk until its share of stripes waits, and returns how many it has taken.
func (r *Roll) feedTarget(ctx context.Context, lists []*worklist, untried, share int) (taken int) {
	liveWaits := untried > 0
	for ; untried+taken < share && ctx.Err() == nil; taken++ {
		lists = slices.DeleteFunc(lists, func(l *worklist) bool { return !r.readHead(l) })
		if len(lists) == 0 {
			break
		}
		l := slices.MinFunc(lists, func(a, b *worklist) int {
			return cmp.Or(cmp.Compare(a.head.Margin, b.head.Margin), cmp.Compare(a.head.Written, b.head.Written))
		})
		if l.head.Margin != trashMargin {
			liveWaits = true
		} else if liveWaits && l.trashMayWait() {
			break // repair does not know what is trash, and would take the older first
		}
		if !r.queueHead(ctx, l) {
			break
		}
	}
	return taken
}

// trashMayWait is asked once only trash is left in a list.
func (l *worklist) trashMayWait() bool {
	if l.trashSince.IsZero() {
		l.trashSince = time.Now()
	}
	return time.Since(l.trashSince) < trashWaitMax
}

// backlogOf returns nil if the stripe's backlog was dropped.
func (l *worklist) backlogOf(d *damaged) *backlog {
	group, _ := l.m.Group(d.Piece.Stripe)
	return l.backlogs[group]
}

// readHead reports whether a list has a further stripe, which is then its head.
func (r *Roll) readHead(l *worklist) bool {
	for l.head == nil || l.backlogOf(l.head) == nil {
		d, err := l.stripes.Next()
		if err == io.EOF {
			r.compareAgain(l) // a backlog is still open only if the file was damaged
			return false
		}
		if err != nil {
			r.cfg.Log.Warn("rollcall: the sorted pieces of a rebuild cannot be read, and are listed again", "error", err)
			r.compareAgain(l)
			return false
		}
		l.head = &d
	}
	return true
}

// compareAgain forgets the comparisons whose results a list had.
func (r *Roll) compareAgain(l *worklist) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, f := range r.mu.fills {
		if f.backlog.openLocked() && f.backlog == l.backlogs[key.Group] {
			f.compared, f.backlog, f.listed = false, nil, 0
		}
	}
}

// queueHead is false if repair has not accepted the stripe.
func (r *Roll) queueHead(ctx context.Context, l *worklist) bool {
	c, missing := r.newComparison(scope{m: l.m}), l.head.positions()
	// The owner would cost a seek here. Repair reads it with the data, or before the piece is deleted.
	c.report(ctx, l.head.held(), missing, false)
	if c.failed {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	b := l.backlogOf(l.head)
	b.unqueued -= len(missing)
	b.bytes -= l.head.held().pieceBytes(len(missing))
	l.head = nil
	return true
}

// closeWorklists frees the files of the lists, after the feeder has ended.
func (r *Roll) closeWorklists() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.mu.worklists {
		l.stripes.Close()
	}
	r.mu.worklists = nil
}
