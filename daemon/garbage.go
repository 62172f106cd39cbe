package daemon

import (
	"context"
	"errors"
	"strings"
	"time"

	"ashlar"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/orphan"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// reportEvery is how often a host says what became of its garbage.
const reportEvery = 15 * time.Second

// searchOrphans configures the search. It looks at nothing before the data check
// hands stripes over, which is after the host was assembled.
func (h *Host) searchOrphans() orphan.Config {
	return orphan.Config{
		Store: h.rows, Referee: h.withJournal(),
		Shards: func() int { return len(h.place.Map().Shards) },
		Describe: func(ctx context.Context, disk ashlar.DiskID, id wire.PieceID) (wire.Piece, error) {
			m := h.place.Map()
			d, _ := m.DiskByID(disk)
			if d == nil {
				return wire.Piece{}, ashlar.E("orphan: describe", disk.String(), ashlar.Unavailable, errors.New("the disk is not in the map"))
			}
			pieces, err := h.disksOf(d.Host)
			if err != nil {
				return wire.Piece{}, err
			}
			return describeSparingly(ctx, m, func(ctx context.Context) (wire.Piece, error) {
				told, err := pieces.DescribePiece(ctx, wire.PieceRange{PieceID: id, Disk: disk, Epoch: m.Epoch})
				if ashlar.Is(err, ashlar.Corrupt) {
					return describeOther(ctx, m, h.registry.Pieces, id, err)
				}
				return told, err
			})
		},
		Referred: h.referred,
		Delete: func(ctx context.Context, id ashlar.StripeID, code ashlar.Code) error {
			return h.coord.DeleteStripe(ctx, id, code)
		},
		Restored: func() topology.Restore { return h.place.Map().Restore },
		Maps:     h.place.Map,
		Compared: h.compared,
		MayFree:  h.mayFree,
		Grace:    time.Duration(h.cfg.OrphanGrace), Confirm: time.Duration(h.cfg.OrphanConfirm), Log: h.log,
	}
}

var errKept = errors.New("replaced data is kept while a version of its key may be unreadable: see ashlar status")

// mayFree fails with Busy while the garbage of a key may be the last copy of one of its versions. It is
// not if all of them are readable, or if there is none. A zero bucket means that the key is not known.
//
// It is asked for each stripe without a row, so it looks up only a sample of a large key. That is enough:
// the orphans that a restore creates are found by a data check, long after the signs of the restore.
func (h *Host) mayFree(ctx context.Context, bucket ashlar.BucketID, key string) error {
	return h.mayFreeBy(ctx, h.referee, bucket, key)
}

func (h *Host) mayFreeBy(ctx context.Context, referee References, bucket ashlar.BucketID, key string) error {
	return h.keepUnless(ctx, referee, bucket, key, func(extents []ashlar.Extent) bool {
		d := h.depth(someIndexed)
		return survives(ctx, h.place.Map(), h.registry.Pieces, bucket, key, extents, d)
	})
}

// mayFreeTrash is mayFree for a trash entry, which can be due in the seconds between a restore and its
// first sign. So it looks up every stripe. For a large key that can outlast the deadline of ctx, and
// the entry would never be freed. That lookup ends with run instead; each of its calls has a timeout.
func (h *Host) mayFreeTrash(run, ctx context.Context, bucket ashlar.BucketID, key string) error {
	return h.keepUnless(ctx, h.referee, bucket, key, func(extents []ashlar.Extent) bool {
		return h.allSurvive(run, ctx, bucket, key, extents)
	})
}

func (h *Host) allSurvive(run, ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) bool {
	d := h.depth(allIndexed)
	if totalStripes(extents) <= stripesPerLookup {
		return survives(ctx, h.place.Map(), h.registry.Pieces, bucket, key, extents, d)
	}
	// A sign that arrives meanwhile may concern stripes that were already looked up.
	return survives(run, h.place.Map(), h.registry.Pieces, bucket, key, extents, d) && h.depth(d) == d
}

// clearsTrash reports whether some entries of one key may be freed, at a cost that does not depend on the
// key's history. While a restore is suspected it clears nothing, so that every version is looked up.
func (h *Host) clearsTrash(run, ctx context.Context, entries []trash.Entry) bool {
	if h.referee == nil || h.suspectsRestore() {
		return false
	}
	m := h.place.Map()
	extents, ok := h.referee.VersionsAround(ctx, entries, lastRecovery(m))
	return ok && h.allSurvive(run, ctx, entries[0].Bucket, entries[0].Key, extents) &&
		!h.suspectsRestore() && h.place.Map().Generation == m.Generation
}

// lastRecovery returns a time since which no recovery has joined two histories of the metadata, or zero if none has.
func lastRecovery(m *topology.Map) time.Time {
	switch {
	case m.Restore.Unfinished != (topology.Unfinished{}), m.Generation == 0 && !m.Restore.Run.IsZero():
		return time.Now()
	case m.Generation == 0:
		return time.Time{}
	}
	return time.UnixMicro(int64(m.Generation)) // a generation follows the clock
}

// keepUnless fails with Busy unless the extents of the key's versions survive.
func (h *Host) keepUnless(ctx context.Context, referee References, bucket ashlar.BucketID, key string, survive func([]ashlar.Extent) bool) error {
	if referee == nil || bucket == ashlar.JournalBucket() {
		return nil
	}
	kept := ashlar.E("free", key, ashlar.Busy, errKept)
	if bucket == (ashlar.BucketID{}) {
		if h.suspectsRestore() {
			return kept
		}
		return nil
	}
	extents, err := referee.VersionExtents(ctx, bucket, key)
	if err != nil {
		return err
	}
	if !survive(extents) {
		return kept
	}
	return nil
}

// depth returns the usual depth of a lookup, unless a restore is suspected.
func (h *Host) depth(usual depth) depth {
	if h.suspectsRestore() {
		return allReadable
	}
	return usual
}

// suspectsRestore reports whether the map shows that disks may have been set back, or may fail to show it.
func (h *Host) suspectsRestore() bool {
	m := h.place.Map()
	return health.KeepsReplaced(m) || h.signs.unseen(m, h.id, h.boot)
}

func (h *Host) lookForOrphans(ctx context.Context, all []rollcall.Held) { h.orphans.Look(ctx, all) }

// describeOther asks the other pieces of a stripe whose it is, one of which is damaged. It
// returns that damage only if every disk answered and none could tell.
func describeOther(ctx context.Context, m *topology.Map, dial func(ashlar.HostID) (wire.Pieces, error), damaged wire.PieceID, damage error) (wire.Piece, error) {
	_, group := m.Group(damaged.Stripe)
	for i := range group.Disks {
		at := m.Seat(damaged.Stripe, i)
		if i == int(damaged.Index) {
			continue
		}
		if !at.Live {
			return wire.Piece{}, ashlar.E("orphan: describe", at.Disk.String(), ashlar.Unavailable, errors.New("the disk is not up"))
		}
		host, err := dial(at.Host)
		if err != nil {
			return wire.Piece{}, err
		}
		id := wire.PieceID{Stripe: damaged.Stripe, Index: uint8(i)}
		told, err := host.DescribePiece(ctx, wire.PieceRange{PieceID: id, Disk: at.Disk, Epoch: m.Epoch})
		if err == nil || !ashlar.Is(err, ashlar.NotFound) && !ashlar.Is(err, ashlar.Corrupt) {
			return told, err
		}
	}
	return wire.Piece{}, damage
}

// trashBacklog returns the oldest backlog of the led shards, in whole seconds.
func (h *Host) trashBacklog() (report health.TrashBacklog) {
	w := h.trash.Load()
	if w == nil {
		return report
	}
	b, found := w.Behind()
	if !found || time.Since(b.Since) < time.Second {
		return report
	}
	report.Shard, report.For = b.Shard, time.Since(b.Since).Truncate(time.Second)
	if b.Err != nil {
		report.Error = strings.ToValidUTF8(b.Err.Error(), "?") // a heartbeat with other bytes cannot be sent
	}
	return report
}

// reportGarbage writes what was freed and found to the metadata until run ends.
func (h *Host) reportGarbage(run context.Context, worker *trash.Worker) {
	r := orphan.Report{
		Host: h.id, Name: h.cfg.Name, Started: time.Now().UTC(), TrashGrace: time.Duration(h.cfg.TrashGrace),
		OrphanGrace: time.Duration(h.cfg.OrphanGrace), OrphanConfirm: time.Duration(h.cfg.OrphanConfirm),
		WalkPeriod: time.Duration(h.cfg.MissingPeriod),
	}
	var last orphan.Report
	tick := ashlar.PollTicker(run, reportEvery)
	defer tick.Stop()
	for {
		t, o, c := worker.Stats(), h.orphans.Stats(), h.roll.Stats()
		r.TrashRows, r.TrashBytes, r.TrashHeld = t.Rows, t.Bytes, t.Held
		r.Looked, r.Candidates, r.Freed, r.FreedBytes, r.Spared = o.Looked, o.Candidates, o.Freed, o.Bytes, o.Spared
		r.Kept, r.KeptBytes = o.Kept, o.KeptBytes
		r.Missing, r.LastWalk = c.Missing, c.LastFull.UTC()
		if r != last && h.place.Map().Formed() {
			next := r
			next.At = time.Now().UTC()
			ctx, cancel := context.WithTimeout(run, reportEvery)
			if err := next.Write(ctx, h.rows); err == nil { // a report that is lost is written again
				last = r
			}
			cancel()
		}
		select {
		case <-run.Done():
			return
		case <-tick.C:
			tick.Reset(ashlar.PollPause(run, reportEvery))
		}
	}
}
