// Package piece is this host's disks as coordinators see them: it finds the log
// of the disk that a request names and puts, gets and deletes one piece there.
//
// It adds two things to a log. The set of disks changes while the host runs (a
// disk fails and is fenced, is revived, is claimed), and a request about a disk
// that is not here must say so at once. And a put or a delete whose sender has not
// seen that the group was moved is refused as Stale: only so can a disk that left a
// group be sure that no newer piece of it is written there. A read is served from
// whatever map it comes, because pieces never change; it is Stale if the disk does
// not have the piece, so that its reader learns where else to look.
//
//	put, delete {disk, epoch, stripe} ──► epoch ≥ group.Moved? ──► log of the disk
//	read        {disk, epoch, stripe} ──► has it, or epoch ≥ group.Moved? ──► log
//
// Bytes come back verified: the log checks every cell that it reads. Bytes that
// came over a network were verified by the wire when they arrived.
package piece

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Log is what the store needs of the log on a disk; *segment.Log has it.
type Log interface {
	// Append returns nil when the record is durable. It borrows Data.
	Append(ctx context.Context, rec *segment.Record) error
	// ReadAt fills dst with verified bytes of the piece from off on.
	ReadAt(ctx context.Context, key segment.Key, dst []byte, off int64) error
	// Delete returns nil when the absence is durable.
	Delete(ctx context.Context, key segment.Key) error
	Has(key segment.Key) bool
	// Describe returns the record without its data, read from the device.
	Describe(ctx context.Context, key segment.Key) (segment.Record, error)
}

// summingLog is a Log that also returns the CRC-32C of what it reads.
type summingLog interface {
	ReadSummed(ctx context.Context, key segment.Key, dst []byte, off int64) (uint32, error)
}

// batchingLog is a Log that looks for many keys faster than for one after the other.
type batchingLog interface {
	HasEach(keys []segment.Key) []bool
}

var (
	_ summingLog  = (*segment.Log)(nil)
	_ batchingLog = (*segment.Log)(nil)
)

// Store is the disks of one host. It implements wire.Pieces and is safe for
// concurrent use.
type Store struct {
	maps   func() *topology.Map
	owners Owners
	// Stored, if set before the store is used, is told of every piece that a disk
	// took. It must not block, and may not keep Data.
	Stored func(*wire.Piece)
	// Releasing, if set before the store is used, reports whether a piece is about to be
	// deleted from a disk. HasPieces denies such a piece.
	Releasing func(ashlar.DiskID, wire.PieceID) bool
	// Deleting, if set before the store is used, is called before a piece is deleted.
	Deleting func(context.Context, wire.Pieces, wire.PieceRange)

	mu    sync.RWMutex
	disks map[ashlar.DiskID]Log // nil: known, but not serving
}

var _ wire.Pieces = (*Store)(nil)

// NewStore returns a store without disks. Maps returns the newest map seen, nil
// if there is none yet.
func NewStore(maps func() *topology.Map) *Store {
	return &Store{maps: maps, disks: map[ashlar.DiskID]Log{}}
}

// Add makes the store serve the disk from the log, in place of the one before.
func (s *Store) Add(id ashlar.DiskID, log Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disks[id] = log
}

// Remove stops serving the disk: requests that come later are Unavailable.
// Requests under way go on; closing the log ends them.
func (s *Store) Remove(id ashlar.DiskID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.disks[id]; ok {
		s.disks[id] = nil
	}
}

func (s *Store) disk(op string, id ashlar.DiskID) (Log, error) {
	s.mu.RLock()
	log, known := s.disks[id]
	s.mu.RUnlock()
	switch {
	case !known:
		return nil, ashlar.E(op, "disk="+id.String(), ashlar.NotFound, fmt.Errorf("the disk is not on this host"))
	case log == nil:
		return nil, ashlar.E(op, "disk="+id.String(), ashlar.Unavailable, fmt.Errorf("the disk is out of service"))
	}
	return log, nil
}

// enter refuses a change that was asked for under a map older than the one that
// moved the stripe's group, and finds the disk's log.
func (s *Store) enter(op string, disk ashlar.DiskID, epoch ashlar.Epoch, stripe ashlar.StripeID) (Log, error) {
	stale, err := s.stale(op, epoch, stripe)
	switch {
	case err != nil:
		return nil, err
	case stale != nil:
		return nil, stale
	}
	return s.disk(op, disk)
}

// enterRead is enter for a read: a disk that has the piece serves it under any map.
func (s *Store) enterRead(op string, r wire.PieceRange) (Log, error) {
	if r.Stripe.IsJournal() && s.maps().Laid() && s.maps().Restore.Importing { // a restore reads the journal that it replaces
		return s.disk(op, r.Disk)
	}
	stale, err := s.stale(op, r.Epoch, r.Stripe)
	if err != nil {
		return nil, err
	}
	log, err := s.disk(op, r.Disk)
	if stale != nil && (err != nil || !log.Has(key(r.PieceID))) {
		return nil, stale
	}
	return log, err
}

// stale is what a request hears whose map is older than the one that moved the group.
func (s *Store) stale(op string, epoch ashlar.Epoch, stripe ashlar.StripeID) (stale, err error) {
	m := s.maps()
	if !m.Formed() {
		return nil, ashlar.E(op, "", ashlar.Unavailable, fmt.Errorf("this host has no map yet"))
	}
	if id, g := m.Group(stripe); epoch < g.Moved {
		stale = ashlar.E(op, fmt.Sprintf("group=%d", id), ashlar.Stale,
			fmt.Errorf("the group moved at epoch %d, the request is of epoch %d", g.Moved, epoch))
	}
	return stale, nil
}

// PutPiece implements wire.Pieces.
func (s *Store) PutPiece(ctx context.Context, p *wire.Piece) error {
	const op = "piece: put"
	log, err := s.enter(op, p.Disk, p.Epoch, p.Stripe)
	if err != nil {
		return err
	}
	owner, namesKey, err := s.storedOwner(ctx, p)
	if err != nil {
		return err
	}
	err = log.Append(ctx, &segment.Record{
		Key:         key(p.PieceID),
		Group:       p.Group,
		Code:        p.Code,
		StripeBytes: p.StripeBytes,
		Owner:       owner,
		NamesKey:    namesKey,
		Written:     p.Written,
		Data:        p.Data,
		Unawaited:   p.Unawaited,
	})
	if err == nil && s.Stored != nil {
		s.Stored(p)
	}
	return wrap(op, p.PieceID, err)
}

// GetPiece implements wire.Pieces.
func (s *Store) GetPiece(ctx context.Context, r wire.PieceRange, dst []byte) error {
	const op = "piece: get"
	log, err := s.enterRead(op, r)
	if err != nil {
		return err
	}
	summing, ok := log.(summingLog)
	if !ok {
		return wrap(op, r.PieceID, log.ReadAt(ctx, key(r.PieceID), dst, int64(r.Off)))
	}
	sum, err := summing.ReadSummed(ctx, key(r.PieceID), dst, int64(r.Off))
	if err == nil {
		wire.ReportSum(ctx, dst, sum)
	}
	return wrap(op, r.PieceID, err)
}

// DescribePiece implements wire.Pieces.
func (s *Store) DescribePiece(ctx context.Context, r wire.PieceRange) (wire.Piece, error) {
	const op = "piece: describe"
	log, err := s.enterRead(op, r)
	if err != nil {
		return wire.Piece{}, err
	}
	rec, err := log.Describe(ctx, key(r.PieceID))
	if err != nil {
		return wire.Piece{}, wrap(op, r.PieceID, err)
	}
	owner, encrypted := s.owners.Of(s.maps(), &rec)
	return wire.Piece{
		PieceID: r.PieceID, Disk: r.Disk, Epoch: r.Epoch, Group: rec.Group, Code: rec.Code,
		StripeBytes: rec.StripeBytes, Owner: owner, Encrypted: encrypted, Written: rec.Written,
	}, nil
}

// DeletePiece implements wire.Pieces.
func (s *Store) DeletePiece(ctx context.Context, disk ashlar.DiskID, epoch ashlar.Epoch, id wire.PieceID) error {
	const op = "piece: delete"
	log, err := s.enter(op, disk, epoch, id.Stripe)
	if err != nil {
		return err
	}
	if s.Deleting != nil {
		s.Deleting(ctx, s, wire.PieceRange{PieceID: id, Disk: disk, Epoch: epoch})
	}
	return wrap(op, id, log.Delete(ctx, key(id)))
}

// HasPieces implements wire.Pieces.
func (s *Store) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	const op = "piece: has"
	log, err := s.disk(op, disk)
	if err != nil {
		return nil, err
	}
	has := make([]bool, 0, len(ids))
	for some := range slices.Chunk(ids, hasBatch) {
		if err := ctx.Err(); err != nil {
			return nil, ashlar.E(op, "disk="+disk.String(), ashlar.Unavailable, err)
		}
		// In this order: the mark is removed after the delete.
		keys, releasing := make([]segment.Key, len(some)), make([]bool, len(some))
		for i, id := range some {
			keys[i], releasing[i] = key(id), s.Releasing != nil && s.Releasing(disk, id)
		}
		for i, stored := range hasEach(log, keys) {
			has = append(has, stored && !releasing[i])
		}
	}
	return has, nil
}

// hasBatch is how many pieces HasPieces looks for before it sees whether the caller still waits.
const hasBatch = 512

func hasEach(log Log, keys []segment.Key) []bool {
	if batching, ok := log.(batchingLog); ok && len(keys) > 1 {
		return batching.HasEach(keys)
	}
	has := make([]bool, len(keys))
	for i, key := range keys {
		has[i] = log.Has(key)
	}
	return has
}

func key(id wire.PieceID) segment.Key { return segment.Key{Stripe: id.Stripe, Piece: id.Index} }

func wrap(op string, id wire.PieceID, err error) error {
	if err == nil {
		return nil
	}
	return ashlar.E(op, key(id).String(), ashlar.KindOf(err), err)
}
