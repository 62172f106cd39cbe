// Package rollcall is the consistency check: hosts compare their pieces with those of other hosts,
// and queue for repair what is missing. It needs no metadata. It runs when there is a reason; the
// daily comparison of all pieces is the data check (daemon/census).
//
// # Terms
//
//	position       the place of piece i of a stripe; the cluster map gives each a disk
//	previous disk  the disk that had a position before, while the new one is being filled
//	rebuild        filling a position whose previous disk cannot supply the pieces
//	settled        older than Config.Settle: no host is still writing the stripe
//	comparison     for some local pieces, asking the other positions whether they have theirs
//	responsible    the one host that compares a stripe; the others delegate the stripe to it
//	event          a change of a host's boot or state, or of a disk's state
//
// # Reasons for a comparison
//
//	reason                          stripes                        file
//	an event                        written since shortly before   events.go
//	a disk is back without pieces   all                            events.go
//	a piece arrives late            its stripe                     arrivals.go
//	a position is being filled      those of its placement group   fills.go, backlog.go
//	the data check is overdue       all                            fallback.go
//
// Events matter because a host that is killed after it has acknowledged a write forgets the pieces that were still
// in flight. They are found within DownAfter + Settle and a few seconds. All reasons use the one comparison of
// compare.go.
package rollcall

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Defaults of Config.
const (
	// DefaultSettle covers the deadline of a piece and its stragglers: until then
	// the coordinator may still be at work.
	DefaultSettle          = 40 * time.Second
	DefaultPeriod          = 24 * time.Hour
	DefaultPiecesPerSecond = 2000
)

const (
	pollEvery = 250 * time.Millisecond
	saveEvery = 10 * time.Second
	// A comparison is repeated after retryPause at the earliest. One for events also rests for
	// restFactor times its duration, without pauses and timeouts: they are no load.
	retryPause = 2 * time.Second
	restFactor = 4
)

// Log is what the package needs of the log on a disk; *segment.Log has it.
type Log interface {
	EachFrom(ctx context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error
	Has(key segment.Key) bool
}

// Config is what the package needs of its host.
type Config struct {
	// Dir is created if necessary, and belongs to this package.
	Dir string
	// Maps returns the newest map seen, nil if there is none yet.
	Maps func() *topology.Map
	// Heard is when the quorum last responded to this host: what happened since may
	// not be in the map. Nil: always now.
	Heard func() time.Time
	// Dial returns the disks of a host, of this one too. It must not block.
	Dial func(ashlar.HostID) (wire.Pieces, error)
	// Missing queues a piece for repair, perhaps repeatedly, with an Owner that may be unknown. It
	// must not block. False means that the queue is full: the comparison is repeated.
	Missing func(stripe.Missed) bool
	// Untried counts the stripes of each placement group that repair has not tried yet. A
	// rebuild gives it more only when few are left. Nil: as many as Missing accepts.
	Untried func() map[ashlar.GroupID]int
	// Busy, if set, reports whether clients use this host now.
	Busy func() bool
	// RebuildBegun, if set, is called when the first stripes of a rebuild are queued. It must not block.
	RebuildBegun func()
	// TrashDue, if set, returns when a write is to be freed, or zero if it is not known to be in the trash.
	// One goroutine calls it.
	TrashDue func(context.Context, ashlar.WriteID) time.Time
	// TempDir gets the files in which a large rebuild is sorted. TempSpace, if set, fails while they may not grow.
	TempDir   string
	TempSpace func() error
	// SharesRebuilds spreads the stripes of a rebuild over their hosts. Otherwise each falls to the host of its first piece.
	SharesRebuilds bool
	// Seen, if set, is shown each local piece that ListPieces or a comparison of whole disks
	// reads. It must not block.
	Seen func(ashlar.DiskID, segment.Info)
	// LastDataCheck returns when the last complete data check ended, zero if that is not known.
	// Nil: there is no data check, and all stripes are compared once in a Period.
	LastDataCheck func(context.Context) time.Time
	// Ours, if set, is given the stripes for which only this host is responsible, whenever all are
	// compared in place of a data check. It may take its time, and may not keep the slice.
	Ours func(context.Context, []Held)
	// Settle is the age from which a stripe is compared, Period the interval of the data check.
	// Zero means the default.
	Settle, Period time.Duration
	// PiecesPerSecond limits a comparison in place of a data check. Zero means the default.
	PiecesPerSecond int
	Log             *slog.Logger
	// FS holds Dir; nil is the operating system's.
	FS vfs.FS

	// For tests; zero: confirmAfter, time.Now.
	confirm time.Duration
	now     func() time.Time
}

// Held is a piece on a local disk.
type Held struct {
	wire.PieceID
	Disk    ashlar.DiskID
	Code    ashlar.Code
	Bytes   uint32 // of the stripe
	Written time.Time
}

// Stats counts since the start, except for Owed and LastFull.
type Stats struct {
	// Asked counts the pieces asked for, Missing those that were not there.
	Asked, Missing uint64
	// Owed is the number of online disks with a pending check.
	Owed int
	// LastFull is when all stripes were last compared, here or by the data check; zero: never.
	LastFull time.Time
}

// Roll is the consistency check of one host. It is safe for concurrent use.
type Roll struct {
	cfg        Config
	newBacklog chan struct{} // of capacity 1
	untried    int           // the stripes that waited when the feeder last looked
	pace       pace          // of compareFills
	watch      stall.Watch   // of the goroutine of Run

	kept map[ashlar.StripeID]bool // belongs to comparePending

	mu struct {
		sync.Mutex
		logs      map[ashlar.DiskID]Log
		recent    recent
		late      []Held
		state     state
		seen      *topology.Map // the newest map whose events are in state
		fills     map[fillKey]*fill
		worklists []*worklist
		removals  map[ashlar.DiskID]uint64        // how often each local disk was removed
		closed    map[ashlar.DiskID]ashlar.HostID // the removed disks that are not back, with their host at the time
		// overtaken has the young pieces that arrived after a comparison of the stripes until comparedUntil began.
		overtaken     []Held
		comparedUntil time.Time

		bases   map[*topology.Group]basis
		basesOf *topology.Map // nil after a change of logs
	}
	checked        atomic.Uint64 // epoch
	asked, missing atomic.Uint64
}

// New returns a consistency check without disks. It reads the pending checks from Dir.
func New(cfg Config) *Roll {
	cfg.Settle, cfg.Period = cmp.Or(cfg.Settle, DefaultSettle), cmp.Or(cfg.Period, DefaultPeriod)
	cfg.PiecesPerSecond = cmp.Or(cfg.PiecesPerSecond, DefaultPiecesPerSecond)
	cfg.confirm = cmp.Or(cfg.confirm, confirmAfter)
	cfg.Log, cfg.FS = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler)), cmp.Or(cfg.FS, vfs.Default)
	if cfg.now == nil {
		cfg.now = time.Now
	}
	if cfg.Seen == nil {
		cfg.Seen = func(ashlar.DiskID, segment.Info) {}
	}
	r := &Roll{cfg: cfg, newBacklog: make(chan struct{}, 1), kept: map[ashlar.StripeID]bool{}}
	r.mu.logs = map[ashlar.DiskID]Log{}
	r.mu.removals = map[ashlar.DiskID]uint64{}
	r.mu.closed = map[ashlar.DiskID]ashlar.HostID{}
	r.mu.recent.since = cfg.now()
	r.mu.state = r.load()
	return r
}

// Add includes the pieces of a local disk.
func (r *Roll) Add(id ashlar.DiskID, log Log) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.logs[id] = log
	delete(r.mu.closed, id)
	r.mu.basesOf = nil
}

// Remove excludes a disk. A comparison of its pieces may still be in progress.
func (r *Roll) Remove(id ashlar.DiskID) {
	m := r.cfg.Maps()
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.Formed() && r.mu.logs[id] != nil {
		if d, _ := m.DiskByID(id); d != nil {
			r.mu.closed[id] = d.Host
		}
	}
	delete(r.mu.logs, id)
	r.mu.removals[id]++
	r.mu.basesOf = nil
}

// Checked is the newest epoch at which no online disk had a pending check: repair knows of every
// piece that was forgotten before it.
func (r *Roll) Checked() ashlar.Epoch { return ashlar.Epoch(r.checked.Load()) }

// Stats returns the counters.
func (r *Roll) Stats() Stats {
	m := r.cfg.Maps()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Stats{Asked: r.asked.Load(), Missing: r.missing.Load()}
	s.LastFull = latest(r.mu.state.LastFallback, r.mu.state.LastDataCheck)
	if m != nil {
		s.Owed = len(r.pendingLocked(m))
	}
	return s
}

// Run compares until ctx ends.
func (r *Roll) Run(ctx context.Context) {
	ctx = ashlar.WithIOClass(ctx, ashlar.IORepair)
	var wg sync.WaitGroup
	wg.Go(func() { r.runFallback(ctx) })
	wg.Go(func() { r.feedRepair(ctx) })
	defer r.closeWorklists()
	defer wg.Wait()
	defer r.save()
	var saved, nextPending, nextLate time.Time
	for range loop.Ticks(ctx, pollEvery) {
		m := r.cfg.Maps()
		if !m.Formed() {
			continue
		}
		r.watch.Step()
		now := time.Now()
		changed := r.noteEvents(m, now)
		if now.After(nextPending) && r.pendingDue(m, now) {
			waited := r.comparePending(ctx, m, now)
			nextPending, changed = time.Now().Add(max(retryPause, restFactor*(time.Since(now)-waited))), true
		}
		if now.After(nextLate) && r.compareLate(ctx, m, now) {
			nextLate = time.Now().Add(retryPause)
		}
		r.compareFills(ctx, m, now)
		if changed || now.Sub(saved) >= saveEvery {
			r.save()
			saved = now
		}
		r.watch.Rest()
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
