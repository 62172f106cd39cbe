// Package orphan finds the stripes that nothing refers to, and frees them.
//
// An upload whose coordinator or gateway died before the commit, a commit whose
// outcome stayed unknown, a delete that a crash cut short: each leaves stripes
// that no object, part or trash row names. Every record on a disk says whose it
// is, so the owner can be asked: the metadata shard of the key.
//
// The data check (daemon/census) hands over the stripes for which it saw no row. While it is
// overdue, daemon/rollcall hands over all stripes for which this host is
// responsible. Of those that are older than Grace
//
//	the record is read for its owner
//	the Referee is asked whether a version or a part refers to the write
//	what nothing refers to is a candidate, and is asked for again after Confirm
//	then the trash of all shards is read: what lies there has its own worker
//	and what is still nobody's is deleted, piece by piece, wherever it lies
//
// The order matters: a reference moves from parts to objects to the trash and
// never back, so whoever looks in that order sees it at least once. All reads
// are linearizable; whatever cannot be read is taken for referred to.
//
// Why an upload under way is safe: no coordinator works on one for longer than
// stripe.UploadMax, and a gateway does not commit what it received longer than
// an hour ago. Confirm is longer than both together, and passes by this host's
// monotonic clock: whatever age the clock of the coordinator gave to a stripe that
// the first look found, at the second one it has been committed, or never will be.
// Grace only keeps the search from looking at what is young.
//
//	bound    Grace + the period of the data check + Confirm + trashPause
//
// After a restore from a backup, what was written since the backup has its row
// nowhere, and may be all that is left of what was lost. It is spared and counted
// (Kept) until an operator says `ashlar gc release`.
//
// A disk or a host that is offline may have the only trace of rows that the shards have lost by going
// back in time. So what was written before it went offline is spared until it has returned and has been
// compared with the shards, has been replaced, or was declared lost.
//
// A disk that was set back may have brought back the last copy of a version that was rewritten since.
// So a candidate waits for another Confirm while MayFree fails.
//
// Candidates are kept in memory: a restart forgets them, and the next walk finds
// them again. What was done is told in a row for each host (Report), which
// `ashlar gc status` prints.
package orphan

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
)

// Defaults of Config.
const (
	DefaultGrace   = 24 * time.Hour
	DefaultConfirm = 14 * time.Hour
)

const (
	// candidatesMax bounds what waits for its second look; the next walk finds
	// what did not fit.
	candidatesMax = 100_000
	// rememberMax bounds the writes that are known to be referred to: an upload
	// has many stripes.
	rememberMax = 1 << 16
	// keptMax bounds the stripes that are counted as newer than the backup.
	keptMax = 100_000
	// triesMax bounds the attempts to delete an orphan, which need all its disks:
	// then it is left to the next walk.
	triesMax   = 5
	lookersMax = 8 // looks at once
	callMax    = 30 * time.Second
	lookEvery  = time.Minute
)

// Stripe is a stripe to look at: one of its pieces, and the disk that has it.
type Stripe = rollcall.Held

// Config is what the search needs of its host.
type Config struct {
	Store meta.Store
	// Shards is how many metadata shards there are now.
	Shards func() int
	// Referee knows who refers to stripes. Nil: there is no search.
	Referee trash.Referee
	// Describe tells whose a stripe is, by its record on a disk. Corrupt means that no
	// record of it can tell, on any disk.
	Describe func(context.Context, ashlar.DiskID, wire.PieceID) (wire.Piece, error)
	// Referred reports whether any row refers to a stripe that has no readable record, as of
	// a time or later. It does not block: looked is false until it knows.
	Referred func(id ashlar.StripeID, since time.Time) (refers, looked bool)
	// Delete deletes all pieces of a stripe; nil means that every disk confirmed.
	Delete func(context.Context, ashlar.StripeID, ashlar.Code) error
	// Restored says how the cluster was restored, if it was. Nil: never.
	Restored func() topology.Restore
	// Maps returns the newest cluster map. Nil: nothing is ever offline.
	Maps func() *topology.Map
	// Compared fails unless the parts that are online in a map have been compared with the shards. Nil: they have.
	Compared func(context.Context, *topology.Map) error
	// MayFree fails while the orphans of a key must stay. Both are zero if no record can tell. Nil: none must.
	MayFree func(ctx context.Context, bucket ashlar.BucketID, key string) error
	// Grace is the age from which a stripe may be an orphan, Confirm the time
	// between the two looks. Zero means the default.
	Grace, Confirm time.Duration
	Log            *slog.Logger

	clock func() time.Time // nil: time.Now
}

// Stats counts since the start, but for Candidates and Kept, which are now.
type Stats struct {
	// Looked stripes were asked for. Candidates wait for their second look.
	Looked, Candidates uint64
	// Freed stripes were orphans, of Bytes user bytes. Spared ones were
	// candidates that turned out to be referred to.
	Freed, Bytes, Spared uint64
	// Kept stripes, of KeptBytes user bytes, have no row and are newer than the
	// backup that the cluster was restored from; at most keptMax are counted.
	Kept, KeptBytes uint64
	// Failed counts looks and deletes that could not be made; they are repeated.
	Failed uint64
}

// Search is the search of one host. It is safe for concurrent use.
type Search struct {
	cfg Config
	// trashDue is when settle may read the trash again.
	trashDue time.Time
	// comparedMap is the last map for which Compared has succeeded.
	comparedMap *topology.Map

	mu struct {
		sync.Mutex
		candidates map[ashlar.StripeID]candidate
		kept       map[ashlar.StripeID]Stripe
		referred   map[ashlar.WriteID]bool
		stats      Stats
	}
}

type candidate struct {
	Stripe
	owner ashlar.Owner // zero if no record can tell
	found time.Time
	tries int // at deleting it
}

// New returns a search.
func New(cfg Config) *Search {
	if cfg.Grace == 0 {
		cfg.Grace = DefaultGrace
	}
	if cfg.Confirm == 0 {
		cfg.Confirm = DefaultConfirm
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Restored == nil {
		cfg.Restored = func() topology.Restore { return topology.Restore{} }
	}
	if cfg.clock == nil {
		cfg.clock = time.Now
	}
	s := &Search{cfg: cfg}
	s.mu.candidates = map[ashlar.StripeID]candidate{}
	s.mu.kept = map[ashlar.StripeID]Stripe{}
	s.mu.referred = map[ashlar.WriteID]bool{}
	return s
}

// Stats returns the counters.
func (s *Search) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := s.mu.stats
	st.Candidates, st.Kept = uint64(len(s.mu.candidates)), uint64(len(s.mu.kept))
	for id := range s.mu.candidates {
		if id.IsJournal() {
			st.Candidates--
		}
	}
	for _, k := range s.mu.kept {
		st.KeptBytes += uint64(k.Bytes)
	}
	return st
}

// Look takes the first look at stripes.
func (s *Search) Look(ctx context.Context, stripes []Stripe) {
	if s.cfg.Referee == nil {
		return
	}
	ctx = ashlar.WithIOClass(ctx, ashlar.IOScrub)
	cut := s.cfg.clock().Add(-s.cfg.Grace)
	parallel.Each(lookersMax, slices.All(stripes), func(_ int, st Stripe) {
		if ctx.Err() == nil && st.Written.Before(cut) && !s.known(st) {
			s.look(ctx, st)
		}
	})
}

// known reports whether a stripe needs no look now.
func (s *Search) known(st Stripe) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, waits := s.mu.candidates[st.PieceID.Stripe]
	_, kept := s.mu.kept[st.PieceID.Stripe]
	return waits || kept || s.mu.referred[st.PieceID.Stripe.Write()] || len(s.mu.candidates) >= candidatesMax
}

func (s *Search) look(ctx context.Context, st Stripe) {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	rec, err := s.cfg.Describe(ctx, st.Disk, st.PieceID)
	var refers bool
	if err == nil || ashlar.Is(err, ashlar.Corrupt) {
		refers, err = s.refers(ctx, st.PieceID.Stripe, rec.Owner, time.Time{})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if err != errLooking && !ashlar.Is(err, ashlar.NotFound) { // deleted since
			s.mu.stats.Failed++
		}
		return
	}
	if !refers && s.awaitsEvidence(st) {
		return
	}
	if st.PieceID.Stripe.IsJournal() { // they share their write id, and are not counted
		if !refers {
			s.mu.candidates[st.PieceID.Stripe] = candidate{Stripe: st, owner: rec.Owner, found: s.cfg.clock()}
		}
		return
	}
	s.mu.stats.Looked++
	if !refers && s.unnamed(st) {
		if len(s.mu.kept) < keptMax {
			s.mu.kept[st.PieceID.Stripe] = st
		}
		return
	}
	if !refers {
		s.mu.candidates[st.PieceID.Stripe] = candidate{Stripe: st, owner: rec.Owner, found: s.cfg.clock()}
		return
	}
	if len(s.mu.referred) >= rememberMax {
		clear(s.mu.referred)
	}
	s.mu.referred[st.PieceID.Stripe.Write()] = true
}

// unnamed reports whether the row of a stripe may have been lost with the metadata
// before a restore.
func (s *Search) unnamed(st Stripe) bool {
	return !st.PieceID.Stripe.IsJournal() && s.cfg.Restored().Unnamed(st.Written, s.cfg.Grace)
}

// awaitsEvidence reports whether a part of the cluster that is offline may name the stripe.
func (s *Search) awaitsEvidence(st Stripe) bool {
	if s.cfg.Maps == nil {
		return false
	}
	m, written := s.cfg.Maps(), st.Written.Add(-s.cfg.Grace) // clocks differ
	for _, h := range m.Hosts {
		if h.State != topology.HostUp && !h.Lost && written.Before(h.Since) {
			return true
		}
	}
	for _, d := range m.Disks {
		h := m.Host(d.Host) // a replaced disk has none
		if d.State != topology.DiskUp && h != nil && !h.Lost && written.Before(d.Since) {
			return true
		}
	}
	return false
}

// errLooking says that nobody knows yet whose a stripe is. The next look may.
var errLooking = errors.New("the rows are being looked through")

func (s *Search) refers(ctx context.Context, id ashlar.StripeID, owner ashlar.Owner, since time.Time) (bool, error) {
	if owner == (ashlar.Owner{}) {
		if refers, looked := s.cfg.Referred(id, since); looked {
			return refers, nil
		}
		return true, errLooking
	}
	refers, err := s.cfg.Referee.Refers(ctx, owner.Bucket, owner.Key, []ashlar.Extent{{Write: id.Write(), Part: owner.Part}})
	return err != nil || refers[0], err
}

// Run takes second looks until ctx ends.
func (s *Search) Run(ctx context.Context) {
	if s.cfg.Referee == nil {
		return
	}
	for range loop.Ticks(ctx, min(lookEvery, max(s.cfg.Confirm/4, time.Millisecond))) {
		s.settle(ctx)
	}
}

// settle decides about the candidates that have waited.
func (s *Search) settle(ctx context.Context) {
	s.mu.Lock()
	clear(s.mu.referred) // what was true at the last look may not be for ever
	maps.DeleteFunc(s.mu.kept, func(_ ashlar.StripeID, st Stripe) bool { return !s.unnamed(st) })
	var due []candidate
	for _, c := range s.mu.candidates {
		if s.cfg.clock().Sub(c.found) >= s.cfg.Confirm && !s.cfg.clock().Before(s.trashDue) {
			due = append(due, c)
		}
	}
	s.mu.Unlock()
	nobodys := map[ashlar.WriteID][]candidate{}
	for _, c := range due {
		ctx, cancel := context.WithTimeout(ctx, callMax)
		refers, err := s.refers(ctx, c.PieceID.Stripe, c.owner, c.found.Add(s.cfg.Confirm))
		cancel()
		switch {
		case err == errLooking:
		case err != nil:
			s.note(func(st *Stats) { st.Failed++ })
		case refers:
			s.forget(c, func(st *Stats) { st.Spared++ })
		default:
			write := c.PieceID.Stripe.Write()
			nobodys[write] = append(nobodys[write], c)
		}
	}
	if len(nobodys) == 0 || !s.compared(ctx) {
		return
	}
	if err := s.spareTrash(ctx, nobodys); err != nil {
		s.note(func(st *Stats) { st.Failed++ })
		s.cfg.Log.Warn("orphan: the trash cannot be read, nothing is freed", "candidates", len(nobodys), "error", err)
		return
	}
	s.trashDue = s.cfg.clock().Add(s.trashPause())
	for _, stripes := range nobodys {
		for _, c := range stripes {
			if !s.compared(ctx) { // a disk has returned meanwhile
				return
			}
			s.free(ctx, c)
		}
	}
}

// compared reports whether a shard that lacks rows would have been stopped by now.
func (s *Search) compared(ctx context.Context) bool {
	if s.cfg.Compared == nil {
		return true
	}
	m := s.cfg.Maps()
	if m == s.comparedMap {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	if err := s.cfg.Compared(ctx, m); err != nil {
		s.cfg.Log.Info("orphan: nothing is freed yet", "error", err)
		return false
	}
	s.comparedMap = m
	return true
}

// trashPause lets candidates share a read of the trash: 26 minutes for every 16 further shards by default.
// No shard can be left out, because trash rows stay behind when their partition moves.
func (s *Search) trashPause() time.Duration {
	return s.cfg.Confirm / 32 * time.Duration(min((s.cfg.Shards()-1)/16, 8))
}

// spareTrash takes out what is on the trash list of a shard. Lists may be long:
// only what is asked for is kept of them.
func (s *Search) spareTrash(ctx context.Context, nobodys map[ashlar.WriteID][]candidate) error {
	for shard := range s.cfg.Shards() {
		err := trash.Each(ctx, s.cfg.Store, ashlar.ShardID(shard), func(e trash.Entry) {
			for _, x := range e.Extents {
				for _, c := range nobodys[x.Write] {
					s.forget(c, func(st *Stats) { st.Spared++ })
				}
				delete(nobodys, x.Write)
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// freedElsewhere reports whether the piece is gone before this host has tried to delete it. Two data
// checks can hand one stripe to different hosts.
func (s *Search) freedElsewhere(ctx context.Context, c candidate) bool {
	if c.tries > 0 || c.PieceID.Stripe.IsJournal() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	_, err := s.cfg.Describe(ctx, c.Disk, c.PieceID)
	return ashlar.Is(err, ashlar.NotFound)
}

func (s *Search) free(ctx context.Context, c candidate) {
	counted := s.freedElsewhere(ctx, c) // the delete is still sent: other pieces may be left
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	// Reading the trash and freeing the others may have taken hours.
	switch refers, err := s.refers(ctx, c.PieceID.Stripe, c.owner, c.found.Add(s.cfg.Confirm)); {
	case err != nil:
		s.note(func(st *Stats) { st.Failed++ })
		return
	case refers || s.unnamed(c.Stripe) || s.awaitsEvidence(c.Stripe):
		s.forget(c, func(st *Stats) { st.Spared++ })
		return
	}
	if s.cfg.MayFree != nil && s.cfg.MayFree(ctx, c.owner.Bucket, c.owner.Key) != nil {
		s.postpone(c)
		return
	}
	if err := s.cfg.Delete(ctx, c.PieceID.Stripe, c.Code); err != nil {
		s.retry(c)
		s.cfg.Log.Warn("orphan: not freed, will retry", "stripe", c.PieceID.Stripe, "tries", c.tries+1, "error", err)
		return
	}
	s.cfg.Log.Info("orphan: a stripe that nothing refers to was freed", "stripe", c.PieceID.Stripe, "bucket", c.owner.Bucket,
		"key", c.owner.Key, "part", c.owner.Part, "offset", c.owner.Offset, "written", c.Written, "bytes", c.Bytes)
	s.forget(c, func(st *Stats) {
		if !counted {
			st.Freed, st.Bytes = st.Freed+1, st.Bytes+uint64(c.Bytes)
		}
	})
}

// postpone makes a candidate wait for Confirm again.
func (s *Search) postpone(c candidate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.found = s.cfg.clock()
	s.mu.candidates[c.PieceID.Stripe] = c
}

// retry lets an orphan that was not deleted wait for another try, or for the next
// walk: while its disk is away it would keep others from being looked at.
func (s *Search) retry(c candidate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stats.Failed++
	if c.tries++; c.tries < triesMax {
		s.mu.candidates[c.PieceID.Stripe] = c
	} else {
		delete(s.mu.candidates, c.PieceID.Stripe)
	}
}

func (s *Search) note(f func(*Stats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(&s.mu.stats)
}

func (s *Search) forget(c candidate, f func(*Stats)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.candidates, c.PieceID.Stripe)
	if !c.PieceID.Stripe.IsJournal() {
		f(&s.mu.stats)
	}
}
