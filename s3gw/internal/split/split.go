// Package split has the two jobs that split and move bucket partitions.
//
// One begins the relocations that the size and load of partitions call for. The other completes all
// that have begun, also those of an operator. Both have their lease on the first shard, so one
// gateway does the work. The phases of a relocation are transactions of package store, because
// requests complete a switch too. Throttle and Writers slow the clients that a copy cannot follow.
package split

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/job"
)

const (
	// Job is the name of the job that completes relocations.
	Job  = "partitions"
	look = time.Second
	// growthBytes is about how fast the rows of a partition can grow in a second.
	growthBytes = 10 << 20
	// Each partition that was measured puts off the next look, so that idle buckets cost little.
	restEach, restMax = 2 * time.Millisecond, 10 * time.Minute
)

// AtOnce is how many relocations run at the same time. Each fills two shards, and one gateway
// holds the batches of all.
func AtOnce(shards int) int { return min(max(shards/2, 4), 64) }

// Relocation is a split or move that has begun.
type Relocation struct {
	ID         string
	Bucket     string
	Cancelling bool
	Complete   func(context.Context) error
}

// Partitions is the partitions of all buckets.
type Partitions struct {
	*job.Runner
	List func(context.Context) ([]Relocation, error)
	// Spread begins the relocations that are due for a size limit, and counts the partitions.
	Spread func(ctx context.Context, partitionBytes int64) (begun, measured int, err error)

	ended atomic.Bool // a relocation has ended since the last look
}

// Run runs both jobs until ctx ends.
func (p *Partitions) Run(ctx context.Context, partitionBytes int64) {
	job.RunAll(ctx, p.Worker(p.spreadJob(partitionBytes)), p.Worker(job.Job{
		Name: Job, Turn: p.complete, Shards: 1, Every: look, Eager: true, Lease: 10 * time.Second,
		Backoff: ashlar.Backoff{Min: 2 * look, Max: 2 * look},
	}))
}

func (p *Partitions) spreadJob(partitionBytes int64) job.Job {
	every := min(max(time.Duration(partitionBytes/growthBytes), 2), 60) * time.Second
	due, rested := time.Now().Add(every), time.Now()
	return job.Job{Name: "spread", Shards: 1, Every: look, Lease: 3 * every, Turn: func(ctx context.Context, t *job.Turn) error {
		m, ended := p.Map(), p.ended.Swap(false)
		if !m.Formed() || !m.PartitionsMove { // it must last: an older gateway is not seen while it reconnects
			due = time.Now().Add(every)
			return job.ErrSkipped
		}
		if m.Settings.MovesPaused || !ended && time.Now().Before(due) {
			return job.ErrSkipped
		}
		due = time.Now().Add(every)
		if mine, err := t.Hold(ctx); !mine {
			return job.Skip(err)
		}
		if !ended && time.Now().Before(rested) { // with the lease, or another gateway would look
			return job.ErrSkipped
		}
		_, measured, err := p.Spread(ctx, partitionBytes)
		rested = time.Now().Add(min(time.Duration(measured)*restEach, restMax))
		return err
	}}
}

func (p *Partitions) complete(ctx context.Context, t *job.Turn) error {
	if !p.Map().Formed() {
		return job.ErrSkipped
	}
	if all, err := p.List(ctx); err != nil || len(all) == 0 {
		return job.Skip(err)
	}
	if mine, err := t.Hold(ctx); !mine {
		return job.Skip(err)
	}
	t.Supervise(ctx, AtOnce(p.Shards()), p.tasks)
	return nil
}

func (p *Partitions) tasks(ctx context.Context) (map[string]job.Task, error) {
	all, err := p.List(ctx)
	tasks := map[string]job.Task{}
	for _, one := range all {
		task := job.Task{Run: func(ctx context.Context) error {
			if err := one.Complete(ctx); err != nil {
				return fmt.Errorf("bucket %s: %w", one.Bucket, err)
			}
			p.ended.Store(true)
			return nil
		}}
		if one.Cancelling { // interrupts the copy
			task.Revision = 1
		}
		tasks[one.ID] = task
	}
	return tasks, err
}
