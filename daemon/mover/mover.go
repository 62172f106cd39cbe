// Package mover moves pieces to the disks on which the cluster map places them.
//
// Each piece belongs to a position in a placement group, and the map assigns each position to a disk. A piece
// on any other disk is displaced. That happens when the position is assigned to another disk, when a disk that
// was marked out returns, when the piece was stored on a handoff disk, and when a backup of an older map is
// restored. Whatever the cause, the host that has the displaced piece takes the same steps:
//
//	is it at its position? ── no ──► does a row still refer to it? ── yes ──► copy, read back
//	        │ yes: verify it there                │ no
//	        ▼                                     ▼
//	does the map name this disk as                the orphan search decides
//	the previous one? ── no ──► delete it here
//	        │ yes
//	        ▼
//	tell the quorum that the position is filled; the next map no longer names this disk
//
// So a copy is deleted only after the new one has been verified, and after the map has stopped sending readers
// to it. A reader with the previous map finds the piece on one of the two disks. release.go explains why two
// hosts with different maps never both delete their copy.
//
// A stripe may be deleted while it moves. The delete goes to the previous disk first, and then to the position.
// After each copy, the mover checks that its own piece still exists, and deletes the new copy if it does not.
// So either the delete finds the new copy, or the mover notices the delete.
//
// The unit of work is one placement group on one disk, because its pieces are adjacent in the disk's index. One
// pass over them is a visit (visit.go). The mover finds the groups with displaced pieces by scanning the index
// when a disk is added, and then by comparing each map with the last. The data check also shows it every piece
// once a day (Seen). Nothing is stored: after a restart, the scan finds what is left.
package mover

import (
	"cmp"
	"context"
	"encoding/binary"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/piece"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

const (
	pollMap = 250 * time.Millisecond
	// leftoverPause is the time until pieces that no row refers to are visited again: their upload may still be
	// completed.
	leftoverPause = time.Hour
	// sweepsMax sweeps of a disk run at once, so that releases and handed-off pieces need not wait for a long one.
	sweepsMax = 3
	callMax   = 30 * time.Second
	// DefaultYoung is the age up to which a piece without a row may belong to an upload.
	DefaultYoung = 24 * time.Hour
)

// backoff is the pause after a visit that failed.
var backoff = ashlar.Backoff{Min: 500 * time.Millisecond, Max: time.Minute}

// Log is what the mover needs of the log on a disk; *segment.Log has it.
type Log interface {
	EachFrom(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error
	Has(key segment.Key) bool
	ReadAt(ctx context.Context, key segment.Key, dst []byte, off int64) error
	Describe(ctx context.Context, key segment.Key) (segment.Record, error)
	Delete(ctx context.Context, key segment.Key) error
}

// Config is what the mover needs of its host.
type Config struct {
	// Maps returns the newest map seen, nil if there is none yet.
	Maps func() *topology.Map
	// Dial returns the disks of a host, of this one too. It must not block.
	Dial func(ashlar.HostID) (wire.Pieces, error)
	// Memory provides the buffers of a visit: one for a piece, and one for reading it back.
	Memory *buffer.Share
	// Spend waits until so many bytes may be moved. Nil: always.
	Spend func(ctx context.Context, bytes int) error
	// Yields, if set, reports whether moves should pause for clients now.
	Yields func() bool
	// TempDir gets the files in which a large sweep is sorted. TempSpace, if set, fails while they may not grow.
	TempDir   string
	TempSpace func() error
	// Refers reports whether a row refers to a stripe. Nil: always.
	Refers func(context.Context, ashlar.StripeID, ashlar.Owner) (bool, error)
	// JournalListed reports whether pieces of the journal may leave a disk. Nil: always.
	JournalListed func(ashlar.DiskID) bool
	// Missing queues a piece for repair because the local copy cannot be read. It reports whether repair has
	// accepted it.
	Missing func(stripe.Missed) bool
	// Waits reports whether repair has pieces to rebuild for a position.
	Waits func(group ashlar.GroupID, position int) bool
	// Pending reports whether repair has a piece, and has not failed on its stripe.
	Pending func(wire.PieceID) bool
	// Leftover is given pieces that no row refers to, and decides about them. It may not
	// keep the slice.
	Leftover func(context.Context, []rollcall.Held)
	// Young is the age up to which a piece is moved although no row refers to it. Zero means the default.
	Young time.Duration
	Log   *slog.Logger
}

// Mover works for the disks of one host. It is safe for concurrent use.
type Mover struct {
	owners     piece.Owners
	cfg        Config
	wake       chan struct{} // of capacity 1
	done       atomic.Uint64 // bytes that were moved
	piecesDone atomic.Uint64
	// releasing holds the local copies that are being deleted.
	releasing sync.Map // of localCopy
	// moving holds the local copies that a visit works on. Visits overlap after the groups were
	// doubled, and one would mistake the other's release for a delete of the stripe.
	moving sync.Map // of localCopy
	// spending has an element for each piece that waits for the budget.
	spending chan struct{}
	// sparedMax is sparedPiecesMax, except in tests.
	sparedMax int

	mu struct {
		sync.Mutex
		logs map[ashlar.DiskID]Log
		// unscanned has the logs whose index has not been searched for displaced pieces yet.
		unscanned map[ashlar.DiskID]Log
		sweeps    map[ashlar.DiskID]int // in progress
		todo      map[localGroup]*job
		// copied has the positions to which all pieces of a local disk have been copied, and their disks.
		copied map[localPosition]target
		// seen is the map that todo and copied were last updated for.
		seen        *topology.Map
		storedEpoch ashlar.Epoch // the newest epoch under which a displaced piece was stored here
	}
}

// localGroup is a placement group on a local disk, the unit of work.
type localGroup struct {
	disk  ashlar.DiskID
	group ashlar.GroupID
}

// localPosition is a position in a placement group, for which a local disk may hold pieces.
type localPosition struct {
	localGroup
	position uint8
}

// target is the disk that a position was copied to. It differs after the group has changed,
// even if the position is back on the same disk.
type target struct {
	disk  topology.DiskNum
	moved ashlar.Epoch
}

func targetOf(g *topology.Group, position uint8) target { return target{g.Disks[position], g.Moved} }

// job is the state of a localGroup that has displaced pieces, or may have some.
type job struct {
	busy  bool // a visit is in progress
	again bool // something changed during the visit, so another is due at once
	// stale has a bit for each position that may have come to lack a piece during the visit. That visit must
	// not report the position as copied.
	stale uint64
	next  time.Time
	// unfinished counts the visits in a row that left something to do.
	unfinished int
	left       health.Work // what is to be copied or verified, as of the last visit
	listed     bool        // a visit has set left
	triedAll   bool        // the last visit was complete, and the destinations are the same
	failure    string      // the error of the last visit, or empty
	// repairing has the pieces that repair has accepted since the last change, until they arrive.
	repairing map[segment.Key]handover
	// rebuilding has a bit for each position of which the last visit has left an unread piece to repair.
	rebuilding uint64
}

// New returns a mover without disks.
func New(cfg Config) *Mover {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	cfg.Young = cmp.Or(cfg.Young, DefaultYoung)
	v := &Mover{cfg: cfg, wake: make(chan struct{}, 1), spending: make(chan struct{}, topology.MoveWorkers), sparedMax: sparedPiecesMax}
	v.mu.logs, v.mu.unscanned = map[ashlar.DiskID]Log{}, map[ashlar.DiskID]Log{}
	v.mu.todo, v.mu.copied = map[localGroup]*job{}, map[localPosition]target{}
	v.mu.sweeps = map[ashlar.DiskID]int{}
	return v
}

// Add makes the mover look after a local disk.
func (v *Mover) Add(id ashlar.DiskID, log Log) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.logs[id], v.mu.unscanned[id] = log, log
	loop.Wake(v.wake)
}

// Remove takes a disk out. A visit to it may still be under way.
func (v *Mover) Remove(id ashlar.DiskID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.mu.logs, id)
	delete(v.mu.unscanned, id)
	maps.DeleteFunc(v.mu.todo, func(p localGroup, _ *job) bool { return p.disk == id })
	maps.DeleteFunc(v.mu.copied, func(s localPosition, _ target) bool { return s.disk == id })
}

// Stored is called for every piece that a local disk has stored. A displaced one makes its group due.
func (v *Mover) Stored(p *wire.Piece) {
	m := v.cfg.Maps()
	if !m.Formed() || m.Seat(p.Stripe, int(p.Index)).Disk == p.Disk {
		return
	}
	group, _ := m.Group(p.Stripe)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.storedEpoch = max(v.mu.storedEpoch, p.Epoch)
	v.reopenLocked(localPosition{localGroup{p.Disk, group}, p.Index})
	loop.Wake(v.wake)
}

// Seen is shown the local pieces that the data check lists. It finds a displaced one that a disk stored
// after the write had timed out, of which Stored was never told. A previous disk needs no such
// help: it is visited when its position is filled.
func (v *Mover) Seen(disk ashlar.DiskID, i segment.Info) {
	m := v.cfg.Maps()
	if !m.Formed() || int(i.Piece) >= i.Code.Pieces() || m.Seat(i.Stripe, int(i.Piece)).Disk == disk {
		return
	}
	if previous, filling := m.Before(i.Stripe, int(i.Piece)); filling && previous.Disk == disk {
		return
	}
	group, _ := m.Group(i.Stripe)
	v.mu.Lock()
	defer v.mu.Unlock()
	if p := (localGroup{disk, group}); v.sameGroupsLocked(m) && v.mu.todo[p] == nil { // else it keeps its pause
		v.scheduleLocked(p)
		loop.Wake(v.wake)
	}
}

// reopenLocked forgets that a position was copied, and makes its group due.
func (v *Mover) reopenLocked(s localPosition) {
	delete(v.mu.copied, s)
	v.scheduleLocked(s.localGroup)
	if j := v.mu.todo[s.localGroup]; j != nil {
		j.stale |= 1 << s.position
	}
}

// scheduleLocked makes a group due for a visit now.
func (v *Mover) scheduleLocked(p localGroup) {
	if v.mu.logs[p.disk] == nil {
		return
	}
	if j := v.mu.todo[p]; j != nil {
		j.next, j.unfinished, j.again = time.Time{}, 0, true
		return
	}
	v.mu.todo[p] = &job{}
}

// Moves returns the progress for the heartbeat. It includes the positions that this host has filled, so that
// the quorum can remove the previous disks from the map.
func (v *Mover) Moves() health.Moves {
	m := v.cfg.Maps()
	v.mu.Lock()
	defer v.mu.Unlock()
	r := health.Moves{Done: v.done.Load(), PiecesDone: v.piecesDone.Load()}
	if !m.Formed() {
		return r
	}
	for _, j := range v.mu.todo {
		r.Left += j.left.Bytes
		r.Stalled = max(r.Stalled, j.failure)
	}
	if !v.sameGroupsLocked(m) {
		return r
	}
	for s, to := range v.mu.copied {
		if int(s.group) >= len(m.Groups) {
			continue
		}
		g := &m.Groups[s.group]
		f := g.Fill(int(s.position))
		if f != nil && m.Disks[f.From].ID == s.disk && targetOf(g, s.position) == to && !setBack(v.mu.seen, m, to.disk) {
			r.Filled = append(r.Filled, health.Filled{Group: s.group, Position: s.position, Since: f.Since})
		}
	}
	r.Listed = v.listedLocked(m)
	for _, f := range r.Filled {
		r.Listed.Count(m, f.Group, f.Position, 1, health.Work{})
	}
	return r
}

// Displaced returns the bytes on a local disk that are not at their positions. Known is true only if every
// group on the disk has been examined: a drained disk is declared safe to pull on this number.
func (v *Mover) Displaced(id ashlar.DiskID) (bytes uint64, known bool) {
	m := v.cfg.Maps()
	v.mu.Lock()
	defer v.mu.Unlock()
	known = v.mu.logs[id] != nil && v.mu.unscanned[id] == nil && (!drained(m, id) || drained(v.mu.seen, id) && !recovered(v.mu.seen, m))
	for p, j := range v.mu.todo {
		if p.disk == id {
			bytes += j.left.Bytes
			known = known && !j.busy && j.unfinished > 0 && j.failure == ""
		}
	}
	return bytes, known && (bytes > 0 || !v.drainsLocked(id))
}

func drained(m *topology.Map, id ashlar.DiskID) bool {
	if m == nil {
		return false
	}
	d, _ := m.DiskByID(id)
	return d != nil && d.Drain
}

// recovered reports whether rows may have returned between two maps.
func recovered(was, m *topology.Map) bool { return !was.Restore.Adopted.Equal(m.Restore.Adopted) }

// drainsLocked reports whether a disk is being drained and still has positions, or fills some.
// It keeps its copies until that ends, and only then verifies that they are not the last ones.
func (v *Mover) drainsLocked(id ashlar.DiskID) bool {
	if !drained(v.mu.seen, id) {
		return false
	}
	_, n := v.mu.seen.DiskByID(id)
	return slices.ContainsFunc(v.mu.seen.Groups, func(g topology.Group) bool { return slices.Contains(g.Holders(), n) })
}

// outdated reports whether a piece was stored here under a newer map than m. A piece that m calls displaced may
// then belong here.
func (v *Mover) outdated(m *topology.Map) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return m.Epoch < v.mu.storedEpoch
}

// Run works until ctx ends.
func (v *Mover) Run(ctx context.Context) {
	ctx = ashlar.WithIOClass(ctx, ashlar.IORepair)
	var wg sync.WaitGroup
	defer wg.Wait()
	for ctx.Err() == nil {
		if m := v.cfg.Maps(); m.Formed() {
			v.follow(ctx, m)
			for disk, groups := range byDisk(v.due(time.Now())) {
				v.countSweeps(disk, 1)
				wg.Go(func() {
					defer v.countSweeps(disk, -1)
					v.visit(ctx, groups...)
				})
			}
		}
		_ = ashlar.SleepUnless(ctx, ashlar.PollPause(ctx, pollMap), v.wake)
	}
}

func (v *Mover) countSweeps(disk ashlar.DiskID, by int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.mu.sweeps[disk] += by
}

func byDisk(groups []localGroup) map[ashlar.DiskID][]localGroup {
	disks := map[ashlar.DiskID][]localGroup{}
	for _, p := range groups {
		disks[p.disk] = append(disks[p.disk], p)
	}
	return disks
}

// due returns the groups whose next visit is due, and marks them as busy.
func (v *Mover) due(now time.Time) []localGroup {
	v.mu.Lock()
	defer v.mu.Unlock()
	var all []localGroup
	for p, j := range v.mu.todo {
		if !j.busy && !now.Before(j.next) && v.mu.sweeps[p.disk] < sweepsMax {
			if j.again {
				j.repairing = nil
			}
			j.busy, j.again, j.stale = true, false, 0
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b localGroup) int {
		return cmp.Or(cmp.Compare(a.group, b.group), slices.Compare(a.disk[:], b.disk[:]))
	})
	return all
}

// follow schedules the groups that a new map or a new disk makes due.
func (v *Mover) follow(ctx context.Context, m *topology.Map) {
	v.mu.Lock()
	was := v.mu.seen
	if was != nil && was.Epoch == m.Epoch && len(v.mu.unscanned) == 0 {
		v.mu.Unlock()
		return
	}
	same := v.sameGroupsLocked(m) && keepsDisks(was, m)
	v.mu.seen = m
	if !same { // the numbers of groups or disks have changed their meaning
		clear(v.mu.todo)
		clear(v.mu.copied)
		maps.Copy(v.mu.unscanned, v.mu.logs)
	} else if was.Epoch != m.Epoch {
		v.compareLocked(was, m)
	}
	walk := maps.Clone(v.mu.unscanned)
	v.mu.Unlock()
	for id, log := range walk {
		v.scan(ctx, m, id, log)
	}
}

// sameGroupsLocked reports whether m numbers its groups as todo and copied do. After the groups have been
// doubled, each number means another group.
func (v *Mover) sameGroupsLocked(m *topology.Map) bool {
	return v.mu.seen != nil && len(v.mu.seen.Groups) == len(m.Groups)
}

// keepsDisks reports whether each disk of a map has the same number in the next. A placement quorum
// that was restored from a snapshot lacks the newer disks, and may number them differently.
func keepsDisks(was, m *topology.Map) bool {
	return len(was.Disks) <= len(m.Disks) &&
		slices.EqualFunc(was.Disks, m.Disks[:len(was.Disks)], func(a, b topology.Disk) bool { return a.ID == b.ID })
}

// compareLocked schedules the groups whose positions have changed between two maps, and retries those whose
// last visit failed. After a recovery it schedules every unfinished group, because its pieces may have rows
// again.
func (v *Mover) compareLocked(was, m *topology.Map) {
	for g := range m.Groups {
		a, b := &was.Groups[g], &m.Groups[g]
		for _, f := range b.Fills {
			if setBack(was, m, b.Disks[f.Position]) {
				v.reopenLocked(localPosition{localGroup{m.Disks[f.From].ID, ashlar.GroupID(g)}, f.Position})
			}
		}
		if a.Moved == b.Moved && slices.Equal(a.Fills, b.Fills) {
			continue
		}
		for _, n := range slices.Concat(a.Holders(), b.Holders()) {
			p := localGroup{m.Disks[n].ID, ashlar.GroupID(g)}
			j := v.mu.todo[p]
			if j != nil && a.Moved != b.Moved {
				j.triedAll = false // the next visit has other destinations
			}
			if j != nil || !unaffected(a, b, n) {
				v.scheduleLocked(p)
			}
		}
	}
	for p, j := range v.mu.todo {
		if recovered(was, m) {
			v.scheduleLocked(p)
		} else if j.failure != "" {
			j.next = time.Time{}
		}
	}
}

// setBack reports whether a disk came back without some of its pieces between two maps.
func setBack(was, m *topology.Map, n topology.DiskNum) bool {
	return int(n) < len(was.Disks) && m.Disks[n].Doubt != 0 && m.Disks[n].Doubt != was.Disks[n].Doubt
}

// scan walks through the index of a disk for displaced pieces.
func (v *Mover) scan(ctx context.Context, m *topology.Map, id ashlar.DiskID, log Log) {
	groups := map[ashlar.GroupID]bool{}
	err := log.EachFrom(ctx, ashlar.StripeID{}, func(i segment.Info) bool {
		group, _ := m.Group(i.Stripe)
		if !groups[group] && int(i.Piece) < i.Code.Pieces() && m.Seat(i.Stripe, int(i.Piece)).Disk != id {
			groups[group] = true
		}
		return ctx.Err() == nil
	})
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil || ctx.Err() != nil || v.mu.logs[id] != log {
		return // the scan is repeated, unless the disk was removed
	}
	delete(v.mu.unscanned, id)
	for g := range groups {
		v.scheduleLocked(localGroup{id, g})
	}
	for g := range m.Groups { // a position must be reported as filled even if the disk has no piece of it
		for _, f := range m.Groups[g].Fills {
			if m.Disks[f.From].ID == id {
				v.scheduleLocked(localGroup{id, ashlar.GroupID(g)})
			}
		}
	}
}

// firstStripeID returns the lowest id that a stripe of a group can have.
func firstStripeID(g ashlar.GroupID, bits uint8) (id ashlar.StripeID) {
	if bits > 0 {
		binary.BigEndian.PutUint64(id[:8], uint64(g)<<(64-bits))
	}
	return id
}
