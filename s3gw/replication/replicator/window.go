package replicator

import (
	"cmp"
	"slices"
	"sync"

	"ashlar/s3gw/store"
)

const (
	// A window takes no further batch while waitingKeysMax keys wait for a worker, or it holds windowJobsMax jobs.
	// The latter is how far other changes get ahead of a large object.
	waitingKeysMax = batchJobs / 2
	windowJobsMax  = 10_000
)

// batch is the jobs of one read of the feed, the walk or the failed jobs.
type batch struct {
	jobs []job
	// advance moves the progress past it.
	advance func(*progress)
	// retried says that its jobs are saved among the failed ones.
	retried bool

	left  int  // jobs that have not ended; guarded by the window's lock
	ended bool // collect has returned its jobs
}

// weight counts an empty batch too, since it takes memory.
func (b *batch) weight() int { return max(len(b.jobs), 1) }

type queuedJob struct {
	*job
	batch *batch
}

type versionName struct {
	key string
	id  store.VersionID
}

// window runs the batches that a lane has read and not yet saved. They overlap, so the link is not idle
// at the end of each. The jobs of a key run in order, and batches leave in order, so the saved progress
// never passes a job that has not ended. Only the lane's goroutine calls it.
type window struct {
	run        func(*job) error
	workersMax int
	workers    sync.WaitGroup
	// changed wakes the lane when there is something to collect, or a batch fits. It is never closed.
	changed chan struct{}

	batches  []*batch
	weight   int
	versions map[versionName]int // counts the jobs of the batches

	mu struct {
		sync.Mutex
		queues  map[string][]queuedJob // by key; a job stays first while it runs
		waiting []string               // the keys that have jobs, but no worker
		workers int
		ended   []*batch
		err     error // while it is set, no job starts
	}
}

func newWindow(workersMax int, run func(*job) error) *window {
	w := &window{run: run, workersMax: workersMax, changed: make(chan struct{}, 1), versions: map[versionName]int{}}
	w.mu.queues = map[string][]queuedJob{}
	return w
}

func (w *window) empty() bool { return len(w.batches) == 0 }

func (w *window) full() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.waiting) >= waitingKeysMax || w.weight >= windowJobsMax
}

// holds reports whether a version has a job whose result is not saved yet.
func (w *window) holds(key string, id store.VersionID) bool {
	return w.versions[versionName{key, id}] > 0
}

// add starts a batch.
func (w *window) add(b *batch) {
	w.batches = append(w.batches, b)
	w.weight += b.weight()
	w.mu.Lock()
	defer w.mu.Unlock()
	if b.left = len(b.jobs); b.left == 0 {
		w.mu.ended = append(w.mu.ended, b)
	}
	for i := range b.jobs {
		j := &b.jobs[i]
		w.versions[versionName{j.Key, j.ID}]++
		if len(w.mu.queues[j.Key]) == 0 {
			w.mu.waiting = append(w.mu.waiting, j.Key)
		}
		w.mu.queues[j.Key] = append(w.mu.queues[j.Key], queuedJob{j, b})
	}
	w.startWorkersLocked()
}

func (w *window) startWorkersLocked() {
	for ; w.mu.workers < min(w.workersMax, len(w.mu.queues)); w.mu.workers++ {
		w.workers.Go(w.work)
	}
}

func (w *window) work() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.mu.waiting) > 0 && w.mu.err == nil {
		if len(w.mu.waiting) == waitingKeysMax {
			w.wake()
		}
		key := w.mu.waiting[0]
		w.mu.waiting = w.mu.waiting[1:]
		w.runKeyLocked(key)
	}
	w.mu.workers--
}

// runKeyLocked runs a key's jobs of one batch, and releases the lock during each. Those of the next batch
// wait for another turn, so keys that change all the time cannot keep every worker. A job that
// fails stays first.
func (w *window) runKeyLocked(key string) {
	for w.mu.err == nil {
		j := w.mu.queues[key][0]
		w.mu.Unlock()
		err := w.run(j.job)
		w.mu.Lock()
		if err != nil {
			w.mu.err = cmp.Or(w.mu.err, err)
			w.wake()
			break
		}
		j.batch.left--
		if j.batch.left == 0 {
			w.mu.ended = append(w.mu.ended, j.batch)
			w.wake()
		}
		rest := w.mu.queues[key][1:]
		if len(rest) == 0 {
			delete(w.mu.queues, key)
			return
		}
		w.mu.queues[key] = rest
		if rest[0].batch != j.batch {
			break
		}
	}
	w.mu.waiting = append(w.mu.waiting, key)
}

func (w *window) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// collect returns the jobs of the batches that have ended since its last call. It also removes and returns
// the batches before the first one that still runs. It fails with the first error of a job.
func (w *window) collect() (ended []job, passed []*batch, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.err != nil {
		return nil, nil, w.mu.err
	}
	for _, b := range w.mu.ended {
		b.ended, ended = true, append(ended, b.jobs...)
	}
	w.mu.ended = nil
	for _, b := range w.batches {
		if !b.ended {
			break
		}
		passed = append(passed, b)
		w.weight -= b.weight()
		for _, j := range b.jobs {
			name := versionName{j.Key, j.ID}
			w.versions[name]--
			if w.versions[name] == 0 {
				delete(w.versions, name)
			}
		}
	}
	w.batches = slices.Delete(w.batches, 0, len(passed))
	return ended, passed, nil
}

// pause starts no further job until resume is called. Those in flight continue.
func (w *window) pause(cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.err = cause
}

// resume ends a pause, and runs the jobs that have failed again.
func (w *window) resume() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.err = nil
	w.startWorkersLocked()
}

// stop starts no further job, and lets those in flight run to their end. A plain remote would otherwise
// get their versions twice.
func (w *window) stop(cause error) {
	w.pause(cause)
	w.workers.Wait()
}
