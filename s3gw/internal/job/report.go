package job

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"ashlar"
)

const (
	// A shard or task is failing after failuresMin failures in a row over failingAfter. A failure is
	// forgotten when the next attempt has been overdue for forgetAfter.
	failuresMin  = 3
	failingAfter = time.Minute
	forgetAfter  = 3 * time.Minute
	// logEvery is the least time between two warnings of a worker.
	logEvery = time.Minute
)

type counts struct{ turns, running, failures atomic.Int64 }

// subject is the turns of a job in a shard, or one of their tasks.
type subject struct {
	job, task string
	shard     ashlar.ShardID
}

type failure struct {
	first, last, until time.Time
	count              int
	text               string
}

func (f failure) lasts() bool { return f.count >= failuresMin && f.last.Sub(f.first) >= failingAfter }

func (r *Runner) countsOf(job string) *counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.counts == nil {
		r.counts, r.failures = map[string]*counts{}, map[subject]failure{}
	}
	if r.counts[job] == nil {
		r.counts[job] = &counts{}
	}
	return r.counts[job]
}

// note records the result of a turn or task that will rest for so long, and returns it.
func (t *Turn) note(task string, err error, rest time.Duration) error {
	r, of := t.w.r, subject{t.w.job.Name, task, t.Shard}
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		delete(r.failures, of)
		return nil
	}
	if task == "" {
		err = fmt.Errorf("shard %d: %w", t.Shard, err)
	}
	t.w.counts.failures.Add(1)
	f, now := r.failures[of], time.Now()
	if now.After(f.until) {
		f = failure{first: now}
	}
	if !f.lasts() { // the text stays the same while it is reported: each change reaches the quorum
		f.text = err.Error()
	}
	f.count, f.last, f.until = f.count+1, now, now.Add(max(rest, t.w.job.Every)+forgetAfter)
	r.failures[of] = f
	return err
}

// Note counts and logs the failure of a task that the turn repeats by itself. Nil ends the failure.
func (t *Turn) Note(ctx context.Context, task string, err error) {
	t.w.warn(ctx, t.note(task, err, 0))
}

// forgetTasks drops the failures of the shard's other tasks.
func (t *Turn) forgetTasks(except map[string]Task) {
	t.w.r.mu.Lock()
	defer t.w.r.mu.Unlock()
	maps.DeleteFunc(t.w.r.failures, func(of subject, _ failure) bool {
		_, kept := except[of.task]
		return of.job == t.w.job.Name && of.shard == t.Shard && of.task != "" && !kept
	})
}

func (w *Worker) warn(ctx context.Context, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil && time.Since(w.logged) >= logEvery {
		w.logged = time.Now()
		w.r.Log.WarnContext(ctx, "a job failed and is tried again", "job", w.job.Name, "error", err)
	}
}

// Failing returns the first by name of the matching jobs that keep failing, and the cause. Both are
// empty if there is none. It does not block.
func (r *Runner) Failing(match func(job string) bool) (job, cause string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for of, f := range r.failures {
		first := job == "" || slices.Compare([]string{of.job, f.text}, []string{job, cause}) < 0
		if first && f.lasts() && time.Now().Before(f.until) && match(of.job) {
			job, cause = of.job, f.text
		}
	}
	return job, cause
}

// Failures counts the failed turns and tasks of a job.
func (r *Runner) Failures(job string) int64 { return r.countsOf(job).failures.Load() }

var (
	label        = []string{"name"} // Prometheus uses "job" itself
	turnsDesc    = prometheus.NewDesc("ashlar_job_turns_total", "Turns that a background job took under a lease.", label, nil)
	runningDesc  = prometheus.NewDesc("ashlar_job_shards", "Shards in which a background job is working under a lease.", label, nil)
	failuresDesc = prometheus.NewDesc("ashlar_job_failures_total", "Turns and tasks of a background job that failed.", label, nil)
)

// Describe implements prometheus.Collector.
func (r *Runner) Describe(ch chan<- *prometheus.Desc) {
	ch <- turnsDesc
	ch <- runningDesc
	ch <- failuresDesc
}

// Collect implements prometheus.Collector.
func (r *Runner) Collect(ch chan<- prometheus.Metric) {
	r.mu.Lock()
	all := maps.Clone(r.counts)
	r.mu.Unlock()
	for job, n := range all {
		ch <- prometheus.MustNewConstMetric(turnsDesc, prometheus.CounterValue, float64(n.turns.Load()), job)
		ch <- prometheus.MustNewConstMetric(runningDesc, prometheus.GaugeValue, float64(n.running.Load()), job)
		ch <- prometheus.MustNewConstMetric(failuresDesc, prometheus.CounterValue, float64(n.failures.Load()), job)
	}
}
