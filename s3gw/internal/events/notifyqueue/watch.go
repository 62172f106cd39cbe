package notifyqueue

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ashlar"
	"ashlar/s3gw/internal/job"
)

const (
	// WatchEvery is how often the watch looks at a shard with events, and idleEvery at any other.
	WatchEvery, idleEvery = 10 * time.Second, time.Hour
	// BehindAfter is the age of an event at which its queue is behind.
	BehindAfter = 5 * time.Minute
	// reportFor is how long a look counts if no other succeeds.
	reportFor = 3 * time.Minute
	// bucketsNamed bounds the buckets that a report names.
	bucketsNamed = 3
	// senderJob begins the name of a target's job.
	senderJob = "events "
)

// shardBacklogs is what the watch last saw of a shard. Nobody changes it after that.
type shardBacklogs struct {
	at       time.Time
	byTarget map[string]backlog
}

// backlog is a queue that has events.
type backlog struct {
	// witness is the row key of an event from since. The rows are not in the order of time, so the
	// watch follows one until it is sent.
	witness []byte
	since   time.Time
	// cause, if it is known, says why the target does not get the events.
	cause        string
	behind, full bool
	survey
}

// IsSender reports whether a job sends events. Problems reports its failures.
func IsSender(job string) bool { return strings.HasPrefix(job, senderJob) }

func (qs *Queues) noteFilled(shard ashlar.ShardID) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.filled == nil {
		qs.filled = map[ashlar.ShardID]bool{}
	}
	qs.filled[shard] = true
}

// Watcher returns the worker that finds the queues which are behind or full, and frees the events in those
// that nobody wants any more. declared are the queues that this gateway sends.
func (qs *Queues) Watcher(declared []string) *job.Worker {
	return qs.Worker(job.Job{Name: "event sweep", Every: WatchEvery, AtOnce: 4, Lease: lease, Yield: true, Turn: func(ctx context.Context, t *job.Turn) error {
		return qs.watch(ctx, t, declared)
	}})
}

func (qs *Queues) watch(ctx context.Context, t *job.Turn, declared []string) error {
	qs.mu.Lock()
	was, filled := qs.watched[t.Shard], qs.filled[t.Shard]
	qs.mu.Unlock()
	if !filled && len(was.byTarget) == 0 && qs.Now().Sub(was.at).Abs() < idleEvery {
		return job.ErrSkipped
	}
	all, err := qs.countAll(ctx, t.Shard)
	if err != nil {
		return job.Skip(err)
	}
	seen := shardBacklogs{qs.Now(), map[string]backlog{}}
	var failure error
	for target, n := range all {
		if n.events <= 0 {
			continue
		}
		b, isDeclared := was.byTarget[target], slices.Contains(declared, target)
		if err := qs.assess(ctx, t.Shard, target, n.events, &b); err != nil {
			return job.Skip(err)
		}
		if !isDeclared {
			b.cause = "gateway.toml does not declare it"
		}
		if b.behind || b.full || len(b.unwanted) > 0 {
			failure = cmp.Or(failure, qs.surveyBuckets(ctx, t, target, isDeclared, &b))
		}
		seen.byTarget[target] = b
	}
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.watched == nil {
		qs.watched = map[ashlar.ShardID]shardBacklogs{}
	}
	qs.watched[t.Shard] = seen
	delete(qs.filled, t.Shard)
	if failure != nil {
		return job.Skip(failure)
	}
	return nil
}

// assess updates whether a queue of so many events is behind or full.
func (qs *Queues) assess(ctx context.Context, shard ashlar.ShardID, target string, events int64, b *backlog) (err error) {
	if b.witness != nil {
		switch r, err := qs.Get(ctx, shard, b.witness); {
		case err != nil:
			return err
		case r == nil:
			b.witness = nil
		}
	}
	if b.witness == nil {
		if b.witness, b.since, err = qs.oldest(ctx, shard, target, PageRows); err != nil {
			return err
		}
	}
	if events >= limitMin/2 {
		qs.measureSpace(ctx)
	}
	_, b.cause = qs.Failing(func(job string) bool { return job == senderJob+target })
	stillLong := b.behind && events > shareMax // a young witness does not end the report of a slow target
	b.behind = b.witness != nil && (b.cause != "" || qs.Now().Sub(b.since) >= BehindAfter || stillLong)
	b.full = b.witness != nil && events >= qs.limit()
	return nil
}

// Problems describes one queue that is full, and one other that is behind. Each text is empty if there is
// none, and rarely changes. It does not block.
func (qs *Queues) Problems() (full, behind string) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	worst := map[string]backlog{}
	for _, shard := range slices.Sorted(maps.Keys(qs.watched)) {
		seen := qs.watched[shard]
		if qs.Now().Sub(seen.at) > reportFor {
			continue
		}
		for target, b := range seen.byTarget {
			if other, has := worst[target]; b.full && !other.full || b.behind && !has {
				worst[target] = b
			}
		}
	}
	for _, target := range slices.Sorted(maps.Keys(worst)) {
		if b := worst[target]; b.full {
			full = cmp.Or(full, b.describe(target))
		} else {
			behind = cmp.Or(behind, b.describe(target))
		}
	}
	return full, behind
}

func (b *backlog) describe(target string) string {
	text := fmt.Sprintf("target %s lacks events from %s UTC on", target, b.since.UTC().Format("2006-01-02 15:04"))
	if len(b.buckets) > 0 {
		text += " (buckets: " + strings.Join(b.buckets, ", ") + ")"
	}
	if b.cause != "" {
		text += ": " + b.cause
	}
	return text
}
