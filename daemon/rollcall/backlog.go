package rollcall

// The backlog of a rebuild.
//
// A position whose previous disk is gone lacks every piece, more than a repair queue holds. So the
// comparisons write the missing pieces of all placement groups to one list for each new disk:
//
//	compare the groups ──► sort the list ──► queue its next stripes whenever repair runs low (feed.go)
//
// Until all its pieces are queued, a position is not reported as compared. The lists are temporary: after
// a restart or a change of the group, the next comparison finds what is left.

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/wire"
	"ashlar/internal/extsort"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// backlog is what a host has yet to queue for the positions of one placement group.
type backlog struct {
	unqueued int    // pieces; guarded by Roll.mu
	bytes    uint64 // of those
}

// openLocked reports whether pieces are left to queue.
func (b *backlog) openLocked() bool { return b != nil && b.unqueued > 0 }

// backlogsLocked returns the open backlogs that still apply.
func (r *Roll) backlogsLocked() map[*backlog]bool {
	all := map[*backlog]bool{}
	for _, f := range r.mu.fills {
		if f.backlog.openLocked() {
			all[f.backlog] = true
		}
	}
	return all
}

// Backlog returns the pieces that this host has to rebuild and has not queued yet.
func (r *Roll) Backlog() (pieces uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for b := range r.backlogsLocked() {
		pieces += uint64(b.unqueued)
	}
	return pieces
}

// damaged is a local piece, and the positions that lack theirs of its stripe. The first fields are the order
// of a rebuild. Disks append, so the order of writing is the one that all sources share.
type damaged struct {
	Margin  uint8 // further pieces that the stripe can lose, or trashMargin
	Written int64 // Unix ns

	Piece   wire.PieceID
	Disk    ashlar.DiskID
	Code    ashlar.Code
	Bytes   uint32
	Missing uint32 // a bit for each position
}

// trashMargin puts deleted data behind all other.
const trashMargin = 255

func (s *candidate) damaged() damaged {
	d := damaged{Written: s.Written.UnixNano(), Piece: s.PieceID, Disk: s.Disk, Code: s.Code, Bytes: s.Bytes}
	margin := int(s.Code.M)
	for i, at := range s.current {
		if slices.Contains(s.missing, i) {
			d.Missing |= 1 << i
			margin--
		} else if !at.Live {
			margin--
		}
	}
	d.Margin = uint8(max(margin, 0))
	return d
}

func (d *damaged) held() Held {
	return Held{PieceID: d.Piece, Disk: d.Disk, Code: d.Code, Bytes: d.Bytes, Written: time.Unix(0, d.Written)}
}

func (d *damaged) positions() (missing []int) {
	for i := range d.Code.Pieces() {
		if d.Missing&(1<<i) != 0 {
			missing = append(missing, i)
		}
	}
	return missing
}

// worklist has the stripes of some backlogs with the same new disk. Once published, it belongs to the feeder.
type worklist struct {
	m        *topology.Map // of the comparisons
	target   ashlar.DiskID
	backlogs map[ashlar.GroupID]*backlog
	stripes  *extsort.List[damaged]
	head     *damaged // read, and not yet queued
	full     bool     // its file cannot grow

	trashSince time.Time // when its trash began to wait
}

// drafts are the lists that comparisons are filling, by their new disks.
type drafts map[ashlar.DiskID]*worklist

// draft returns the list for a placement group.
func (r *Roll) draft(lists drafts, m *topology.Map, g dueGroup) *worklist {
	target := m.Disks[m.Groups[g.id].Disks[g.positions[0].Position]].ID
	if lists[target] == nil {
		stripes := extsort.NewList[damaged](extsort.Temp{Dir: r.cfg.TempDir, Space: r.cfg.TempSpace})
		lists[target] = &worklist{m: m, target: target, backlogs: map[ashlar.GroupID]*backlog{}, stripes: stripes}
	}
	return lists[target]
}

// Trash that is due to be freed within trashSoon is not rebuilt, unless it has no redundancy left or may be a last
// copy. If a row refers to it after all, the data check has it rebuilt before it confirms the position.
const trashSoon = 15 * time.Minute

// rank returns the entry of a stripe, and whether it is worth rebuilding.
func (c *comparison) rank(ctx context.Context, s *candidate) (d damaged, needed bool) {
	d = s.damaged()
	if c.r.cfg.TrashDue == nil {
		return d, true
	}
	due := c.r.cfg.TrashDue(ctx, s.Stripe.Write())
	if due.IsZero() {
		return d, true
	}
	left := time.Until(due)
	needed = left < 0 || left > trashSoon || d.Margin == 0 || health.KeepsReplaced(c.m)
	d.Margin = trashMargin
	return d, needed
}

// list adds a stripe, and reports whether there was space for it.
func (r *Roll) list(to *worklist, d damaged) bool {
	if to.full {
		return false
	}
	if err := to.stripes.Add(d); err != nil {
		r.cfg.Log.Warn("rollcall: the pieces of a rebuild cannot be sorted in a file, which makes it slower", "error", err)
		to.full = true
	}
	return !to.full
}

// awaitsFullList reports whether a disk has a list that could not grow. More lists would only take memory.
func (r *Roll) awaitsFullList(target ashlar.DiskID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.mu.worklists, func(l *worklist) bool { return l.full && l.target == target })
}

// publish hands the drafts to the feeder.
func (r *Roll) publish(lists drafts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range lists {
		if len(l.backlogs) == 0 {
			l.stripes.Close()
			continue
		}
		r.mu.worklists = append(r.mu.worklists, l)
		loop.Wake(r.newBacklog)
	}
	clear(lists)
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
