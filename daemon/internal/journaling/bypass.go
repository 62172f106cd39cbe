package journaling

// A bypass marker tells a recovery that responses were given without the journal (see package journal).

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// bypass names a marker: a session, and the first stripe of the record that it could not write.
type bypass struct {
	session uint64
	part    uint32
}

// bypassWait is how long deletes wait for a marker. They must continue without one, because nothing else frees space.
const bypassWait = 30 * time.Second

// bypassPauses separate the retries of a marker. An attempt that fails can still take space of tombstones on some disks.
var bypassPauses = ashlar.Backoff{Min: time.Second, Max: 10 * time.Minute}

// bypassRetry says when a marker is tried again.
type bypassRetry struct {
	epoch    ashlar.Epoch
	attempts int
	next     time.Time
}

// begin reports whether an attempt is due, and counts it. A new map ends the pause, because a disk may have returned.
func (r *bypassRetry) begin(epoch ashlar.Epoch) bool {
	if epoch == r.epoch && time.Now().Before(r.next) {
		return false
	}
	r.epoch, r.next = epoch, time.Now().Add(bypassPauses.Pause(r.attempts))
	r.attempts++
	return true
}

// prepareBypass leaves evidence for a recovery, and reports whether deletes may be acknowledged without the
// journal. The disks have been full since the given time.
func (s *session) prepareBypass(ctx context.Context, since time.Time) bool {
	inTime := s.deleteWitness(ctx)
	err := s.writeBypass(ctx)
	overdue := time.Since(since) >= bypassWait
	if !inTime { // a slow disk may keep the witness
		return err == nil || overdue
	}
	// Waiting does not help if a disk rejects the marker as Full: its reserve is lost.
	if err == nil || ashlar.Is(err, ashlar.Full) {
		return true
	}
	return overdue || s.witnessIsGone(ctx)
}

// writeBypass writes the marker for the next record.
func (s *session) writeBypass(ctx context.Context) error {
	b := bypass{s.id, s.head.last().End}
	if !slices.Contains(s.bypasses, b) { // even a write that fails can leave copies
		s.bypasses = append(s.bypasses, b)
	}
	owner := ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: journal.BypassKey(s.l.Shard(), b.session), Part: b.part}
	err := s.writeEmpty(ctx, owner, callMax)
	s.bypassFailed = err != nil
	if err != nil {
		s.log.Debug("journal: the bypass marker is not written", "error", err)
		return err
	}
	if b.part == 0 { // otherwise each restart on full disks would add a marker
		s.bypasses = append(s.bypasses, bypass{session: s.previous})
	}
	s.deleteBypassesBefore(ctx, b.part)
	return nil
}

// deleteBypassesBefore deletes the markers that the record or the marker at a stripe has replaced. Copies that
// remain are harmless, and the orphan search frees them once a later session has a record.
func (s *session) deleteBypassesBefore(ctx context.Context, part uint32) {
	var kept []bypass
	for _, b := range s.bypasses {
		if b.session == s.id && b.part >= part {
			kept = append(kept, b)
			continue
		}
		stripe := s.emptyStripe(journal.BypassKey(s.l.Shard(), b.session), b.part)
		s.jobs.Go(func() { s.w.deleteEverywhere(ctx, stripe) })
	}
	s.bypasses = kept
}

// deleteEverywhere deletes a stripe from all online disks. DeleteStripes would leave it on handoff disks.
func (w *Writer) deleteEverywhere(ctx context.Context, stripe ashlar.Stripe) {
	m := w.cfg.Maps()
	for n, d := range m.Disks {
		ctx, cancel := context.WithTimeout(ctx, callMax)
		host, pieces, err := w.piecesOn(ctx, m, topology.DiskNum(n), stripe)
		for _, id := range pieces {
			err = errors.Join(err, host.DeletePiece(ctx, d.ID, m.Epoch, id))
		}
		cancel()
		if err != nil {
			w.cfg.Log.Debug("journal: a disk may keep a bypass marker", "disk", d.Name, "error", err)
		}
	}
}

// witnessIsGone reports whether every disk confirms that it has no copy of the witness. No marker is needed then.
// A disk that is marked out counts too, because it can keep a copy.
func (s *session) witnessIsGone(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	m, stripe := s.w.cfg.Maps(), s.emptyStripe(journal.WitnessKey(s.l.Shard()), 0)
	for n := range m.Disks {
		if _, pieces, err := s.w.piecesOn(ctx, m, topology.DiskNum(n), stripe); err != nil || len(pieces) > 0 {
			return false
		}
	}
	return true
}

// piecesOn returns the host of a disk, and the pieces of a stripe that the disk has.
func (w *Writer) piecesOn(ctx context.Context, m *topology.Map, n topology.DiskNum, stripe ashlar.Stripe) (wire.Pieces, []wire.PieceID, error) {
	if !m.Live(n) {
		return nil, nil, errors.New("the disk is offline")
	}
	host, err := w.cfg.Dial(m.Disks[n].Host)
	if err != nil {
		return nil, nil, err
	}
	var all []wire.PieceID
	for i := range stripe.Code.Pieces() {
		all = append(all, wire.PieceID{Stripe: stripe.ID, Index: uint8(i)})
	}
	has, err := host.HasPieces(ctx, m.Disks[n].ID, all)
	if err != nil {
		return nil, nil, err
	}
	return host, slices.DeleteFunc(all, func(id wire.PieceID) bool { return !has[id.Index] }), nil
}
