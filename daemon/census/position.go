package census

// The leader of shard 0 stores how far its check is, and the next leader continues there.

import (
	"context"
	"encoding/json"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const (
	// The position is stored after a twentieth of the time that the check has taken, within these bounds.
	saveMin = 2 * time.Second
	saveMax = time.Minute
	// positionFor is how long after it was last stored a position can be continued.
	positionFor = time.Hour
	// positionWait bounds a read or write of the position. A check works without one.
	positionWait = 5 * time.Second
)

// position is the stored progress of a check: the ranges that are complete, and the sum of their results.
type position struct {
	Version int       `json:"version"`
	Run     ashlar.ID `json:"run"` // the run that has stored it
	Saved   time.Time `json:"saved"`
	// After is the id of the last count that has ended. A later one voids the position, which is never deleted.
	After ashlar.ID `json:"after"`
	// Retried: a run has ended incomplete. If the next does too, the check starts over, so that a
	// lasting failure of one range does not keep the others from being checked.
	Retried bool `json:"retried"`

	// Began and Epoch are those of the first run: no range is older.
	Began     time.Time    `json:"began"`
	Epoch     ashlar.Epoch `json:"epoch"`
	GroupBits uint8        `json:"group_bits"`
	Restored  time.Time    `json:"restored"`

	Bits  uint8      `json:"bits"`
	Done  []byte     `json:"done"` // a bit for each range
	Count wire.Count `json:"count"`
	Found findings   `json:"found"`
}

func positionKey() []byte { return []byte{KindCount, 'p'} }

func newPosition(m *topology.Map) *position {
	return &position{Version: rowVersion, Began: time.Now().UTC(), Epoch: m.Epoch, GroupBits: m.Settings.GroupBits, Restored: m.Restore.Created}
}

// loadPosition returns the stored position if it can be continued, and otherwise a new one, whose
// Saved is zero.
func (c *Census) loadPosition(ctx context.Context, m *topology.Map) *position {
	ctx, cancel := context.WithTimeout(ctx, positionWait)
	defer cancel()
	p, fresh := &position{}, newPosition(m)
	last, err := Last(ctx, c.cfg.Store)
	if err != nil {
		return fresh
	}
	if last != nil {
		fresh.After = last.ID
	}
	found, _ := readRow(ctx, c.cfg.Store, positionKey(), p, &p.Version)
	switch {
	case !found || p.After != fresh.After || time.Since(p.Saved).Abs() > positionFor: // it is outdated
		return fresh
	case p.Epoch > m.Epoch || p.GroupBits != fresh.GroupBits || !p.Restored.Equal(fresh.Restored): // it does not fit this map
		return fresh
	case p.Bits > p.GroupBits || p.Count.Done == 0 || len(p.Done) != 1<<p.Bits/8+1: // it is empty or malformed
		return fresh
	}
	return p
}

// keepPosition stores the position periodically until ctx ends. It returns false as soon as another leader
// of shard 0 has stored its own.
func (k *coordinator) keepPosition(ctx context.Context) bool {
	for ashlar.Sleep(ctx, min(max(time.Since(k.tally.began)/20, saveMin), saveMax)) == nil {
		if k.c.cfg.Leads() {
			k.savePosition(ctx)
		} else if p := k.c.loadPosition(ctx, k.c.cfg.Maps()); p.Run != k.id && p.Saved.After(k.tally.began) {
			return false
		}
	}
	return true
}

// savePosition stores the position if it has a range, and reports whether it did.
func (k *coordinator) savePosition(ctx context.Context) bool {
	k.mu.Lock()
	p := k.position
	if p.Count.Done == 0 {
		k.mu.Unlock()
		return false
	}
	p.Run, p.Saved = k.id, time.Now().UTC()
	value, err := json.Marshal(p)
	k.mu.Unlock()
	call, cancel := context.WithTimeout(ctx, positionWait)
	defer cancel()
	if err == nil {
		err = writeRow(call, k.c.cfg.Store, positionKey(), json.RawMessage(value))
	}
	if err != nil && ctx.Err() == nil {
		k.c.cfg.Log.Warn("census: the position of the data check is not stored", "error", err)
	}
	return err == nil
}
