package notifyqueue

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/store/row"
)

// turn sends one page of a pass through a shard's queue. It fails if the target rejects an event.
func (q *sender) turn(ctx context.Context, t *job.Turn) error {
	q.mu.Lock()
	st := cmp.Or(q.shards[t.Shard], &shardState{})
	q.shards[t.Shard] = st
	q.mu.Unlock()
	if t.Cursor == nil {
		switch now := q.Now(); {
		case q.Shards() == 0 || q.resting() || now.Before(st.others):
			return job.ErrSkipped
		case !st.retry.IsZero() && !now.Before(st.retry):
			st.rejected, st.retry = nil, time.Time{}
		case len(st.rejected) > PageRows && now.Sub(st.looked) < pollEvery:
			return job.ErrSkipped // there is much to skip for each new event
		}
		t.Cursor, st.looked = row.Queue(q.target), q.Now()
	}
	next, rejection, err := q.page(ctx, t, st)
	t.Cursor = nil
	switch {
	case err != nil:
		return err
	case next != nil && q.gaveUp():
	case next != nil:
		t.Cursor, t.Advanced = next, true
	case len(st.rejected) == 0:
		st.retries = 0
		return nil
	case st.retry.IsZero():
		st.retry, st.retries = q.Now().Add(backoff.Pause(st.retries)), st.retries+1
	}
	return cmp.Or(rejection, job.ErrSkipped)
}

func (q *sender) gaveUp() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.rejected >= SendsAtOnce
}

// page sends some events from the cursor on. It returns where to continue, nil at the end of the queue,
// and the last reason why the target did not accept one.
func (q *sender) page(ctx context.Context, t *job.Turn, st *shardState) (next []byte, rejection, err error) {
	shard, start := t.Shard, t.Cursor
	begun := time.Now()
	ctx, cancel := context.WithDeadline(ctx, begun.Add(turnTimeout))
	defer cancel()
	if waits, err := q.look(ctx, shard); err != nil || !waits {
		return nil, nil, err
	}
	holding, stop := context.WithTimeout(ctx, commitTimeout)
	defer stop()
	if mine, err := t.HoldWith(holding, freesSpace); !mine {
		st.others = q.Now().Add(othersFor)
		return nil, nil, err
	}
	if err := q.takeOff(ctx, shard, st, nil, nil); err != nil {
		return nil, nil, err
	}
	// The versions of the rows, and so the sequencers, are of this generation.
	generation := q.Map().Generation
	keys, next, err := q.queued(ctx, generation, shard, start, row.Successor(row.Queue(q.target)), st.rejected)
	if err != nil {
		return nil, nil, err
	}
	results := q.send(ctx, keys, generation, begun.Add(turnLength))
	var done, lost []meta.Row
	for i, r := range slices.Backward(results) {
		done, lost = append(done, r.done...), append(lost, r.lost...)
		about := eventKey(&keys[i][0])
		switch {
		case r.err != nil:
			if st.rejected == nil || len(st.rejected) >= KeyRows {
				st.rejected = map[string]bool{}
			}
			st.rejected[string(about)], rejection = true, r.err
		case len(r.done)+len(r.lost) < len(keys[i]):
			next = about
		}
	}
	if len(lost) > 0 {
		q.Log.Error("store: events that cannot be decoded were dropped", "target", q.target, "events", len(lost))
	}
	return next, rejection, q.takeOff(ctx, shard, st, done, lost)
}

// takeOff deletes from the queue the events that were delivered or are lost, even while the Store stops. A
// delivered event that cannot be deleted now is remembered. It is deleted before anything else is sent,
// and is not sent again.
func (q *sender) takeOff(ctx context.Context, shard ashlar.ShardID, st *shardState, done, lost []meta.Row) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commitTimeout)
	defer cancel()
	done = append(st.taken, done...)
	err := q.dequeue(ctx, shard, q.target, done, lost)
	st.taken = nil
	if err != nil {
		st.taken = done
	}
	return err
}

// look reads the counters of a shard's queue, and reports whether events wait there.
func (q *sender) look(ctx context.Context, shard ashlar.ShardID) (waits bool, err error) {
	n, err := q.count(ctx, shard, q.target)
	if err != nil {
		return false, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.counts[shard] = n
	return n.events > 0, nil
}

// queued reads events from start on, key by key, each key's in the order in which they happened, without
// those of the keys to skip; next is where to continue.
func (q *sender) queued(ctx context.Context, generation uint64, shard ashlar.ShardID, start, end []byte, skip map[string]bool) (keys [][]meta.Row, next []byte, err error) {
	fenced := q.Bind(meta.Options{Generation: &generation})
	for limit := PageRows; ; limit = KeyRows {
		page, err := fenced.Scan(ctx, shard, meta.ScanRequest{Start: start, End: end, Limit: limit})
		if err != nil {
			return nil, nil, err
		}
		keys = byKey(page.Rows)
		if next = bytes.Clone(page.Next); next == nil || len(keys) == 0 {
			break
		}
		last := keys[len(keys)-1]
		if about := eventKey(&last[0]); skip[string(about)] {
			next = row.Successor(about)
			break
		}
		if len(keys) > 1 { // there may be more of the last one
			next, keys = last[0].Key, keys[:len(keys)-1]
			break
		}
		if limit == KeyRows {
			break
		}
	}
	keys = slices.DeleteFunc(keys, func(rows []meta.Row) bool { return skip[string(eventKey(&rows[0]))] })
	for _, rows := range keys {
		slices.SortFunc(rows, func(a, b meta.Row) int {
			return cmp.Or(cmp.Compare(a.Version, b.Version), bytes.Compare(a.Key, b.Key))
		})
	}
	return keys, next, nil
}

// eventKey is what the keys of all queue rows begin with that are about one key of one
// bucket.
func eventKey(r *meta.Row) []byte { return r.Key[:max(0, len(r.Key)-len(row.VersionID{}))] }

// byKey returns the runs of queue rows that are about one key of one bucket.
func byKey(rows []meta.Row) (keys [][]meta.Row) {
	for i, r := range rows {
		if i == 0 || !bytes.Equal(eventKey(&r), eventKey(&rows[i-1])) {
			keys = append(keys, nil)
		}
		keys[len(keys)-1] = append(keys[len(keys)-1], r)
	}
	return keys
}

// keyResult is the outcome for the events of one key: those that the target has accepted, those that were
// dropped, and why it rejected the next one. That error is nil if there was no time to send it.
type keyResult struct {
	done, lost []meta.Row
	err        error
}

// send sends the events of several keys concurrently. It begins no event after until.
func (q *sender) send(ctx context.Context, keys [][]meta.Row, generation uint64, until time.Time) []keyResult {
	sending, cancel := outlive(ctx, FinishTimeout)
	defer cancel()
	results := make([]keyResult, len(keys))
	var group errgroup.Group
	group.SetLimit(SendsAtOnce)
	for i, rows := range keys {
		group.Go(func() error {
			r := &results[i]
			for n := 0; n < len(rows) && r.err == nil && q.begin(ctx, until); n++ {
				damaged, err := q.sendOne(sending, &rows[n], generation)
				q.end(err == nil)
				switch {
				case err == nil:
					r.done = append(r.done, rows[n])
				case damaged:
					r.lost = append(r.lost, rows[n])
				default:
					r.err = err
				}
			}
			return nil
		})
	}
	_ = group.Wait() // the reasons are in the results
	return results
}

// outlive returns a context that ends with ctx's deadline, or a while after ctx is cancelled.
func outlive(ctx context.Context, while time.Duration) (context.Context, context.CancelFunc) {
	deadline, _ := ctx.Deadline()
	longer, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(while, cancel) })
	return longer, func() { stop(); cancel() }
}

// ErrDiscarded is the result of a delivery that withholds an event on purpose. The event leaves the
// queue, and counts neither as sent nor as failed.
var ErrDiscarded = errors.New("the event was discarded")

// sendOne sends one event. damaged says that its row cannot be decoded, so that it can never be sent.
func (q *sender) sendOne(ctx context.Context, r *meta.Row, generation uint64) (damaged bool, err error) {
	e, err := Decode(r)
	damaged = ashlar.Is(err, ashlar.Corrupt)
	if err == nil {
		e.Generation = generation
		err = q.deliver(ctx, e)
	}
	if errors.Is(err, ErrDiscarded) {
		return false, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	st, now := &q.stats, q.Now()
	if err != nil {
		st.Failed++
		return damaged, err
	}
	st.Sent++
	st.Behind = max(0, now.Sub(e.At))
	return false, nil
}
