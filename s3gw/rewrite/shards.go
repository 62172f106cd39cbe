package rewrite

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	jobs "ashlar/s3gw/internal/job"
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

// shardWorker returns the worker of a job that releases its lease after each turn.
func (w *worker) shardWorker(j jobs.Job) *jobs.Worker {
	j.AtOnce, j.Lease, j.Yield = shardsAtOnce, leaseLength, true
	return w.Store.Jobs().Worker(j)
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

// runTasks starts tasks in order until the deadline, or until one must wait. It calls count, from any
// goroutine, with what each has rewritten.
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
			errs[i] = err
			if errors.As(err, new(waitError)) {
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
