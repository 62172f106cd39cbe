// Package reseal is the job that passes every row with a data key to a function, and stores
// what that changes.
//
// `ashlar keyring rewrap` runs it, with the operator's keyring. It takes no lease and keeps no
// cursor: a key is only called unused if one command has seen every row itself. Package store
// finds the sealed key in a row.
package reseal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	pageRows = 1000
	// One transaction has at most so many rows, and about so many bytes.
	txnRows, txnBytes = 100, ashlar.MiB
	// attempts bounds the work on a row that clients keep changing.
	attempts = 10
)

// Change returns a row with its new value, nil if it stays as it is.
type Change func(meta.Row) (*meta.Row, error)

// Each calls walk for the first shards, several at once, until one fails.
func Each(ctx context.Context, r *job.Runner, shards int, walk func(context.Context, ashlar.ShardID) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	_, err := r.Worker(job.Job{Name: "rewrap", Shards: shards, AtOnce: 4, Turn: func(ctx context.Context, t *job.Turn) error {
		err := walk(ctx, t.Shard)
		if err != nil {
			fail(err)
		}
		return err
	}}).Round(ctx)
	return cmp.Or(context.Cause(ctx), err)
}

// Shard walks one shard, and counts the rows that it has changed.
func Shard(ctx context.Context, r *job.Runner, shard ashlar.ShardID, change Change) (changed int64, err error) {
	w := &walker{Runner: r, shard: shard, change: change}
	for _, kind := range []byte{row.KindUpload, row.KindDone, row.KindObject} { // the order in which a data key moves
		if err := w.walk(ctx, kind); err != nil {
			return w.changed, err
		}
	}
	return w.changed, nil
}

type walker struct {
	*job.Runner
	shard   ashlar.ShardID
	change  Change
	changed int64
}

// walk visits the rows of one kind. Each page begins with the last row of the one before. If
// that row is gone, an older version may have become current behind the cursor, so the walk
// returns to the first row of that object key.
func (r *walker) walk(ctx context.Context, kind byte) error {
	start, end := []byte{kind}, []byte{kind + 1}
	for overlaps := false; start != nil; {
		page, err := r.Scan(ctx, r.shard, meta.ScanRequest{Start: start, End: end, Limit: pageRows})
		if err != nil {
			return err
		}
		rows := page.Rows
		if key, _, ok := row.UserKey(start); overlaps && kind == row.KindObject && ok && (len(rows) == 0 || !bytes.Equal(rows[0].Key, start)) {
			start, overlaps = start[:row.HeaderBytes+len(key)+1], false
			continue
		}
		if start, overlaps = page.Next, page.Next != nil && len(rows) > 1; overlaps {
			start, rows = rows[len(rows)-1].Key, rows[:len(rows)-1]
		}
		if err := r.page(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

func (r *walker) page(ctx context.Context, rows []meta.Row) error {
	var batch []meta.Row
	size := 0
	for _, old := range rows {
		changed, err := r.change(old)
		if err != nil {
			return err
		}
		if changed == nil {
			continue
		}
		if batch, size = append(batch, *changed), size+2*len(changed.Key)+len(changed.Value); len(batch) == txnRows || size >= txnBytes {
			if err := r.commit(ctx, batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
	}
	return r.commit(ctx, batch)
}

// commit writes rows that still have the versions that were read. One that has changed is taken
// out, so that a busy object does not hold up the others, and is tried alone.
func (r *walker) commit(ctx context.Context, batch []meta.Row) error {
	for len(batch) > 0 {
		at, there, err := r.put(ctx, batch)
		if at < 0 {
			return err
		}
		batch = slices.Delete(batch, at, at+1)
		for n := 0; there != nil && n < attempts; n++ {
			again, err := r.change(*there)
			if there = nil; again != nil {
				_, there, err = r.put(ctx, []meta.Row{*again})
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// put returns the position of a row that has changed, or -1, and what is there now.
func (r *walker) put(ctx context.Context, batch []meta.Row) (conflict int, there *meta.Row, err error) {
	txn := &meta.Txn{}
	for _, one := range batch {
		txn.Conds = append(txn.Conds, meta.Cond{Key: one.Key, Kind: meta.CondVersion, Version: one.Version})
		txn.Puts = append(txn.Puts, meta.Put{Key: one.Key, Value: one.Value})
	}
	err = r.Commit(ctx, r.shard, txn)
	if conflict, ok := errors.AsType[*meta.ConditionError](err); ok {
		return conflict.Index, conflict.Row, nil
	}
	if err == nil {
		r.changed += int64(len(batch))
	}
	return -1, nil, err
}
