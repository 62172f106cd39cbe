package job

import (
	"context"
	"sync"

	"ashlar"
)

// Task is long work within a turn. Its errors should name what it works on.
type Task struct {
	Run func(context.Context) error
	// Revision restarts a task that runs with a lower one.
	Revision int
}

type runningTask struct {
	cancel   context.CancelFunc
	done     chan struct{} // closed by the task
	revision int
}

// Supervise keeps up to limit of the listed tasks running; zero is no limit. At the job's interval it
// starts again those that have returned, and cancels those that are no longer listed. A list that
// fails changes nothing. It returns when no task is left, or when ctx and all tasks have ended.
func (t *Turn) Supervise(ctx context.Context, limit int, list func(context.Context) (map[string]Task, error)) {
	var all sync.WaitGroup
	defer t.forgetTasks(nil)
	defer all.Wait()
	running := map[string]runningTask{}
	for first := true; first || t.w.pause(ctx, len(running)) == nil; first = false {
		wanted, err := list(ctx)
		if err != nil {
			if Skip(err) != ErrSkipped {
				t.w.warn(ctx, t.note("list", err, 0)) // forgotten with the next list
			}
			continue
		}
		t.forgetTasks(wanted)
		for key, r := range running {
			select {
			case <-r.done:
				delete(running, key)
			default:
				if task, ok := wanted[key]; !ok || task.Revision > r.revision {
					r.cancel()
				}
			}
		}
		if len(wanted)+len(running) == 0 {
			return
		}
		for key, task := range wanted { // in random order, so that none that fails holds up the others
			if _, runs := running[key]; runs || limit > 0 && len(running) >= limit {
				continue
			}
			ctx, cancel := context.WithCancel(ctx)
			r := runningTask{cancel, make(chan struct{}), task.Revision}
			running[key] = r
			all.Go(func() {
				defer close(r.done)
				defer cancel()
				rest := t.w.job.Backoff.Pause(0)
				if err := task.Run(ctx); ctx.Err() == nil && t.note(key, err, rest) != nil {
					t.w.warn(ctx, err)
					_ = ashlar.Sleep(ctx, ashlar.PollPause(ctx, rest))
				}
			})
		}
	}
}
