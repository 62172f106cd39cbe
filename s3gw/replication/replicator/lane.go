package replicator

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/store"
)

const (
	// batchJobs is how many changes or retries are taken at once, keysAtOnce how many of their
	// keys are sent side by side.
	batchJobs  = 256
	keysAtOnce = 16
	// An idle lane looks at the feed every idleMin, and less often down to idleMax.
	idleMin = 50 * time.Millisecond
	idleMax = time.Second
	// awayMax is the longest pause between two looks at a remote that is away.
	awayMax = 15 * time.Second
)

// errAway says that the remote as a whole takes nothing. The lane waits where it is.
var errAway = errors.New("the destination is away")

// lane sends one slot to one remote. Lanes do not wait for one another.
type lane struct {
	sender
	slot    *slot
	retries retries
}

func (l *lane) work(ctx context.Context) error {
	for {
		if err := l.await(ctx); err != nil {
			return err
		}
		if err := l.send(ctx); err != errAway {
			return err
		}
		sleep(ctx, time.Second)
	}
}

// await returns when the remote takes replicas.
func (l *lane) await(ctx context.Context) error {
	for pause := time.Second; ; pause = min(2*pause, awayMax) {
		why := ""
		if _, err := l.target.Probe(ctx, l.Bucket); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			why = err.Error()
		}
		if why != "" && l.progress().Error == "" {
			l.slot.log.Warn("replication waits for its destination", "destination", l.String(), "err", why)
		}
		if err := l.save(ctx, nil, func(p *progress) { p.Error = why }); err != nil || why == "" {
			return err
		}
		sleep(ctx, pause)
	}
}

// send takes turns between new changes, what was there before, and retries.
func (l *lane) send(ctx context.Context) error {
	for pause := idleMin; ; {
		idle := true
		for _, step := range []func(context.Context) (bool, error){l.follow, l.walk, l.retry} {
			busy, err := step(ctx)
			if err != nil {
				return err
			}
			idle = idle && !busy
		}
		if !idle {
			pause = idleMin
		} else if sleep(ctx, pause) {
			pause = min(2*pause, idleMax)
		}
	}
}

// follow sends the next changes. Where they are gone, the worker starts again with a walk.
func (l *lane) follow(ctx context.Context) (busy bool, err error) {
	changes, err := l.feed.Read(ctx, l.slot.number, l.progress().Done, batchJobs)
	if err != nil || len(changes) == 0 {
		return false, err
	}
	var jobs []job
	for i := range changes {
		jobs = append(jobs, l.jobsOf(&changes[i])...)
	}
	return true, l.finish(ctx, jobs, func(p *progress) {
		for i := range changes {
			if p.Done = changes[i].Cursor; p.Done.Seq <= p.Counted {
				p.Behind.count(l.jobsOf(&changes[i]), -1)
			}
		}
		p.Counted = max(p.Counted, p.Done.Seq)
	})
}

// walk sends the next keys of those that were there before the lane's place in the feed.
func (l *lane) walk(ctx context.Context) (busy bool, err error) {
	p := l.progress()
	if p.Walk.Since.IsZero() {
		return false, nil
	}
	head, err := l.feed.Head(ctx, l.slot.number)
	if err != nil {
		return false, err
	}
	snapshot := l.feed.Snapshot(l.slot.number, head, "", p.WalkAfter)
	var jobs []job
pages:
	for first := true; ; first = false {
		list, err := snapshot.Next(ctx)
		if err == io.EOF {
			p.Walk, p.WalkAfter = amount{}, ""
			break
		} else if err != nil {
			return false, err
		}
		for i := range list {
			o := &list[i]
			if o.Key != p.WalkAfter && (!first || len(jobs) >= batchJobs) {
				break pages
			}
			p.WalkAfter, p.Walk.Objects, p.Walk.Bytes = o.Key, max(p.Walk.Objects-1, 1), max(p.Walk.Bytes-int64(o.Bytes), 0)
			if l.due(o) {
				jobs = append(jobs, job{Key: o.Key, ID: o.Replication.ID, Bytes: o.Bytes, At: p.Walk.Since})
			}
		}
	}
	slices.Reverse(jobs) // the oldest version of a key first
	return true, l.finish(ctx, jobs, func(saved *progress) { saved.Walk, saved.WalkAfter = p.Walk, p.WalkAfter })
}

// finish runs jobs, and saves the progress together with those that have to be tried again.
func (l *lane) finish(ctx context.Context, jobs []job, advance func(*progress)) error {
	if err := l.runAll(ctx, jobs); err != nil {
		return err
	}
	failed := slices.DeleteFunc(jobs, func(j job) bool { return j.Error == "" })
	if len(failed) > 0 {
		l.slot.log.Warn("versions were not replicated and are tried again", "destination", l.String(), "versions", len(failed), "key", failed[0].Key, "err", failed[0].Error)
		l.retries.soon()
	}
	for ; len(failed) > batchJobs; failed = failed[batchJobs:] {
		if err := l.save(ctx, failed[:batchJobs], func(*progress) {}); err != nil {
			return err
		}
	}
	return l.save(ctx, failed, advance)
}

// runAll runs jobs, those of a key in order, and sets the Error of each. Errors: errAway.
func (l *lane) runAll(parent context.Context, jobs []job) error {
	byKey := map[string][]*job{}
	for i := range jobs {
		byKey[jobs[i].Key] = append(byKey[jobs[i].Key], &jobs[i])
	}
	// What is under way when one finds the remote away runs to its end: a plain remote would
	// get it twice.
	group, open := errgroup.WithContext(parent)
	group.SetLimit(keysAtOnce)
	for _, list := range byKey {
		group.Go(func() error {
			for _, j := range list {
				if open.Err() != nil {
					return open.Err()
				}
				if err := l.runOne(parent, j); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

func (l *lane) runOne(ctx context.Context, j *job) error {
	j.Error = ""
	if err := l.run(ctx, j); err != nil {
		if _, away := l.target.Probe(ctx, l.Bucket); away != nil {
			return errAway
		}
		if j.Error = err.Error(); !refused(err) {
			sleep(ctx, time.Second) // one side is overloaded or full
		}
	}
	return nil
}

// count adds the changes that the lane has not come to yet to its lag. Errors:
// store.ErrCursorGone, if the next change to send is not kept any more.
func (l *lane) count(ctx context.Context) (more bool, err error) {
	const countChanges = 5000
	p := l.progress()
	next, err := l.feed.Read(ctx, l.slot.number, p.Done, 1)
	if err != nil || len(next) == 0 {
		return false, err
	}
	changes, err := l.feed.Read(ctx, l.slot.number, store.Cursor{Epoch: p.Done.Epoch, Seq: p.Counted}, countChanges)
	if err != nil && !errors.Is(err, store.ErrCursorGone) { // the lane finds such a gap when it gets there
		return false, err
	}
	return len(changes) > batchJobs, l.save(ctx, nil, func(p *progress) {
		for i := range changes {
			if seq := changes[i].Cursor.Seq; seq > p.Counted {
				p.Counted = seq
				p.Behind.count(l.jobsOf(&changes[i]), 1)
			}
		}
		if p.Behind.Objects > 0 && next[0].At.After(p.Behind.Since) {
			p.Behind.Since = next[0].At
		}
	})
}
