package usage

// With many buckets, a pass of the survey takes a day, and the sizes that a crashed gateway failed to store would be
// wrong for that long. So each shard is also searched for counters that have changed lately, by the versions of
// their rows.

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/parallel"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

const (
	recentEvery = 30 * time.Minute
	// recentFrom is how many rows a pass of the survey must have before that search finds a change sooner.
	recentFrom = surveyRows * int(recentEvery/time.Minute)
)

// recentMark says that the sizes were measured after all changes of a shard up to a version. Without one, or
// with that of another generation, the earlier changes are left to the survey.
type recentMark struct {
	Version, Generation uint64
	// Began is the time of the last turn.
	Began time.Time
}

var recentKey = row.LeaseKey("usage mark")

func (m *Meter) recentWorker() *job.Worker {
	return m.Worker(job.Job{Name: "usage changes", Every: recentEvery, AtOnce: 1, Lease: 3 * time.Minute, Yield: true,
		Turn: func(ctx context.Context, t *job.Turn) error {
			if err := m.measureRecent(ctx, t); err != nil {
				return job.Skip(err)
			}
			return nil
		}})
}

// readJSON leaves into as it is if there is no such row. One that cannot be decoded is replaced by the next write.
func (m *Meter) readJSON(ctx context.Context, shard ashlar.ShardID, key []byte, into any) (version uint64, err error) {
	r, err := m.Get(ctx, shard, key)
	if r == nil || json.Unmarshal(r.Value, into) != nil {
		return 0, err
	}
	return r.Version, nil
}

func (m *Meter) writeMark(ctx context.Context, shard ashlar.ShardID, mark recentMark) error {
	value, err := json.Marshal(mark)
	if err != nil {
		return err
	}
	return m.Commit(ctx, shard, &meta.Txn{Puts: []meta.Put{{Key: recentKey, Value: value}}})
}

func (m *Meter) measureRecent(ctx context.Context, t *job.Turn) error {
	var at position
	if _, err := m.readJSON(ctx, 0, positionKey, &at); err != nil || max(at.Rows, at.RowsBefore) < recentFrom {
		return err
	}
	var last recentMark
	if _, err := m.readJSON(ctx, t.Shard, recentKey, &last); err != nil || m.Now().Sub(last.Began).Abs() < recentEvery/2 {
		return err
	}
	if mine, err := t.Hold(ctx); !mine {
		return err
	}
	// The version of a row that is written now precedes every change that the scan misses.
	last.Began = m.Now()
	next := recentMark{Generation: m.Map().Generation, Began: last.Began}
	err := m.writeMark(ctx, t.Shard, last)
	if err == nil {
		next.Version, err = m.readJSON(ctx, t.Shard, recentKey, new(recentMark))
	}
	if err == nil && last.Version != 0 && last.Generation == next.Generation {
		err = m.measureSince(ctx, t.Shard, last.Version)
	}
	if err != nil {
		return err
	}
	return m.writeMark(ctx, t.Shard, next)
}

// measureSince measures the buckets that have a counter on the shard with a newer version. A bucket that the index
// lacks, or whose rows are damaged, is left to the survey.
func (m *Meter) measureSince(ctx context.Context, shard ashlar.ShardID, version uint64) error {
	counters := meta.ScanRequest{Start: []byte{row.KindCounter}, End: []byte{row.KindCounter + 1}, Limit: pageRows, KeysOnly: true}
	for page, err := range m.Shard(shard).Pages(ctx, counters) {
		var changed []ashlar.BucketID
		for _, r := range page.Rows {
			if slot, _, ok := row.CutHeader(r.Key); ok && r.Version > version {
				changed = append(changed, slot.Bucket)
			}
		}
		changed = slices.Compact(changed)
		err = errors.Join(err, parallel.Try(measuresAtOnce, len(changed), func(i int) error {
			if err := m.measureByID(ctx, changed[i]); !isConflict(err) && !ashlar.Is(err, ashlar.Corrupt) {
				return err
			}
			return nil
		}))
		if err != nil {
			return err
		}
	}
	return nil
}

func (m *Meter) measureByID(ctx context.Context, id ashlar.BucketID) error {
	key, err := catalog.NewIndex(m.Runner).Hint(ctx, catalog.TermOfID(id))
	if key == nil {
		return err
	}
	r, err := m.Get(ctx, 0, key)
	if r == nil {
		return err
	}
	var b row.Bucket
	if err := row.Decode(key, r.Value, &b); err != nil {
		return err
	}
	s, err := m.load(ctx, subject{b.Owner, string(key[1:])})
	if err != nil {
		return err
	}
	return m.measure(ctx, s, false)
}
