package changefeed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// The names of the jobs, and the interval of the second.
const (
	ReadJob, TrimJob = "feed", "feed trim"
	TrimEvery        = 30 * time.Second
)

// readJob returns the job that calls read for each subscription, and again whenever that returns.
func readJob(r *job.Runner, read func(ctx context.Context, shard ashlar.ShardID, at row.Slot, reader string) error) job.Job {
	all := meta.ScanRequest{Start: []byte{row.KindSubscription}, End: []byte{row.KindSubscription + 1}, KeysOnly: true}
	first := all
	first.Limit = 1
	turn := func(ctx context.Context, t *job.Turn) error {
		if page, err := r.Scan(ctx, t.Shard, first); err != nil || len(page.Rows) == 0 {
			return job.ErrSkipped
		}
		if mine, err := t.Hold(ctx); !mine {
			return job.Skip(err)
		}
		t.Supervise(ctx, 0, func(ctx context.Context) (map[string]job.Task, error) {
			tasks := map[string]job.Task{}
			for sub, err := range r.Shard(t.Shard).Rows(ctx, all) {
				if err != nil {
					return nil, err
				}
				if at, reader, ok := row.CutHeader(sub.Key); ok {
					tasks[string(sub.Key)] = job.Task{Run: func(ctx context.Context) error { return read(ctx, t.Shard, at, string(reader)) }}
				}
			}
			return tasks, nil
		})
		return nil
	}
	return job.Job{Name: ReadJob, Turn: turn, Every: 2 * time.Second, Rotate: true, Eager: true, Lease: 12 * time.Second, Exclusive: true}
}

// trimmer removes the changes that no reader needs, the rows of feeds and subscriptions that have
// ended, and old tombstones of replicas.
type trimmer struct {
	*job.Runner
	DeleteRange func(ctx context.Context, shard ashlar.ShardID, start, end []byte) error
	// TrimSeries is given the prefix of the rows of one feed or reader.
	TrimSeries func(ctx context.Context, shard ashlar.ShardID, series []byte) error
}

// Job returns the job.
func (m trimmer) Job() job.Job {
	return job.Job{Name: TrimJob, Turn: m.turn, Every: TrimEvery, Rotate: true, Lease: 3 * TrimEvery}
}

// turn trims up to job.WatchedMax series, and the next turn continues behind them.
func (m trimmer) turn(ctx context.Context, t *job.Turn) error {
	failed := m.DeleteRange(ctx, t.Shard, []byte{row.KindTombstone}, row.Tombstones(m.Now().Add(-row.TombstonePeriod)))
	for range job.WatchedMax {
		series, err := m.nextSeries(ctx, t.Shard, t.Cursor)
		if err != nil {
			if ashlar.Is(err, ashlar.Corrupt) {
				t.Cursor = nil
			}
			return err
		}
		if series == nil {
			t.Cursor = nil
			break
		}
		if mine, err := t.Hold(ctx); !mine {
			return err
		}
		failed = errors.Join(failed, m.TrimSeries(ctx, t.Shard, series))
		t.Cursor = row.Successor(series)
	}
	return failed
}

// nextSeries returns the first series from a key on, or nil.
func (m trimmer) nextSeries(ctx context.Context, shard ashlar.ShardID, from []byte) ([]byte, error) {
	for _, kind := range []byte{row.KindChange, row.KindDerived} {
		start := slices.MaxFunc([][]byte{from, {kind}}, bytes.Compare)
		if start[0] != kind {
			continue
		}
		page, err := m.Scan(ctx, shard, meta.ScanRequest{Start: start, End: []byte{kind + 1}, Limit: 1, KeysOnly: true})
		if err != nil {
			return nil, err
		}
		if len(page.Rows) == 0 {
			continue
		}
		key := page.Rows[0].Key
		if len(key) < row.SeriesBytes {
			return nil, ashlar.E("store: feed", fmt.Sprintf("key=%x", key), ashlar.Corrupt, nil)
		}
		return key[:row.SeriesBytes], nil
	}
	return nil, nil
}
