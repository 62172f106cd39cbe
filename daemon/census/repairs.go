package census

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/meta"
	"ashlar/placement/health"
)

// The speed of a rebuild decides how durable objects are, so it is measured. The host that leads
// shard 0 follows the progress that the quorum reports, and keeps the last rebuilds in a row of that shard.

const (
	repairsKept = 20
	followEvery = 5 * time.Second
)

// Repaired is a rebuild that has ended: the pieces of the lost disks are on others.
type Repaired struct {
	Disks []string  `json:"disks"`
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	Bytes uint64    `json:"bytes"` // rebuilt or moved meanwhile
}

type repairsRow struct {
	Version int        `json:"version"`
	Repairs []Repaired `json:"repairs"` // the last is the newest
}

func repairsKey() []byte { return []byte{KindCount, 'r'} }

// Repairs returns the last repairs.
func Repairs(ctx context.Context, store meta.Store) ([]Repaired, error) {
	var r repairsRow
	_, err := readRow(ctx, store, repairsKey(), &r, &r.Version)
	return r.Repairs, err
}

// follower derives the beginning and the end of each rebuild from the quorum's periodic status.
type follower struct {
	under *Repaired // the rebuild in progress, or nil
	first uint64    // bytes done when it was first seen
}

// look returns a repair that has ended since the last look.
func (f *follower) look(now time.Time, p *health.Progress) *Repaired {
	if p == nil || len(p.Rebuilding) == 0 {
		ended := f.under
		f.under = nil
		if ended != nil && ended.Bytes == 0 {
			return nil // it was over before anything was seen of it
		}
		return ended
	}
	if f.under == nil || p.BytesDone < f.first+f.under.Bytes { // a new leader of the quorum counts from zero
		f.under, f.first = &Repaired{Began: now.UTC()}, p.BytesDone
	}
	f.under.Ended, f.under.Bytes = now.UTC(), p.BytesDone-f.first
	f.under.Disks = append(f.under.Disks, p.Rebuilding...)
	slices.Sort(f.under.Disks)
	f.under.Disks = slices.Compact(f.under.Disks)
	return nil
}

// followRepairs keeps the repairs that end while this host leads shard 0.
func (c *Census) followRepairs(ctx context.Context) {
	var f follower
	for range loop.Ticks(ctx, followEvery) {
		if m := c.cfg.Maps(); !m.Formed() || !c.cfg.Leads() {
			f = follower{}
			continue
		} else if f.under == nil && !slices.ContainsFunc(m.Groups, filling) {
			continue
		}
		s, err := c.cfg.Status(ctx)
		if err != nil {
			continue // the next tick asks again
		}
		if ended := f.look(time.Now(), s.Moves); ended != nil {
			if err := c.keepRepair(ctx, *ended); err != nil {
				c.cfg.Log.Warn("census: the time that a repair took is not kept", "error", err)
			}
		}
	}
}

func (c *Census) keepRepair(ctx context.Context, ended Repaired) error {
	ctx, cancel := context.WithTimeout(ctx, storeMax)
	defer cancel()
	all, err := Repairs(ctx, c.cfg.Store)
	if err != nil {
		return err
	}
	all = append(all, ended)
	return writeRow(ctx, c.cfg.Store, repairsKey(), repairsRow{rowVersion, all[max(0, len(all)-repairsKept):]})
}

// writeRow stores a value as JSON in shard 0.
func writeRow(ctx context.Context, store meta.Store, key []byte, row any, conds ...meta.Cond) error {
	value, err := json.Marshal(row)
	if err != nil {
		return ashlar.E("census: keep", "", ashlar.Internal, err)
	}
	return store.Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Conds: conds, Puts: []meta.Put{{Key: key, Value: value}}})
}
