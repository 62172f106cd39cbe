// Package repair makes missing pieces again: those that a stripe lacked when it
// was acknowledged, and those that a read found lost or changed.
//
// The queue is a small Pebble store of this host, one row for each piece, and
// the same in memory. The worker goes through it in rounds, stripes with the
// most missing pieces first, several at once (round.go). For a piece whose disk is up it
//
//	reads it     whole and verified: it may have arrived late, and a bit that
//	             flipped on the way is no reason to write
//	reads k others, rebuilds it, puts it, reads it back and compares (see work.readsBack)
//	looks again  that the stripe still stands: a stripe deleted meanwhile must
//	             not leave the piece behind, unless it may be an upload in progress
//
// and only then forgets it. A piece whose disk is down waits. One that the disk before
// still has, while its seat is being filled, is not missing: it will be brought, and is
// made again only if it cannot be read there. One whose disk is full goes to a handoff disk (handoff.go).
// One that is on a handoff disk stays queued until it is at its position, so that health knows where it is
// (samples.go).
//
// Slow, failing and read-only disks are the last sources. With fewer than k good pieces, the readable parts
// of damaged ones are combined (salvage.go), and every disk of the cluster is asked for others.
// If that does not help it was deleted or is lost: the metadata is asked which (judge.go).
// A short stripe that is still in use is tried once more, with its padding as a source (padding.go).
// What was deleted leaves the queue; what is lost stays, is counted as unreadable with
// its object, and is tried again, for a disk may come back. (A delete that takes the
// piece's place before it is put and its sources after the last look leaves the piece
// behind: an orphan, which the comparison of disks with their owners finds.) Rounds follow
// each other with growing pauses until something new is queued or the map changes. Bytes
// read and written may have a budget (budget.go).
//
// Losing the queue loses no data and is tolerated: rows are written without
// waiting for the disk (a crash can lose those since the last Flush), and a
// row beyond QueueMax is dropped and counted. A stripe that lacks a piece
// without a row is found by the consistency check, the data check, or its reads.
// The pieces of a lost disk are not all queued at once: the consistency check adds them as the queue empties.
//
//	row     stripe id (16) | piece (1)
//	value   version (1) = 1 | k, m (1, 1) | stripe bytes (4) | bucket (16) |
//	        part (4) | offset (8) | written, Unix ns (8) | key       little-endian
package repair

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/time/rate"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/locate"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/internal/pebblecompact"
	"ashlar/internal/pebbledir"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// QueueMax bounds the pieces that wait, in memory and on disk.
	QueueMax = 200_000
	// DefaultBytesPerSecond bounds what repair reads and writes.
	DefaultBytesPerSecond = 64 * ashlar.MiB

	pauseMin = time.Second
	pauseMax = 30 * time.Second
	mapPoll  = 250 * time.Millisecond // how often a pause looks for a new map
	// gapMin is the least between two rounds; looking through a long queue earns
	// a gap gapFactor times as long, so that waiting pieces cost little.
	gapMin    = 50 * time.Millisecond
	gapFactor = 20
	callMax   = 30 * time.Second // one read or write of a piece
	stripeMax = 5 * time.Minute  // one stripe, waiting for its budget included
)

// Config is what the queue needs of its host.
type Config struct {
	// Dir is made if it is not there, and owned by the queue alone.
	Dir string
	// Maps and Dial are those of the coordinator.
	Maps func() *topology.Map
	Dial func(ashlar.HostID) (wire.Pieces, error)
	// Memory pays for the pieces of the stripes under repair: k + missing
	// pieces of one stripe must fit.
	Memory *buffer.Share
	// BytesPerSecond bounds reads and writes together. Zero means the default.
	BytesPerSecond int
	// Busy reports whether clients use this host now. Nil: they never do.
	Busy func() bool
	// Refers reports whether the metadata still refers to a stripe, and names the
	// object for people. Nil: a stripe that lacks more pieces than the parity counts as
	// deleted.
	Refers func(context.Context, ashlar.StripeID, ashlar.Owner) (object string, refers bool, err error)
	// MayFree fails while the stripes of a key are kept although no row refers to them. They are then
	// repaired like any others. Nil: none are kept.
	MayFree func(ctx context.Context, bucket ashlar.BucketID, key string) error
	// MoverSkips reports whether a stripe is an orphan, whose pieces no mover brings to their positions. Unlike
	// Refers, it knows which stripes the journal needs. Nil: none is.
	MoverSkips func(ctx context.Context, id ashlar.StripeID, owner ashlar.Owner, written time.Time) bool
	// Owner finds out whose a stripe is that has no readable record. It does not block:
	// looked is false until it knows. Nil: nobody knows.
	Owner func(ashlar.StripeID) (owner ashlar.Owner, refers, looked bool)
	// ReplaceJournal is called for a stripe of the metadata journal that is damaged beyond repair. It may be nil.
	ReplaceJournal func(context.Context, ashlar.StripeID) error
	Log            *slog.Logger
	// FS holds Dir; nil is the operating system's. Values, if set, gives the worker's context
	// its values.
	FS     vfs.FS
	Values context.Context
	// Pebble, if set, may change the options of the store.
	Pebble func(*pebble.Options)
}

// Stats counts since the queue was opened, but for Queued, which is now.
type Stats struct {
	// Queued is the number of pieces that wait.
	Queued uint64
	// Repaired pieces were rebuilt and are durable; Present ones turned out
	// to be there; Gone ones belong to stripes that were deleted.
	Repaired, Present, Gone uint64
	// Failed counts attempts; the piece stays queued. Dropped pieces did not
	// fit the queue.
	Failed, Dropped uint64
	// CheckEpoch is the least epoch with which a data check must begin to find the pieces that Add has dropped.
	// It is zero until the queue has overflowed and is half empty again.
	CheckEpoch ashlar.Epoch
	// Bytes were written by repairs.
	Bytes uint64
	// Unreadable stripes have fewer good pieces than they need, now. Objects names up to
	// ObjectsMax of those that they belong to.
	Unreadable uint64
	Objects    []string
	// UnreadableIDs has a digest of some of them, so that several hosts' reports can be joined.
	UnreadableIDs []uint64
	// Survives is what the worst stripe on the queue can still lose under the newest map; nil
	// if nothing waits.
	Survives *health.Survival
}

// ObjectsMax bounds the objects that are named.
const ObjectsMax = 10

// Queue holds missing pieces and the worker that makes them again. It is safe
// for concurrent use.
type Queue struct {
	cfg    Config
	find   *locate.Finder
	db     *pebble.DB
	dir    *pebbledir.Dir
	limit  *rate.Limiter
	cancel context.CancelFunc
	done   chan struct{} // closed when the worker has ended
	wake   chan struct{} // of capacity 1: something was queued
	doubt  chan struct{} // of capacity 1: a stripe at risk is to be looked up in the metadata

	flushNow    chan struct{} // of capacity 1: somebody waits for nextFlush
	flusherDone chan struct{} // closed when the flusher has ended
	nextFlush   atomic.Pointer[flush]

	unlimited     atomic.Bool
	noLookupUntil atomic.Int64 // Unix ns; see work.orphaned

	full stall.Watch // expects a piece to leave once Take has rejected one

	mu struct { // guards the rows on disk as well
		sync.Mutex
		stripes map[ashlar.StripeID]*job
		pieces  int
		closed  bool
		// unreadable names the objects of stripes that cannot be rebuilt now.
		unreadable map[ashlar.StripeID]string
		risk       risk
		waiting    waiting
		handedOff  handedOffPieces
		overflowed bool // Add has dropped a piece that checkEpoch does not cover yet
		checkEpoch ashlar.Epoch
	}
	stats struct {
		repaired, present, gone, failed, dropped, bytes atomic.Uint64
	}
}

// job is what is known about a stripe that lacks pieces.
type job struct {
	missed  stripe.Missed // of any of them; Index is meaningless
	missing [ashlar.PiecesMax]bool
	count   int
	// After a failure the stripe rests until next, for longer each time.
	next     time.Time
	failures int
	weight   weight
	impasse  impasse
	parking  parking
	set      diskSet // zero unless missing pieces are known to be on handoff disks
	tooFew   bool    // the last attempt that read the stripe could not rebuild it
}

// Open opens or makes the queue in Dir and starts its worker.
func Open(cfg Config) (*Queue, error) {
	if cfg.BytesPerSecond == 0 {
		cfg.BytesPerSecond = DefaultBytesPerSecond
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	cfg.FS = cmp.Or(cfg.FS, vfs.Default)
	q := &Queue{
		cfg: cfg, find: locate.NewFinder(cfg.Maps, cfg.Dial), done: make(chan struct{}), wake: make(chan struct{}, 1), doubt: make(chan struct{}, 1),
		limit:    rate.NewLimiter(rate.Limit(cfg.BytesPerSecond), cfg.BytesPerSecond),
		flushNow: make(chan struct{}, 1), flusherDone: make(chan struct{}),
	}
	q.nextFlush.Store(newFlush())
	if info, err := cfg.FS.Stat(cfg.Dir); err == nil && !info.IsDir() {
		_ = cfg.FS.Remove(cfg.Dir) // if it stays, Hold fails
	}
	var err error
	if q.dir, err = pebbledir.Hold(cfg.FS, cfg.Dir); err != nil {
		return nil, ashlar.E("repair: open", cfg.Dir, ashlar.Unavailable, err)
	}
	if err := q.openStore(); err != nil {
		// The list is expendable: whoever misses a piece is asked again.
		cfg.Log.Error("repair: the queue cannot be read and is reset; every piece is checked within a day", "dir", cfg.Dir, "error", err)
		if err = q.dir.Empty(); err == nil {
			err = q.openStore()
		}
		if err != nil {
			return nil, ashlar.E("repair: open", cfg.Dir, ashlar.Unavailable, errors.Join(err, q.dir.Lock.Close()))
		}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(cmp.Or(cfg.Values, context.Background())))
	q.cancel = cancel
	go q.run(ctx)        // ended and awaited by Close
	go q.runFlusher(ctx) // likewise
	return q, nil
}

// openStore opens the store and reads all of it.
func (q *Queue) openStore() error {
	q.mu.waiting = waiting{}
	q.mu.handedOff = handedOffPieces{stripes: map[diskSet]int{}, samples: map[diskSet]*sample{}}
	q.mu.stripes, q.mu.unreadable, q.mu.pieces = map[ashlar.StripeID]*job{}, map[ashlar.StripeID]string{}, 0
	opts := &pebble.Options{
		FS: q.cfg.FS, Lock: q.dir.Lock, MemTableSize: ashlar.MiB, CacheSize: ashlar.MiB, MaxOpenFiles: 32, Logger: quiet{},
		// Named, so that a newer Pebble does not lock the release before out.
		FormatMajorVersion: pebble.FormatValueSeparation,
		EventListener: &pebble.EventListener{DataCorruption: func(info pebble.DataCorruptionInfo) { // the default ends the process
			q.cfg.Log.Error("repair: the queue is damaged; the next start resets it", "file", info.Path, "error", info.Details)
		}},
	}
	pebblecompact.Schedule(opts)
	if q.cfg.Pebble != nil {
		q.cfg.Pebble(opts)
	}
	db, err := pebble.Open(q.cfg.Dir, opts)
	if err != nil {
		return err
	}
	q.db = db
	if err := q.load(); err != nil {
		return errors.Join(err, db.Close())
	}
	return nil
}

// quiet keeps Pebble from logging by itself; its errors come back from calls.
type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(format string, args ...any) {
	panic("repair: " + fmt.Sprintf(format, args...)) // Pebble cannot go on, and says so
}

// load fills the memory from the rows. A row that cannot be read is dropped.
func (q *Queue) load() error {
	it, err := q.db.NewIter(nil)
	if err != nil {
		return err
	}
	for ok := it.First(); ok; ok = it.Next() {
		m, good := decode(it.Key(), it.Value())
		if !good {
			q.cfg.Log.Warn("repair: a row of the queue is damaged and dropped", "row", it.Key())
			if err := q.db.Delete(it.Key(), pebble.NoSync); err != nil {
				return errors.Join(err, it.Close())
			}
			continue
		}
		q.noteLocked(m) // nobody else is here yet
	}
	return it.Close()
}

// noteLocked files a piece in memory and reports whether it is new.
func (q *Queue) noteLocked(m stripe.Missed) bool {
	j := q.mu.stripes[m.Stripe]
	if q.mu.closed || int(m.Index) >= min(m.Code.Pieces(), ashlar.PiecesMax) || j != nil && j.missing[m.Index] {
		return false
	}
	if q.mu.pieces >= QueueMax {
		q.stats.dropped.Add(1)
		return false
	}
	if j == nil {
		j = &job{missed: m}
		j.missed.HandedOff = ""
		q.mu.stripes[m.Stripe] = j
	}
	j.missing[m.Index] = true
	q.mu.waiting.add(m.Stripe, m.Index, 1)
	j.count++
	j.impasse.epoch = 0
	j.parking = parking{}
	j.weight.epoch = 0
	q.mu.pieces++
	return true
}

// Add queues a missing piece. It does not block on any disk, and a piece that
// is queued already is not queued twice. It fits stripe.Config.Missed.
// If the queue is full, it drops the piece, and later asks for a data check (Stats.CheckEpoch).
func (q *Queue) Add(m stripe.Missed) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.takeLocked(m) && q.mu.pieces >= QueueMax {
		q.mu.overflowed = true
	}
}

// Take is Add for a caller that tries again. It tells whether the piece is on the queue now.
func (q *Queue) Take(m stripe.Missed) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.takeLocked(m)
	if taken || q.mu.pieces < QueueMax {
		return taken
	}
	// A piece for an offline disk would only wait in the queue, and the status names that disk.
	if now := q.cfg.Maps(); now.Formed() && now.Seat(m.Stripe, int(m.Index)).Live {
		q.full.Expect()
	}
	return false
}

// Stalled reports whether a check has waited too long for capacity: Take has rejected a piece for an online disk,
// and none has left since.
func (q *Queue) Stalled() bool { return q.full.Why() != "" }

func (q *Queue) takeLocked(m stripe.Missed) bool {
	if q.noteLocked(m) {
		q.storeLocked(m)
		loop.Wake(q.wake)
	}
	j := q.mu.stripes[m.Stripe]
	if j == nil || int(m.Index) >= len(j.missing) || !j.missing[m.Index] {
		return false
	}
	switch disk, handedOff := m.HandedOff.Disk(int(m.Index)); {
	case !handedOff:
		j.parking = parking{} // the report may be of damage on the handoff disk
	case j.failures == 0 && !q.mu.closed: // otherwise an attempt knows better
		q.setHandedOffLocked(j, j.set.handedOff.With(int(m.Index), disk))
		if j.set.handedOff == m.HandedOff {
			q.leaveToSampleLocked(j)
		}
	}
	return true
}

func (q *Queue) storeLocked(m stripe.Missed) {
	row, value := encode(m)
	if err := q.db.Set(row, value, pebble.NoSync); err != nil {
		q.cfg.Log.Warn("repair: a piece is queued in memory only", "stripe", m.Stripe, "piece", m.Index, "error", err)
	}
}

// forget takes a piece off the queue.
func (q *Queue) forget(id wire.PieceID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.forgetLocked(id)
}

func (q *Queue) forgetLocked(id wire.PieceID) {
	if q.mu.closed { // a request may outlast Close
		return
	}
	if j := q.mu.stripes[id.Stripe]; j != nil && j.missing[id.Index] {
		j.missing[id.Index] = false
		q.setHandedOffLocked(j, j.set.handedOff.Without(int(id.Index)))
		q.mu.waiting.add(id.Stripe, id.Index, -1)
		q.mu.pieces--
		j.weight.epoch = 0
		if j.count--; j.count == 0 {
			delete(q.mu.stripes, id.Stripe)
		}
		delete(q.mu.unreadable, id.Stripe)
		q.endOverflowLocked()
		q.full.Rest()
	}
	row, _ := encode(stripe.Missed{PieceID: id})
	if err := q.db.Delete(row, pebble.NoSync); err != nil {
		q.cfg.Log.Warn("repair: a finished piece stays on disk", "stripe", id.Stripe, "piece", id.Index, "error", err)
	}
}

// endOverflowLocked asks for a data check once the queue has capacity for the pieces that Add has dropped.
func (q *Queue) endOverflowLocked() {
	if !q.mu.overflowed || q.mu.pieces > QueueMax/2 {
		return
	}
	if m := q.cfg.Maps(); m.Formed() {
		q.mu.overflowed, q.mu.checkEpoch = false, m.Epoch+1
	}
}

// Stats returns the counters.
func (q *Queue) Stats() Stats {
	s := &q.stats
	q.mu.Lock()
	defer q.mu.Unlock()
	return Stats{
		Unreadable: uint64(len(q.mu.unreadable)), Objects: q.objectsLocked(), UnreadableIDs: q.idsLocked(), Survives: q.weighLocked(),
		Queued: uint64(q.mu.pieces), Repaired: s.repaired.Load(), Present: s.present.Load(), Gone: s.gone.Load(),
		Failed: s.failed.Load(), Dropped: s.dropped.Load(), Bytes: s.bytes.Load(), CheckEpoch: q.mu.checkEpoch,
	}
}

// Close ends the worker, whose piece under way stays queued, and closes the store.
func (q *Queue) Close() error {
	q.cancel()
	<-q.done
	<-q.flusherDone
	q.find.Close()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.closed {
		return nil
	}
	q.mu.closed = true
	if err := errors.Join(q.db.Close(), q.dir.Lock.Close()); err != nil {
		return ashlar.E("repair: close", q.cfg.Dir, ashlar.Unavailable, err)
	}
	return nil
}

const valueBytes = 1 + 2 + 4 + 16 + 4 + 8 + 8

func encode(m stripe.Missed) (row, value []byte) {
	row = append(append(make([]byte, 0, 17), m.Stripe[:]...), m.Index)
	value = append(make([]byte, 0, valueBytes+len(m.Owner.Key)), 1, m.Code.K, m.Code.M)
	value = binary.LittleEndian.AppendUint32(value, m.StripeBytes)
	value = append(value, m.Owner.Bucket[:]...)
	value = binary.LittleEndian.AppendUint32(value, m.Owner.Part)
	value = binary.LittleEndian.AppendUint64(value, m.Owner.Offset)
	written := int64(0)
	if !m.Written.IsZero() {
		written = m.Written.UnixNano()
	}
	value = binary.LittleEndian.AppendUint64(value, uint64(written))
	return row, append(value, m.Owner.Key...)
}

func decode(row, value []byte) (m stripe.Missed, ok bool) {
	if len(row) != 17 || len(value) < valueBytes || value[0] != 1 {
		return m, false
	}
	copy(m.Stripe[:], row)
	m.Index = row[16]
	m.Code = ashlar.Code{K: value[1], M: value[2]}
	m.StripeBytes = binary.LittleEndian.Uint32(value[3:])
	copy(m.Owner.Bucket[:], value[7:])
	m.Owner.Part = binary.LittleEndian.Uint32(value[23:])
	m.Owner.Offset = binary.LittleEndian.Uint64(value[27:])
	if ns := int64(binary.LittleEndian.Uint64(value[35:])); ns != 0 {
		m.Written = time.Unix(0, ns)
	}
	m.Owner.Key = string(value[valueBytes:])
	return m, m.Code.K > 0 && m.Code.Pieces() <= ashlar.PiecesMax && int(m.Index) < m.Code.Pieces()
}
