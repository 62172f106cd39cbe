// Package reseal is the job that passes every row with a data key to a function, and stores
// what that changes.
//
// `ashlar keyring rewrap` runs it, with the operator's keyring. It takes no lease, and leaves
// its position to the caller: a key is only called unused if one command has seen every row
// itself. Package store finds the sealed key in a row.
//
// A Job first walks all shards. Rows that split or move meanwhile can pass those walks, so it then reads
// their partitions again. It commits under the guard of each partition, so that a split replays the change.
package reseal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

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
	// shardsAtOnce bounds the pages in memory.
	shardsAtOnce = 256
	// retryFor is how long a shard may be unavailable, as during a restart of its leader.
	retryFor = 30 * time.Second
)

var retryBackoff = ashlar.Backoff{Min: 100 * time.Millisecond, Max: 2 * time.Second}

// kinds are in the order in which a data key moves.
var kinds = []byte{row.KindUpload, row.KindDone, row.KindObject}

// Change returns a row with its new value, nil if it stays as it is.
type Change func(meta.Row) (*meta.Row, error)

// Each calls walk for the first shards, several at once, until one fails.
func Each(ctx context.Context, r *job.Runner, shards int, walk func(context.Context, ashlar.ShardID) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	_, err := r.Worker(job.Job{Name: "rewrap", Shards: shards, AtOnce: shardsAtOnce, Turn: func(ctx context.Context, t *job.Turn) error {
		err := walk(ctx, t.Shard)
		if err != nil {
			fail(err)
		}
		return err
	}}).Round(ctx)
	return cmp.Or(context.Cause(ctx), err)
}

// Walker walks one shard, or one partition.
type Walker struct {
	// Within follows the kind in the keys of a partition's rows; nil for a shard.
	Within []byte
	Scan   meta.Scanner
	// Commit is given rows of one partition.
	Commit func(context.Context, *meta.Txn) error
	Change Change
	// Changed counts the rows that were stored.
	Changed *atomic.Int64
	// Reached, if set, is told after each page what From would continue there.
	From    []byte
	Reached func([]byte)
}

// Walk visits all rows that may have a data key.
func (r *Walker) Walk(ctx context.Context) error {
	first := slices.IndexFunc(kinds, func(kind byte) bool { return bytes.HasPrefix(r.From, []byte{kind}) })
	for i := max(first, 0); i < len(kinds); i++ {
		start := append([]byte{kinds[i]}, r.Within...)
		end := row.Successor(start)
		if i == first {
			start = r.From
		}
		if err := r.walk(ctx, kinds[i], start, end); err != nil {
			return err
		}
	}
	return nil
}

// retry repeats a call while its shard is unavailable. A commit that was applied without a reply
// then fails its conditions.
func retry(ctx context.Context, call func() error) error {
	for n, began := 0, time.Now(); ; n++ {
		err := call()
		if !ashlar.Is(err, ashlar.Unavailable) || time.Since(began) >= retryFor || retryBackoff.Sleep(ctx, n) != nil {
			return err
		}
	}
}

// walk visits the rows of one kind. Each page begins with the last row of the one before. If
// that row is gone, an older version may have become current behind the cursor, so the walk
// returns to the first row of that object key.
func (r *Walker) walk(ctx context.Context, kind byte, start, end []byte) error {
	for overlaps := false; start != nil; {
		var page meta.ScanPage
		err := retry(ctx, func() (err error) {
			page, err = r.Scan(ctx, meta.ScanRequest{Start: start, End: end, Limit: pageRows})
			return err
		})
		if err != nil {
			return err
		}
		rows := page.Rows
		if key, _, ok := row.UserKey(start); overlaps && kind == row.KindObject && ok && (len(rows) == 0 || !bytes.Equal(rows[0].Key, start)) {
			start, overlaps = start[:row.HeaderBytes+len(key)+1], false
			continue
		}
		start, overlaps = page.Next, page.Next != nil && len(rows) > 1
		if overlaps {
			start, rows = rows[len(rows)-1].Key, rows[:len(rows)-1]
		}
		if err := r.page(ctx, rows); err != nil {
			return err
		}
		if r.Reached != nil && start != nil {
			r.Reached(start)
		}
	}
	return nil
}

func (r *Walker) page(ctx context.Context, rows []meta.Row) error {
	var batch []meta.Row
	size := 0
	for _, old := range rows {
		changed, err := r.Change(old)
		if err != nil {
			return err
		}
		if changed == nil {
			continue
		}
		if len(batch) == txnRows || size >= txnBytes || len(batch) > 0 && !bytes.HasPrefix(old.Key, batch[0].Key[:row.HeaderBytes]) {
			if err := r.commit(ctx, batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
		batch, size = append(batch, *changed), size+2*len(changed.Key)+len(changed.Value)
	}
	return r.commit(ctx, batch)
}

// commit writes rows that still have the versions that were read. One that has changed is taken
// out, so that a busy object does not hold up the others, and is tried alone.
func (r *Walker) commit(ctx context.Context, batch []meta.Row) error {
	for len(batch) > 0 {
		at, there, err := r.put(ctx, batch)
		if at < 0 {
			return err
		}
		batch = slices.Delete(batch, at, at+1)
		for n := 0; there != nil && n < attempts; n++ {
			again, err := r.Change(*there)
			there = nil
			if again != nil {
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
func (r *Walker) put(ctx context.Context, batch []meta.Row) (conflict int, there *meta.Row, err error) {
	txn := &meta.Txn{}
	for _, one := range batch {
		txn.Conds = append(txn.Conds, meta.Cond{Key: one.Key, Kind: meta.CondVersion, Version: one.Version})
		txn.Puts = append(txn.Puts, meta.Put{Key: one.Key, Value: one.Value})
	}
	err = retry(ctx, func() error { return r.Commit(ctx, txn) })
	if conflict, ok := errors.AsType[*meta.ConditionError](err); ok {
		return conflict.Index, conflict.Row, nil
	}
	if err == nil {
		r.Changed.Add(int64(len(batch)))
	}
	return -1, nil, err
}
