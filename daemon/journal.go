package daemon

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/journaling"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/replica"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// flushMax bounds how long a clean stop waits for the journal.
const flushMax = 2 * time.Second

// statusMax bounds how long a checkpoint waits for the status.
const statusMax = 10 * time.Second

// newJournal creates the writer of the metadata journal on the data disks. It returns the function that the
// replicas call when they become leaders.
func (h *Host) newJournal(pool *buffer.Pool) func(*replica.Tenure) {
	if h.noJournal {
		return nil
	}
	w := journaling.New(journaling.Config{
		Self: h.id, Maps: h.place.Map, MapChanged: h.place.Changed, Store: h.rows, Dial: h.disksOf, Stripes: h.coord,
		Replicas: h.metadata.Load, Counters: h.hostOf, Changed: h.place.BeatNow, HasSpace: h.hasSpace, Missing: h.missed, Pool: pool, Log: h.log,
		RefreshMap: h.place.Refresh, Copied: h.disks.copied.Load(),
	})
	h.journal.Store(w)
	return w.Lead
}

// hasSpace reports whether the status shows no placement group that is too full for a quorum.
func (h *Host) hasSpace(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, statusMax)
	defer cancel()
	st, err := h.place.RecentStatus(ctx)
	return err == nil && (st.Room == nil || st.Room.GroupsFull == st.Room.GroupsWithQuorum)
}

// compared fails until each disk that has returned has been compared with the shards. Its journal may show that
// a shard lacks rows.
func (h *Host) compared(ctx context.Context, m *topology.Map) error {
	if h.noJournal {
		return nil
	}
	return journaling.Compared(ctx, h.rows, m)
}

// replaceJournal has a stripe of the journal replaced that is damaged beyond repair.
func (h *Host) replaceJournal(ctx context.Context, id ashlar.StripeID) error {
	return journaling.Replace(ctx, h.rows, h.place.Map(), id)
}

// journalListed is false while a disk that has returned may have the only trace of a forgotten history.
func (h *Host) journalListed(disk ashlar.DiskID) bool {
	w := h.journal.Load()
	return h.noJournal || w != nil && w.Listed(disk)
}

// comparingJournal reports whether one of the disks may yet show that a shard serves old rows.
func (h *Host) comparingJournal(disks []placement.Disk) bool {
	w := h.journal.Load()
	if w == nil {
		return !h.noJournal
	}
	ids := make([]ashlar.DiskID, len(disks))
	for i := range disks {
		ids[i] = disks[i].ID
	}
	return w.Comparing(ids)
}

func (h *Host) comparingFailure() string {
	if w := h.journal.Load(); w != nil {
		return w.ComparingFailure()
	}
	return ""
}

// hostOf returns a host by its id. Unlike disksOf, it returns this one with its optional interfaces, such as
// wire.Counter.
func (h *Host) hostOf(id ashlar.HostID) (wire.Pieces, error) {
	if id == h.id {
		return h, nil
	}
	return h.registry.Pieces(id)
}

// startJournal runs the journal's writer. It returns the trash worker's view of the metadata, whose scans show
// only rows that the journal has. Otherwise a recovery could bring back an object whose pieces were freed.
func (h *Host) startJournal(run context.Context) meta.Store {
	w := h.journal.Load()
	if w == nil {
		return h.rows
	}
	h.wg.Go(func() { w.Run(run, h.shards) })
	return w.Journaled()
}

// reportJournals adds the state of their journals to the shards that the host leads.
func (h *Host) reportJournals(shards []placement.Shard) {
	if w := h.journal.Load(); w != nil && len(shards) > 0 {
		all, damaged := w.Status(), h.metadata.Load().Damaged()
		for i := range shards {
			shards[i].Journal = all[shards[i].Shard]
			if damaged && len(shards[i].Voters) == 1 {
				shards[i].Journal = health.Journal{State: health.JournalStoreDamaged}
			}
		}
	}
}

// flushJournal lets the data disks of a cluster that was stopped cleanly hold everything.
func (h *Host) flushJournal(ctx context.Context) {
	if w := h.journal.Load(); w != nil {
		ctx, cancel := context.WithTimeout(ctx, flushMax)
		defer cancel()
		w.Flush(ctx)
	}
}

// withJournal returns the referee for the mover and the orphan search, which also knows the stripes of the
// journal. It is nil on a host without a referee.
func (h *Host) withJournal() trash.Referee {
	if h.referee == nil {
		return nil
	}
	return journalReferee{h}
}

type journalReferee struct{ h *Host }

func (r journalReferee) Refers(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) (refers []bool, err error) {
	if bucket != ashlar.JournalBucket() {
		return r.h.referee.Refers(ctx, bucket, key, extents)
	}
	refers = make([]bool, len(extents))
	for i := 0; i < len(extents) && err == nil; i++ {
		refers[i], err = journaling.Needed(ctx, r.h.rows, r.h.place.Map(), ashlar.Owner{Bucket: bucket, Key: key, Part: extents[i].Part})
	}
	return refers, err
}
