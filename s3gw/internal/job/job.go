// Package job runs the background work of a gateway, shard by shard.
//
// A Job describes one turn in one metadata shard. The runner schedules the turns within the job's
// budget, renews the shard's lease, cancels a turn that has lost it, keeps a cursor between turns,
// backs off after failures, and reports to the log, the metrics and the cluster status.
//
// A lease only saves work. Two gateways can overlap, so a job changes rows only by transactions
// that depend on what it has read. Progress that must survive a restart belongs in such a row.
// The package knows no S3: package store supplies the rows, and wires the jobs.
package job

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
)

// Job is one kind of work.
type Job struct {
	// Name labels its metrics and is the key of its lease rows, which other releases share: never change it.
	Name string
	// Turn works on one shard. Its context ends when the lease is lost.
	Turn func(context.Context, *Turn) error
	// Shards limits it to the first shards. Zero means all shards of the cluster map.
	Shards int

	// Every is the interval between turns. Slowdown, if set, may return a longer one.
	Every    time.Duration
	Slowdown func() time.Duration
	// Rotate gives only idleShardsMax idle shards a turn in each interval but the first. A shard is
	// idle if this gateway has not held it, woken it or failed in it lately.
	Rotate bool
	// Eager skips the interval before the first turn.
	Eager bool
	// AtOnce bounds the turns that run at the same time. Zero is no bound.
	AtOnce int
	// Backoff is the pause of a shard or Task that has failed.
	Backoff ashlar.Backoff

	// Lease is how long a shard waits for a gateway that has died.
	Lease time.Duration
	// Yield releases the lease after each turn. Otherwise it is kept until it expires or Run ends.
	Yield bool
	// Exclusive also ends a turn when renewals have failed for half of Lease.
	Exclusive bool
}

// ErrSkipped is the result of a turn that counts neither as a success nor as a failure.
var ErrSkipped = errors.New("the turn was skipped")

// Skip is the result of a turn that could not begin. A shard that is unavailable or full shows in the
// status by itself. A row that cannot be decoded does not, and would stop the job for ever.
func Skip(cause error) error {
	if ashlar.Is(cause, ashlar.Corrupt) || ashlar.Is(cause, ashlar.Invalid) {
		return cause
	}
	return ErrSkipped
}

// Runner is shared by the jobs of a gateway. Set the exported fields before any other use.
type Runner struct {
	// Get, Scan and Commit have deadlines of their own. Get returns nil if there is no such row.
	Get    func(context.Context, ashlar.ShardID, []byte) (*meta.Row, error)
	Scan   func(context.Context, ashlar.ShardID, meta.ScanRequest) (meta.ScanPage, error)
	Commit func(context.Context, ashlar.ShardID, *meta.Txn) error
	// View returns a Runner whose Get, Scan and Commit have these options too, and commit the record of
	// the change unless that is nil. The result runs no jobs. Only callers with options need View.
	View func(meta.Options, *audit.Change) *Runner
	// Map returns nil before there is a cluster map.
	Map func() *topology.Map
	Now func() time.Time
	Log *slog.Logger
	// Holder names this gateway in lease rows.
	Holder [16]byte
	// LeaseMax, unless it is zero, shortens the leases of all jobs. All gateways need the same.
	LeaseMax time.Duration

	mu       sync.Mutex
	counts   map[string]*counts // by job
	failures map[subject]failure
}

// Shard returns the scanner of a shard.
func (r *Runner) Shard(shard ashlar.ShardID) meta.Scanner {
	return func(ctx context.Context, req meta.ScanRequest) (meta.ScanPage, error) { return r.Scan(ctx, shard, req) }
}

// Shards returns the number of shards, 0 until the cluster is formed.
func (r *Runner) Shards() int {
	if m := r.Map(); m.Formed() {
		return len(m.Shards)
	}
	return 0
}

// Worker takes the turns of one job. Run and Round must not overlap.
type Worker struct {
	job    Job
	r      *Runner
	counts *counts

	mu     sync.Mutex
	turns  map[ashlar.ShardID]*Turn
	start  func(*Turn) // nil unless Run runs
	logged time.Time
	order  []int // of the shards for Rotate; the next is first
}

// Worker returns a new worker for a job.
func (r *Runner) Worker(j Job) *Worker {
	if r.LeaseMax > 0 {
		j.Lease = min(j.Lease, r.LeaseMax)
	}
	return &Worker{job: j, r: r, counts: r.countsOf(j.Name), turns: map[ashlar.ShardID]*Turn{}}
}

// Turn is a worker's state in one shard. One goroutine at a time uses it.
type Turn struct {
	Shard ashlar.ShardID
	// Cursor is kept from one turn to the next, in memory.
	Cursor []byte
	// Advanced is set by a turn that made progress and has more to do. The next one follows at once,
	// or after the shortest back-off if this one fails.
	Advanced bool

	w        *Worker
	failures int       // in a row
	retry    time.Time // the end of the back-off
	leased   bool      // the lease row may name this gateway
	held     func()    // starts the renewal, once in a turn

	busy, again bool      // guarded by w.mu: it has a goroutine, and was woken meanwhile
	activeUntil time.Time // guarded by w.mu
}

// shards are in random order, so that gateways begin at different ones.
func (w *Worker) shards() []int { return rand.Perm(cmp.Or(w.job.Shards, w.r.Shards())) }

func (w *Worker) turnLocked(shard ashlar.ShardID) *Turn {
	if w.turns[shard] == nil {
		w.turns[shard] = &Turn{Shard: shard, w: w}
	}
	return w.turns[shard]
}

// Run gives each shard its turns until ctx ends, and then releases the leases.
func (w *Worker) Run(ctx context.Context) {
	var all sync.WaitGroup
	slots := make(chan struct{}, w.job.AtOnce)
	w.mu.Lock()
	w.start = func(t *Turn) { all.Go(func() { t.drain(ctx, slots) }) }
	w.mu.Unlock()
	for eager := w.job.Eager; eager || w.pause(ctx, 0) == nil; eager = false {
		w.poll()
	}
	w.mu.Lock()
	w.start = nil
	w.mu.Unlock()
	all.Wait()
	for _, t := range w.turns {
		all.Go(func() { t.release(ctx) })
	}
	all.Wait()
}

// RunAll runs workers side by side.
func RunAll(ctx context.Context, workers ...*Worker) {
	var all sync.WaitGroup
	for _, w := range workers {
		all.Go(func() { w.Run(ctx) })
	}
	all.Wait()
}

func (w *Worker) pause(ctx context.Context, tasks int) error {
	d := Stretch(w.job.Every, tasks)
	if w.job.Slowdown != nil {
		d = max(d, w.job.Slowdown())
	}
	return ashlar.Sleep(ctx, ashlar.PollPause(ctx, d))
}

// Wake makes Run give a shard a turn now, or after the one that it has. It does not block.
func (w *Worker) Wake(shard ashlar.ShardID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.start == nil {
		return
	}
	t := w.turnLocked(shard)
	t.activeUntil = time.Now().Add(w.job.Lease)
	w.wakeLocked(t)
}

func (w *Worker) wakeLocked(t *Turn) {
	t.again = t.busy
	if !t.busy {
		t.busy = true
		w.start(t)
	}
}

// drain takes turns until nothing asks for another. It gives up its slot in between.
func (t *Turn) drain(ctx context.Context, slots chan struct{}) {
	for more := true; more; {
		if cap(slots) > 0 {
			slots <- struct{}{}
		}
		t.w.warn(ctx, t.take(ctx))
		if cap(slots) > 0 {
			<-slots
		}
		t.w.mu.Lock()
		more = t.Advanced || t.again
		t.busy, t.again = more, false
		t.w.mu.Unlock()
	}
}

// Round gives each shard one turn, and reports whether any has advanced.
func (w *Worker) Round(ctx context.Context) (advanced bool, err error) {
	return w.RoundOf(ctx, w.shards())
}

// RoundOf is Round for some shards.
func (w *Worker) RoundOf(ctx context.Context, shards []int) (advanced bool, err error) {
	errs, moved := make([]error, len(shards)), make([]bool, len(shards))
	var group errgroup.Group
	group.SetLimit(cmp.Or(w.job.AtOnce, -1))
	for i, n := range shards {
		w.mu.Lock()
		t := w.turnLocked(ashlar.ShardID(n))
		w.mu.Unlock()
		group.Go(func() error {
			errs[i] = t.take(ctx)
			moved[i] = t.Advanced
			return nil
		})
	}
	_ = group.Wait() // the errors are in errs
	return slices.Contains(moved, true), cmp.Or(ctx.Err(), errors.Join(errs...))
}

// take runs one turn unless the shard backs off, and returns its failure.
func (t *Turn) take(ctx context.Context) error {
	t.Advanced = false
	if ctx.Err() != nil || time.Now().Before(t.retry) {
		return nil
	}
	err := t.fenced(ctx)
	if err == ErrSkipped || ctx.Err() != nil {
		return nil
	}
	if err == nil || t.Advanced {
		t.failures = 0
	}
	var rest time.Duration
	if err != nil {
		rest = t.w.job.Backoff.Pause(t.failures)
		t.keepActive(rest)
		t.failures, t.retry = t.failures+1, time.Now().Add(rest)
	}
	return t.note("", err, rest)
}
