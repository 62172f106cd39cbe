package rewrite

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/s3gw/store"
)

const (
	// shardsAtOnce bounds the shards in which a gateway does one kind of work, tasksAtOnce the
	// tasks in each.
	shardsAtOnce = 4
	tasksAtOnce  = 8
	pageRows     = 1000
	// leaseLength is how long a shard waits for a gateway that has died.
	leaseLength = 20 * time.Second
	// turnLength is the time after which a gateway starts no more tasks in a shard, so that the
	// other shards get their turn.
	turnLength = time.Minute
)

// visit calls work under its lease for each shard that is pending and that no other gateway
// has. It reports whether one of them made progress.
func (w *worker) visit(ctx context.Context, lease string, pending func(ashlar.ShardID) bool, work func(context.Context, ashlar.ShardID) bool) bool {
	var group errgroup.Group
	group.SetLimit(shardsAtOnce)
	shards := len(w.Maps().Shards)
	progressed := make([]bool, shards)
	for _, n := range rand.Perm(shards) {
		group.Go(func() error {
			if shard := ashlar.ShardID(n); ctx.Err() == nil && pending(shard) {
				w.leased(ctx, shard, lease, func(ctx context.Context) { progressed[n] = work(ctx, shard) })
			}
			return nil
		})
	}
	_ = group.Wait() // no function returns an error
	return slices.Contains(progressed, true)
}

// leased calls work if it gets the lease, and cancels it if another gateway takes that over.
func (w *worker) leased(ctx context.Context, shard ashlar.ShardID, name string, work func(context.Context)) {
	if mine, err := w.rewriter.Lease(ctx, shard, name, leaseLength); err != nil || !mine {
		return
	}
	held, cancel := context.WithCancel(ctx)
	var renewal sync.WaitGroup
	renewal.Go(func() {
		for sleep(held, leaseLength/4) == nil {
			if mine, err := w.rewriter.Lease(held, shard, name, leaseLength); err == nil && !mine {
				cancel()
			}
		}
	})
	work(held)
	cancel()
	renewal.Wait()
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_, _ = w.rewriter.Lease(last, shard, name, 0) // otherwise it runs out
}

// outcome is what became of a list of tasks.
type outcome struct {
	// ended is the number of tasks, from the first on, that succeeded or failed. The next one was
	// not started in time, or must wait.
	ended   int
	failed  uint64
	failure error
	wait    waitError
}

// runTasks starts tasks in order until the deadline, or until one must wait. It tells count, from
// any goroutine, what each has rewritten.
func runTasks(ctx context.Context, tasks []store.Task, deadline time.Time, admit store.Admit, count func(store.Rewritten)) (out outcome) {
	errs := make([]error, len(tasks))
	starting, stop := context.WithDeadline(ctx, deadline)
	defer stop()
	var group errgroup.Group
	group.SetLimit(tasksAtOnce)
	started := 0
	for ; started < len(tasks) && starting.Err() == nil; started++ {
		i := started
		group.Go(func() error {
			done, err := tasks[i].Run(ctx, admit)
			count(done)
			if errs[i] = err; errors.As(err, new(waitError)) {
				stop()
			}
			return nil
		})
	}
	_ = group.Wait() // the errors are in errs
	for ; out.ended < started; out.ended++ {
		switch err := errs[out.ended]; {
		case err == nil:
		case errors.As(err, &out.wait), ctx.Err() != nil:
			return out
		default:
			out.failed, out.failure = out.failed+1, err
		}
	}
	return out
}
