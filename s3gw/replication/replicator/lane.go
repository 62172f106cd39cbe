package replicator

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	// batchJobs is how many changes or retries are taken at once, keysAtOnce how many of their
	// keys are sent side by side, unless the target allows more requests.
	batchJobs  = 256
	keysAtOnce = 16
	// An idle lane looks at the feed every idleMin, and less often down to idleMax. Then it waits
	// for the store to wake it, but no longer than sleepMax.
	idleMin  = 50 * time.Millisecond
	idleMax  = time.Second
	sleepMax = time.Minute
	// offlinePauseMax is the longest pause between two probes of a remote that is offline.
	offlinePauseMax = 15 * time.Second
)

// errOffline says that the remote accepts nothing at all. The lane waits at its position.
var errOffline = errors.New("the destination is offline")

// lane sends one slot to one remote. Lanes do not wait for one another.
type lane struct {
	sender
	slot    *slot
	retries retries
	checked time.Time // when the remote was last identified
	backlog uint64    // the newest change at the lane's start
	// doneBefore is what the meter had counted before the running batch, and nil between batches.
	doneBefore atomic.Pointer[int64]
}

func (l *lane) work(ctx context.Context) error {
	for {
		if err := l.await(ctx); err != nil {
			return err
		}
		if err := l.send(ctx); err != errOffline {
			return err
		}
		_ = ashlar.Sleep(ctx, time.Second)
	}
}

// await returns when the remote accepts replicas.
func (l *lane) await(ctx context.Context) error {
	for n := 0; ; n++ {
		why, was := "", l.progress().Endpoint
		if offline, err := l.check(ctx, was != "" && was != l.target.base.String(), offlinePauseMax); err != nil {
			return err
		} else if offline != nil {
			why = offline.Error()
		}
		if why != "" && l.progress().Error == "" {
			l.slot.log.Warn("replication waits for its destination", "destination", l.String(), "error", why)
		}
		err := l.save(ctx, nil, func(p *progress) {
			p.Error = why
			if why == "" {
				p.Endpoint, l.checked = l.target.base.String(), time.Now()
			}
		})
		if err != nil || why == "" {
			return err
		}
		_ = ashlar.Backoff{Min: time.Second, Max: offlinePauseMax}.Sleep(ctx, n)
	}
}

// send alternates between new changes, the versions that existed before, and retries.
func (l *lane) send(ctx context.Context) error {
	for n := 0; ; {
		idle := true
		for _, step := range []func(context.Context) (bool, error){l.identify, l.follow, l.walk, l.retry, l.recheck, l.abandon} {
			busy, err := step(ctx)
			if err != nil {
				return err
			}
			idle = idle && !busy
		}
		switch start, pause := time.Now(), (ashlar.Backoff{Min: idleMin, Max: idleMax}).Pause(n); {
		case !idle:
			n = 0
		case pause < idleMax:
			_ = ashlar.Sleep(ctx, pause)
			n++
		default:
			l.slot.await(ctx, l.progress().Done, l.rest())
			_ = ashlar.Sleep(ctx, idleMin-time.Since(start))
		}
	}
}

// rest is how long an idle lane has nothing to do.
func (l *lane) rest() time.Duration {
	d := l.slot.mu.sub.IdleInterval(sleepMax)
	if l.slot.number == 0 {
		d = l.slot.mu.sub.IdleInterval(offlinePauseMax) - time.Since(l.checked)
	}
	if p := l.progress(); p.retries() > 0 {
		d = min(d, time.Until(l.retries.at))
	}
	return d
}

// identify notices that the remote was replaced even if no request fails. One slot does it for all.
func (l *lane) identify(ctx context.Context) (busy bool, err error) {
	if l.slot.number != 0 || time.Since(l.checked) < offlinePauseMax {
		return false, nil
	}
	l.checked = time.Now()
	return false, l.reachable(ctx)
}

// reachable fails with errOffline or errReconfigured unless the remote still accepts replicas.
func (l *lane) reachable(ctx context.Context) error {
	offline, err := l.check(ctx, false, offlinePauseMax)
	if err == nil && offline != nil {
		return errOffline
	}
	return err
}

// follow sends the next changes. If the feed no longer has them, the worker starts again with a walk.
func (l *lane) follow(ctx context.Context) (busy bool, err error) {
	changes, err := l.feed.Read(ctx, l.slot.number, l.progress().Done, batchJobs)
	if err != nil || len(changes) == 0 {
		return false, err
	}
	var jobs []job
	for i := range changes {
		c := &changes[i]
		for _, e := range c.Edits {
			if unflagged(c, e) {
				if err := l.feed.SetByLifecycle(ctx, c.Key, e.After.Replication.ID); err != nil && !errors.Is(err, store.ErrNoSuchVersion) {
					return false, err
				}
			}
		}
		jobs = append(jobs, l.jobsOf(c)...)
	}
	return true, l.finish(ctx, jobs, func(p *progress) {
		for i := range changes {
			if p.Done = changes[i].Cursor; p.Done.Seq <= p.Counted {
				p.Behind.count(l.jobsOf(&changes[i]), -1)
			}
		}
		if p.Done.Seq >= p.Counted { // another gateway may have counted by other settings
			p.Counted, p.Behind = p.Done.Seq, amount{}
		}
	})
}

// walk sends the next of the keys that existed before the lane's position in the feed.
func (l *lane) walk(ctx context.Context) (busy bool, err error) {
	p := l.progress()
	// The backlog comes first, because only the feed tells who made an unflagged delete marker.
	if p.Walk.Since.IsZero() || p.Done.Seq < l.backlog {
		return false, nil
	}
	head, err := l.feed.Head(ctx, l.slot.number)
	if err != nil {
		return false, err
	}
	snapshot := l.feed.Snapshot(l.slot.number, head, "", p.WalkAfter)
	var jobs []job
	newest := p.Witness // an older release has sent versions without keeping a witness
pages:
	for first := true; ; first = false {
		list, err := snapshot.Next(ctx)
		if err == io.EOF {
			p.Walk, p.WalkAfter, p.Thorough = amount{}, "", false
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
			switch {
			case l.due(o):
				jobs = append(jobs, job{Key: o.Key, ID: o.Replication.ID, Bytes: o.Bytes, At: p.Walk.Since})
			case !l.expects(o), p.Unrecorded: // the latter leads to another walk
			case p.Thorough, !l.ours(o):
				jobs = append(jobs, job{Key: o.Key, ID: o.Replication.ID, At: o.Modified, LookUp: true})
			case l.witnessOf(o).compare(newest) > 0:
				newest = l.witnessOf(o)
			}
		}
	}
	if newest != p.Witness {
		jobs = append(jobs, job{Key: newest.Key, ID: newest.ID, At: time.Now(), LookUp: true, Witness: true})
	}
	slices.Reverse(jobs) // the oldest version of a key first
	return true, l.finish(ctx, jobs, func(saved *progress) {
		saved.Walk, saved.WalkAfter, saved.Thorough = p.Walk, p.WalkAfter, p.Thorough
	})
}

// walkEstimate returns a slot's share of all versions, for a walk that starts now.
func (s *sender) walkEstimate(ctx context.Context) (amount, error) {
	u, err := s.source.BucketUsage(ctx, s.feed.Bucket().Name)
	slots := int64(s.feed.Slots())
	return amount{Objects: max((u.Objects+u.Others)/slots, 1), Bytes: (u.Bytes + u.OtherBytes) / slots, Since: time.Now()}, err
}

// finish runs jobs, and saves the progress together with those that have to be tried again.
func (l *lane) finish(ctx context.Context, jobs []job, advance func(*progress)) error {
	if err := l.runAll(ctx, jobs); err != nil {
		return err
	}
	witness, lost := l.nextWitness(ctx, jobs)
	failed := append(slices.DeleteFunc(jobs, func(j job) bool { return j.Error == "" }), lost...)
	if unsent := slices.DeleteFunc(slices.Clone(failed), func(j job) bool { return j.Lacking }); len(unsent) > 0 {
		l.slot.log.Warn("versions were not replicated and are tried again", "destination", l.String(), "versions", len(unsent), "key", unsent[0].Key, "error", unsent[0].Error)
	}
	if len(failed) > 0 {
		l.retries.soon()
	}
	for ; len(failed) > batchJobs; failed = failed[batchJobs:] {
		if err := l.save(ctx, failed[:batchJobs], func(*progress) {}); err != nil {
			return err
		}
	}
	return l.save(ctx, failed, func(p *progress) {
		p.Witness = witness
		advance(p)
	})
}

// runAll runs jobs, those of a key in order, and sets the Error of each. Errors: errOffline,
// errReconfigured.
func (l *lane) runAll(parent context.Context, jobs []job) error {
	defer l.reportFlow(parent)()
	byKey := map[string][]*job{}
	for i := range jobs {
		byKey[jobs[i].Key] = append(byKey[jobs[i].Key], &jobs[i])
	}
	// When one job finds the remote offline, those in flight still run to their end. A plain remote would
	// otherwise get their versions twice.
	group, open := errgroup.WithContext(parent)
	group.SetLimit(max(keysAtOnce, l.target.Requests))
	var overloaded atomic.Bool
	for _, list := range byKey {
		group.Go(func() error {
			for _, j := range list {
				if open.Err() != nil {
					return open.Err()
				}
				if err := l.runOne(parent, j, &overloaded); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := group.Wait()
	if err == nil && overloaded.Load() {
		_ = ashlar.Sleep(parent, time.Second) // once for all: versions that always fail must not hold back the others
	}
	return err
}

func (l *lane) runOne(ctx context.Context, j *job, overloaded *atomic.Bool) error {
	if l.paused(ctx) != nil {
		return errOffline
	}
	err := l.run(ctx, j)
	j.Error, j.Lacking = "", err == errLacking
	if err == nil {
		return nil
	}
	if j.Lacking {
		j.Error = err.Error()
		return nil
	}
	if !errors.Is(err, errKey) {
		if err := l.reachable(ctx); err != nil {
			return err
		}
	}
	j.Error = err.Error()
	if !isPermanent(err) && s3client.StatusOf(err) != http.StatusInternalServerError {
		overloaded.Store(true) // or full, on either side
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
