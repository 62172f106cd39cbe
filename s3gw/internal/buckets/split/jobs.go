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
	// Job is the name of the job that completes splits.
	Job = "partitions"
	// planJobName is the name of the job that begins them. Both names are stored in leases.
	planJobName = "spread"

	turnEvery = time.Second
	// growthBytes is about how fast the rows of a partition can grow in a second.
	growthBytes = 10 << 20
	// Each partition that was measured puts off the next turnEvery, so that idle buckets cost little.
	restEach, restMax = 2 * time.Millisecond, 10 * time.Minute
)

// AtOnce is how many splits run at the same time. Each fills two shards, and one gateway
// holds the batches of all.
func AtOnce(shards int) int { return min(max(shards/2, 4), 64) }

// task is a split that has begun, as the job that completes it sees it.
type task struct {
	id         string
	bucket     string
	cancelling bool
	complete   func(context.Context) error
}

// jobs is the two background jobs. One begins the splits that are due, and the other completes all that
// have begun. Both have their lease on the first shard, so one gateway does the work.
type jobs struct {
	*job.Runner
	list func(context.Context) ([]task, error)
	// beginDue begins the splits that are due for a size limit, and counts the partitions.
	beginDue func(ctx context.Context, partitionBytes int64) (begun, measured int, err error)

	ended atomic.Bool // a split has ended since the last measurement
}

// run runs both jobs until ctx ends.
func (p *jobs) run(ctx context.Context, partitionBytes int64) {
	job.RunAll(ctx, p.Worker(p.planJob(partitionBytes)), p.Worker(job.Job{
		Name: Job, Turn: p.complete, Shards: 1, Every: turnEvery, Eager: true, Lease: 10 * time.Second,
		Backoff: ashlar.Backoff{Min: 2 * turnEvery, Max: 2 * turnEvery},
	}))
}

func (p *jobs) planJob(partitionBytes int64) job.Job {
	every := min(max(time.Duration(partitionBytes/growthBytes), 2), 60) * time.Second
	due, rested := time.Now().Add(every), time.Now()
	return job.Job{Name: planJobName, Shards: 1, Every: turnEvery, Lease: 3 * every, Turn: func(ctx context.Context, t *job.Turn) error {
		m, ended := p.Map(), p.ended.Swap(false)
		if !m.Formed() || !m.PartitionsMove {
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
		_, measured, err := p.beginDue(ctx, partitionBytes)
		rested = time.Now().Add(min(time.Duration(measured)*restEach, restMax))
		return err
	}}
}

func (p *jobs) complete(ctx context.Context, t *job.Turn) error {
	if !p.Map().Formed() {
		return job.ErrSkipped
	}
	if all, err := p.list(ctx); err != nil || len(all) == 0 {
		return job.Skip(err)
	}
	if mine, err := t.Hold(ctx); !mine {
		return job.Skip(err)
	}
	t.Supervise(ctx, AtOnce(p.Shards()), p.tasks)
	return nil
}

func (p *jobs) tasks(ctx context.Context) (map[string]job.Task, error) {
	all, err := p.list(ctx)
	tasks := map[string]job.Task{}
	for _, one := range all {
		run := job.Task{Run: func(ctx context.Context) error {
			if err := one.complete(ctx); err != nil {
				return fmt.Errorf("bucket %s: %w", one.bucket, err)
			}
			p.ended.Store(true)
			return nil
		}}
		if one.cancelling { // interrupts the copy
			run.Revision = 1
		}
		tasks[one.id] = run
	}
	return tasks, err
}
