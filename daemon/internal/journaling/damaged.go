package journaling

// A session checks only that the disks list its stripes (verify.go). That a stripe is damaged beyond repair
// is found by whichever host tries to repair it, and has to reach the leader of its shard.

import (
	"context"
	"encoding/json"
	"errors"
	"iter"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/placement/topology"
)

// wakeKey names no row. The journal covers it, so its deletion wakes an idle session.
var wakeKey = []byte("\x00journal")

// Replace makes the shard whose head lists a stripe write a new checkpoint or map. It searches all heads,
// because the owner of the stripe may be unreadable too.
func Replace(ctx context.Context, store meta.Store, m *topology.Map, id ashlar.StripeID) error {
	var errs []error
	for shard := range m.Shards {
		errs = append(errs, replaceIn(ctx, store, m, ashlar.ShardID(shard), id))
	}
	return errors.Join(errs...)
}

// replaceIn marks the head as broken, and writes the session's claim again. That fences the session, so
// the leader begins another one from the stored head. Every session of shard 0 writes a map.
func replaceIn(ctx context.Context, store meta.Store, m *topology.Map, shard ashlar.ShardID, id ashlar.StripeID) error {
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	row, err := store.Get(ctx, shard, headKey)
	if ashlar.Is(err, ashlar.NotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	h, err := parseHead(row, m, shard)
	switch {
	case err != nil || h.written() == nil:
		return err
	case h.usable() && includes(rowStripes(shard, h.Checkpoint, h.Changes), id):
		h.Broken = true
	case h.Map == nil || !includes(h.Map.stripes(), id):
		return nil
	}
	value, err := json.Marshal(h)
	if err != nil {
		return err
	}
	last, err := lastSession(ctx, store.Get, shard)
	if err != nil {
		return err
	}
	return store.Commit(ctx, shard, &meta.Txn{
		ID:      ashlar.RequestID(ashlar.NewID()),
		Conds:   []meta.Cond{last.unchanged, {Key: headKey, Kind: meta.CondVersion, Version: row.Version}},
		Puts:    []meta.Put{journal.SessionRow(last.id), {Key: headKey, Value: value}},
		Deletes: [][]byte{wakeKey},
	})
}

func includes(stripes iter.Seq[ashlar.Stripe], id ashlar.StripeID) bool {
	for s := range stripes {
		if s.ID == id {
			return true
		}
	}
	return false
}
