package rewrite

import (
	"context"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	jobs "ashlar/s3gw/internal/job"
	"ashlar/s3gw/store"
)

// transitions returns the worker that empties the transition queues.
func (w *worker) transitions(every time.Duration) *jobs.Worker {
	slowdown := func() time.Duration { return w.pollTime(w.Store.Jobs().Shards()) }
	return w.shardWorker(jobs.Job{Name: "transitions", Turn: w.drain, Every: every, Rotate: true, Slowdown: slowdown, Backoff: backoff})
}

func mayTransition(m *topology.Map) error {
	if m.Settings.MovesPaused {
		return errPaused
	}
	return nil
}

// drain works on a queue for a turn. The cursor moves past keys that fail or wait, so that they do
// not hold up the others.
func (w *worker) drain(ctx context.Context, t *jobs.Turn) (trouble error) {
	if m := w.Maps(); m.TableCount() < 2 || mayTransition(m) != nil {
		return nil
	}
	if page, err := w.rewriter.Transitions(ctx, t.Shard, nil, 1); err != nil {
		return jobs.Skip(err)
	} else if len(page.List) == 0 {
		return nil // and what failed here before was done by another gateway
	}
	if mine, err := t.Hold(ctx); !mine {
		return jobs.Skip(err)
	}
	admit := func(ctx context.Context, to topology.Class, extents []ashlar.Extent) (func(), error) {
		return w.gate.admit(ctx, to, extents, mayTransition)
	}
	succeeded := false
	for deadline := time.Now().Add(turnLength); ctx.Err() == nil && time.Now().Before(deadline); {
		page, err := w.rewriter.Transitions(ctx, t.Shard, t.Cursor, pageRows)
		if err != nil {
			trouble = err
			break
		}
		out := runTasks(ctx, page.List, deadline, admit, func(store.Rewritten) {})
		succeeded = succeeded || uint64(out.ended) > out.failed
		if out.failure != nil {
			trouble = out.failure
		}
		t.Cursor = page.Next
		if out.wait != "" {
			trouble = out.wait
			break
		}
		if out.ended < len(page.List) {
			t.Cursor = page.List[out.ended].At
		}
		if t.Cursor == nil {
			break
		}
	}
	if trouble == errPaused {
		return nil
	}
	t.Advanced = trouble == nil && t.Cursor != nil || trouble != nil && succeeded
	return trouble
}
