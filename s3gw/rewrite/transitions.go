package rewrite

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/store"
)

// warnEvery is the least time between two warnings about the transitions of a shard.
const warnEvery = 10 * time.Minute

// queue is where a gateway stands in the transition queue of a shard.
type queue struct {
	// cursor moves past keys that fail or wait, so that they do not hold up the others.
	cursor []byte
	// After a turn that achieved nothing, the next is at retry, rest later.
	rest   time.Duration
	retry  time.Time
	warned time.Time
}

func (w *worker) runTransitions(ctx context.Context, every time.Duration) {
	var queues sync.Map // of *queue by shard; visit gives a shard to one goroutine at a time
	queueOf := func(shard ashlar.ShardID) *queue {
		q, _ := queues.LoadOrStore(shard, &queue{})
		return q.(*queue)
	}
	pending := func(shard ashlar.ShardID) bool {
		if mayTransition(w.Maps()) != nil || time.Until(queueOf(shard).retry) > 0 {
			return false
		}
		page, err := w.rewriter.Transitions(ctx, shard, nil, 1)
		return err == nil && len(page.List) > 0
	}
	work := func(ctx context.Context, shard ashlar.ShardID) bool { return w.drain(ctx, shard, queueOf(shard)) }
	for shards := 0; w.pause(ctx, every, shards); {
		if m := w.Maps(); m.Formed() && m.TableCount() > 1 {
			for shards = len(m.Shards); w.visit(ctx, "transitions", pending, work); {
			}
		}
	}
}

func mayTransition(m *topology.Map) error {
	if m.Settings.MovesPaused {
		return errPaused
	}
	return nil
}

// drain works on a queue for a turn, and reports whether it should be continued at once.
func (w *worker) drain(ctx context.Context, shard ashlar.ShardID, q *queue) (more bool) {
	admit := func(ctx context.Context, to topology.Class, extents []ashlar.Extent) (func(), error) {
		return w.gate.admit(ctx, to, extents, mayTransition)
	}
	var trouble error
	succeeded := false
	for deadline := time.Now().Add(turnLength); ctx.Err() == nil && time.Now().Before(deadline); {
		page, err := w.rewriter.Transitions(ctx, shard, q.cursor, pageRows)
		if err != nil {
			trouble = err
			break
		}
		out := runTasks(ctx, page.List, deadline, admit, func(store.Rewritten) {})
		if succeeded = succeeded || uint64(out.ended) > out.failed; out.failure != nil {
			trouble = out.failure
		}
		if q.cursor = page.Next; out.wait != "" {
			trouble = out.wait
			break
		}
		if out.ended < len(page.List) {
			q.cursor = page.List[out.ended].At
		}
		if q.cursor == nil {
			break
		}
	}
	if trouble == nil || trouble == errPaused || ctx.Err() != nil {
		q.rest = 0
		return trouble == nil && q.cursor != nil && ctx.Err() == nil
	}
	if q.rest = min(max(2*q.rest, restMin), restMax); succeeded {
		q.rest = restMin
	}
	if q.retry = time.Now().Add(q.rest); time.Since(q.warned) > warnEvery {
		q.warned = time.Now()
		w.log.Warn("rewrite: some transitions are late, and are tried again", "shard", uint32(shard), "err", trouble)
	}
	return false
}
