package notifyqueue

import (
	"cmp"
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/notify"
)

const (
	// SendsAtOnce is how many events of a target are in flight, and how many it may reject in a row
	// before it gets a rest.
	SendsAtOnce = 64
	// PageRows events of a shard are read at once, and up to KeyRows of one key are put in order.
	PageRows, KeyRows = 256, 10_000
	// A turn begins to send for turnLength, and has ended after turnTimeout. That is less than half
	// of the lease, so no other gateway sends beside it.
	turnLength, turnTimeout, lease = 3 * time.Second, 14 * time.Second, 30 * time.Second
	// pollEvery is how often a sender looks for what other gateways have queued. It leaves a shard to
	// the holder of the lease for othersFor.
	pollEvery, othersFor = 2 * time.Second, 5 * time.Second
	// FinishTimeout is how long events in flight may take when the gateway stops, commitTimeout how
	// long a change of a queue or a lease.
	FinishTimeout, commitTimeout = 2 * time.Second, 5 * time.Second
	// RestMax is the longest pause before a target, or a key whose event it rejected, is tried again.
	RestMax = 15 * time.Second
)

var backoff = ashlar.Backoff{Min: time.Second, Max: RestMax}

// sender sends the queues of one target.
type sender struct {
	*Queues
	target  string
	deliver func(context.Context, *notify.Event) error
	worker  *job.Worker

	mu     sync.Mutex
	shards map[ashlar.ShardID]*shardState // each belongs to the turn of its shard
	counts map[ashlar.ShardID]counts      // as they were read last
	stats  Stats
	// underWay counts the events in flight. rejected counts those that the target has rejected since it
	// last accepted one. changed wakes those who wait for either.
	underWay, rejected int
	changed            *sync.Cond
	// No event is sent before rested. rests counts such pauses in a row.
	rested time.Time
	rests  int
}

// shardState is what a sender knows of the queue of a shard.
type shardState struct {
	// Until others, another gateway is assumed to hold the lease and to send this queue.
	others time.Time
	// taken are events that the target has and that are still in the queue.
	taken []meta.Row
	// rejected are the keys whose oldest event the target did not accept, by the prefix of their rows.
	// They are tried again at retry, which is set at the end of a pass.
	rejected map[string]bool
	retry    time.Time
	retries  int
	looked   time.Time // when the last pass began
}

// Sender returns the worker that sends a target's events: at once those of this gateway, and every
// pollEvery those of others.
func (qs *Queues) Sender(target string, deliver func(context.Context, *notify.Event) error) *job.Worker {
	q := &sender{Queues: qs, target: target, deliver: deliver, shards: map[ashlar.ShardID]*shardState{}, counts: map[ashlar.ShardID]counts{}}
	q.changed = sync.NewCond(&q.mu)
	q.worker = qs.Worker(job.Job{Name: senderJob + target, Turn: q.turn, Shards: shardsOf(target), Every: pollEvery, Rotate: true, AtOnce: 16, Lease: lease})
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.senders == nil {
		qs.senders = map[string]*sender{}
	}
	qs.senders[target] = q
	return q.worker
}

// Stats are store.QueueStats.
type Stats struct {
	// Sent by this Store, and Failed attempts of it.
	Sent, Failed int64
	// Pending are all that wait, Lost all that were not kept, in the whole cluster, as
	// of the last look. Whole says that there was one at every shard.
	Pending, Lost int64
	Whole         bool
	// Behind is how old the event was that this Store sent last.
	Behind time.Duration
}

// Stats returns those of a target.
func (qs *Queues) Stats(target string) Stats {
	q, shards := qs.sender(target), cmp.Or(shardsOf(target), qs.Shards())
	if q == nil {
		return Stats{}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	st := q.stats
	for _, n := range q.counts {
		st.Pending, st.Lost = st.Pending+n.events, st.Lost+n.lost
	}
	st.Whole = shards > 0 && len(q.counts) == shards
	return st
}

// resting reports whether sending to the target is paused. It begins a pause if the target has accepted
// nothing for a while.
func (q *sender) resting() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	switch {
	case q.rejected < SendsAtOnce:
		return false
	case q.rested.IsZero():
		q.rested, q.rests = now.Add(backoff.Pause(q.rests)), q.rests+1
		return true
	case now.Before(q.rested):
		return true
	}
	q.rested, q.rejected = time.Time{}, 0
	return false
}

// begin waits until one more event may be sent. It reports false if none may be, because ctx or the time
// to begin is over or the target rejects everything.
func (q *sender) begin(ctx context.Context, until time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.rejected < SendsAtOnce && q.rejected+q.underWay >= SendsAtOnce {
		q.changed.Wait() // each of them ends in time
	}
	if q.rejected >= SendsAtOnce || ctx.Err() != nil || time.Now().After(until) {
		return false
	}
	q.underWay++
	return true
}

// end records the result of the event for which begin was called.
func (q *sender) end(taken bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.underWay--
	q.rejected++
	if taken {
		q.rejected, q.rests = 0, 0
	}
	q.changed.Broadcast()
}
