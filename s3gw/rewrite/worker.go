package rewrite

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/placement/topology"
	jobs "ashlar/s3gw/internal/job"
	"ashlar/s3gw/store"
)

const (
	// jobEvery is the pause between two looks at the job, idleEvery while no plan can exist.
	jobEvery  = time.Second
	idleEvery = 10 * time.Minute
	// pollPerRead keeps the polls of all gateways to a thousand reads a second.
	pollPerRead = time.Millisecond
	// shardsPerStep keeps the polls of a gateway independent of the number of shards.
	shardsPerStep = 16
	// saveEvery is how often progress is stored.
	saveEvery = 2 * time.Second
)

// backoff is the pause after a round or a turn that achieved nothing.
var backoff = ashlar.Backoff{Min: 2 * time.Second, Max: 10 * time.Minute}

type worker struct {
	*Cluster
	rewriter *store.Rewriter
	gate     *gate
	log      *slog.Logger

	// unfinished are the shards that runJob has not seen done since the job's row has jobVersion; the
	// next is first. It only saves reads: the rows decide when a round ends.
	unfinished []int
	jobVersion uint64
}

// Run does this gateway's share of the job and of the transitions until ctx ends. It looks for
// transitions every so often.
func (c *Cluster) Run(ctx context.Context, every time.Duration) {
	w := &worker{Cluster: c, rewriter: c.Store.Rewriter(), gate: newGate(c), log: cmp.Or(c.Log, slog.New(slog.DiscardHandler))}
	var both sync.WaitGroup
	both.Go(func() { w.transitions(every).Run(ctx) })
	w.runJob(ctx)
	both.Wait()
}

// pollTime is the least pause between two looks at so many shards.
func (w *worker) pollTime(shards int) time.Duration {
	w.gate.mu.Lock()
	defer w.gate.mu.Unlock()
	return time.Duration(shards*w.gate.gateways) * pollPerRead
}

func (w *worker) runJob(ctx context.Context) {
	var idleSince time.Time // when it last saw that no job runs
	for shards := 0; ashlar.Sleep(ctx, ashlar.PollPause(ctx, max(jobEvery, w.pollTime(shards)))) == nil; {
		if m := w.Maps(); !m.Formed() || PlanID(m) == "" && time.Since(idleSince) < idleEvery {
			continue
		}
		for more := true; more && ctx.Err() == nil; {
			j, err := w.job(ctx)
			m := w.Maps()
			if err != nil {
				break
			}
			idleSince, shards = time.Now(), 0
			if !j.running(m) {
				break
			}
			idleSince, shards = time.Time{}, len(m.Shards)
			more = j.mayProceed(m) == nil && (j.Rest == 0 || time.Until(j.Begin) <= 0) && w.step(ctx, &j)
		}
	}
}

// mayProceed returns why the job must pause. Rebuilds and rebalancing need the same disks.
func (j *job) mayProceed(m *topology.Map) error {
	switch {
	case m.Settings.MovesPaused:
		return errPaused
	case m.Filling():
		return errMovesFirst
	case j.superseded(m):
		return errSuperseded
	case j.Compression != "" && m.Stored&topology.StoresCompression == 0: // a scan would skip all conversions
		return errOldMap
	}
	return nil
}

// visit gives the next unfinished shards a turn. It reports whether any has advanced or was found done.
func (w *worker) visit(ctx context.Context, j *job) bool {
	if len(w.unfinished) == 0 || w.jobVersion != j.version {
		w.unfinished, w.jobVersion = rand.Perm(len(w.Maps().Shards)), j.version
	}
	due := w.unfinished[:min(shardsPerStep, len(w.unfinished))]
	seen := make([]round, len(due))
	walk := func(ctx context.Context, t *jobs.Turn) error {
		p, err := w.progress(ctx, j, t.Shard)
		if err != nil {
			return jobs.Skip(err)
		}
		seen[slices.Index(due, int(t.Shard))] = p.round
		if p.Done {
			return jobs.ErrSkipped
		}
		if mine, err := t.Hold(ctx); !mine {
			return jobs.Skip(err)
		}
		t.Advanced, err = w.walk(ctx, j, t.Shard)
		return err
	}
	advanced, _ := w.shardWorker(jobs.Job{Name: "rewrite", Turn: walk}).RoundOf(ctx, due) // the rows keep the failures
	w.unfinished = w.unfinished[len(due):]
	for i, r := range seen {
		if r.Done || r.Round > j.Round {
			advanced = true
		} else {
			w.unfinished = append(w.unfinished, due[i])
		}
	}
	return advanced
}

// step visits some shards, and ends the round if all are done. It reports whether the job
// has advanced.
func (w *worker) step(ctx context.Context, j *job) bool {
	advanced := w.visit(ctx, j)
	if len(w.unfinished) > 0 {
		return advanced
	}
	all, err := w.allProgress(ctx, j)
	if i := slices.IndexFunc(all, func(p progress) bool { return p.Round > j.Round }); err == nil && i >= 0 {
		next := *j // a recovery has set the job back, or j is old and the write fails
		next.Round = all[i].Round + 1
		return w.write(ctx, 0, jobKey, j.version, next) == nil
	}
	if err != nil || slices.ContainsFunc(all, func(p progress) bool { return !p.Done || p.Round != j.Round }) {
		return false
	}
	end := func(ctx context.Context, t *jobs.Turn) (err error) { // it may read all buckets, so one gateway does it
		if mine, err := t.Hold(ctx); !mine {
			return jobs.Skip(err)
		}
		t.Advanced, err = w.endRound(ctx, j, all)
		return err
	}
	ended, _ := w.shardWorker(jobs.Job{Name: "rewrite", Turn: end}).RoundOf(ctx, []int{0})
	return ended
}

// endRound begins the next round, or finishes the job. It reports whether it has done either.
func (w *worker) endRound(ctx context.Context, j *job, all []progress) (bool, error) {
	if now, err := w.job(ctx); err != nil || now.version != j.version {
		return false, jobs.Skip(err)
	}
	next, again := *j, false
	next.Failed, next.Error = 0, ""
	for _, p := range all {
		next.Failed, next.Error, again = next.Failed+p.Failed, cmp.Or(next.Error, p.Error), again || p.Rewrote
	}
	if !again && next.Failed == 0 {
		var err error
		if again, err = w.missed(ctx, j, all); err != nil {
			return false, err
		}
	}
	switch {
	case again:
		next.Round, next.Rest = j.Round+1, 0
	case next.Failed > 0:
		next.Round, next.Rest = j.Round+1, min(max(2*j.Rest, backoff.Min), backoff.Max)
	default:
		next.Finished = time.Now().UTC()
	}
	next.Begin = time.Now().UTC().Add(next.Rest)
	if err := w.write(ctx, 0, jobKey, j.version, next); err != nil {
		return false, jobs.Skip(err)
	}
	if next.Failed > 0 {
		w.log.Warn("rewrite: some versions could not be rewritten, and are tried again", "plan", j.Plan, "versions", next.Failed, "error", next.Error)
	} else if !next.Finished.IsZero() {
		w.log.Info("rewrite: finished; earlier backups refer to pieces that are freed, so take a new one", "plan", j.Plan)
	}
	return true, nil
}

// walk continues the round in one shard for a turn. It reports whether it made progress, and why the last
// version failed.
func (w *worker) walk(ctx context.Context, j *job, shard ashlar.ShardID) (advanced bool, failure error) {
	now, err := w.job(ctx) // j may be a turn old, or many
	if err != nil || now.version != j.version {
		return false, jobs.ErrSkipped
	}
	p, err := w.progress(ctx, j, shard)
	if err != nil || p.Done || p.Round != j.Round {
		return false, jobs.ErrSkipped
	}
	t := &tracker{w: w, j: j, shard: shard, p: p}
	if p.Cursor == nil && !t.begin(ctx) {
		return false, jobs.ErrSkipped
	}
	ctx, cancel := context.WithCancel(ctx)
	var saving sync.WaitGroup
	saving.Go(func() {
		for ashlar.Sleep(ctx, saveEvery) == nil && t.save(ctx) {
		}
		cancel()
	})
	admit := func(ctx context.Context, to topology.Class, extents []ashlar.Extent) (func(), error) {
		if !slices.Contains(j.Targets, targetOf(to)) {
			return nil, errSuperseded
		}
		return w.gate.admit(ctx, to, extents, j.mayProceed)
	}
	for deadline := time.Now().Add(turnLength); !p.Done && ctx.Err() == nil && time.Now().Before(deadline); {
		page, err := w.due(ctx, j, shard, p.Cursor)
		if err != nil {
			t.change(func(p *progress) { p.Waiting = err.Error() })
			break
		}
		tasks := page.List
		out := runTasks(ctx, tasks, deadline, admit, t.count)
		failure = cmp.Or(out.failure, failure)
		p = t.change(func(p *progress) {
			p.Failed, p.Waiting = p.Failed+out.failed, string(out.wait)
			if out.failure != nil {
				p.Error = out.failure.Error()
			}
			p.Cursor, p.Done = page.Next, page.Next == nil
			if out.ended < len(tasks) {
				p.Cursor, p.Done = tasks[out.ended].At, false
			}
		})
		if advanced = out.wait == ""; !advanced {
			break
		}
	}
	cancel()
	saving.Wait()
	return t.save(ctx) && advanced, failure
}

// due returns what the job has to do in a page of a shard.
func (w *worker) due(ctx context.Context, j *job, shard ashlar.ShardID, from []byte) (store.Tasks, error) {
	page, err := w.rewriter.Outdated(ctx, shard, from, pageRows)
	page.List = slices.DeleteFunc(page.List, func(t store.Task) bool { return t.Class.Name != "" && !j.covers(t.Class.Name) })
	return page, err
}

// covers reports whether the class existed when the plan was made.
func (j *job) covers(class string) bool {
	return slices.ContainsFunc(j.Targets, func(t target) bool { return t.Class == class })
}

// tracker holds the progress of a walk between saves.
type tracker struct {
	w     *worker
	j     *job
	shard ashlar.ShardID

	mu sync.Mutex
	p  progress
}

func (t *tracker) change(fn func(*progress)) progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn(&t.p)
	return t.p
}

func (t *tracker) count(done store.Rewritten) {
	t.change(func(p *progress) {
		p.Versions, p.Bytes = p.Versions+done.Versions, p.Bytes+done.Bytes
		if done.Bytes > 0 {
			p.Rewrote, p.Waiting = true, ""
		}
	})
}

// save stores the progress, also after ctx has ended. It reports false if that failed, or if
// another gateway has written the row.
func (t *tracker) save(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), metaTimeout)
	defer cancel()
	p := t.change(func(p *progress) { p.Updated = time.Now().UTC() })
	if t.w.write(ctx, t.shard, progressKey, p.version, p) != nil {
		return false
	}
	stored, err := t.w.progress(ctx, t.j, t.shard)
	if err != nil || !stored.Updated.Equal(p.Updated) {
		return false
	}
	t.change(func(p *progress) { p.version = stored.version })
	return true
}
