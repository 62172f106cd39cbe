package rewrite

// A partition that moves during a round can pass the walks of both its shards. Splits may never pause, so a
// round without them cannot be awaited. Instead, one gateway reads those partitions at the end of the round.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"ashlar"
	jobs "ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// start tells which rows of a shard are older than the walk of a round.
type start struct {
	// Version is that of a row which was written before the walk.
	Version uint64 `json:"version"`
	// Generation is that of the cluster map. Versions of different ones cannot be compared.
	Generation uint64 `json:"generation,omitempty"`
}

// begin precedes the first page of a walk. It reports false if the progress cannot be stored.
func (t *tracker) begin(ctx context.Context) bool {
	generation := t.w.Maps().Generation
	if !t.save(ctx) {
		return false
	}
	t.change(func(p *progress) { p.Start = start{p.version, generation} })
	return true
}

var errMissed = errors.New("a version has passed the walks")

// missed reports whether a partition that has moved during the round has something to rewrite. Meanwhile the
// progress of shard 0 shows that a gateway is at work, and then why it has failed.
func (w *worker) missed(ctx context.Context, j *job, all []progress) (bool, error) {
	p, err := w.progress(ctx, j, 0)
	if err != nil || !p.Done {
		return false, cmp.Or(err, jobs.ErrSkipped)
	}
	t := &tracker{w: w, j: j, p: p}
	searching, stop := context.WithCancel(ctx)
	var saving sync.WaitGroup
	saving.Go(func() {
		for ashlar.Sleep(searching, saveEvery) == nil && t.save(ctx) {
		}
	})
	found, err := w.searchArrivals(ctx, j, all)
	stop()
	saving.Wait()
	if err != nil && ctx.Err() == nil {
		t.change(func(p *progress) { p.Waiting = err.Error() })
		t.save(ctx)
	}
	return found, err
}

func (w *worker) searchArrivals(ctx context.Context, j *job, all []progress) (bool, error) {
	generation, began := w.Maps().Generation, make([]uint64, len(all))
	for shard, p := range all {
		if p.Start.Generation == generation {
			began[shard] = p.Start.Version
		}
	}
	err := striperefs.New(w.Meta).EachArrival(ctx, began, func(ctx context.Context, shard ashlar.ShardID, slot row.Slot) error {
		objects := slot.Header(row.KindObject)
		for from := objects; bytes.HasPrefix(from, objects); {
			page, err := w.due(ctx, j, shard, from)
			if err != nil {
				return err
			}
			if slices.ContainsFunc(page.List, func(t store.Task) bool { return bytes.HasPrefix(t.At, objects) }) {
				return errMissed
			}
			from = page.Next
		}
		return nil
	})
	if err == errMissed {
		return true, nil
	}
	return false, err
}
