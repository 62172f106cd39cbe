package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const (
	lookEvery = 10 * time.Second
	// versionsPerSecondMax bounds what a report reads.
	versionsPerSecondMax = 50_000
	// attemptsMax bounds the calls for one page or file while the cluster is unavailable.
	attemptsMax = 5
	putTimeout  = 5 * time.Minute
)

var errWithdrawn = errors.New("the configuration was changed or deleted, or its account was suspended")

// Gateway is what a Reporter needs of the gateway.
type Gateway interface {
	Source(ctx context.Context, bucket string) (*Source, error)
	// Deliver stores a file in the destination bucket, if that allows it.
	Deliver(ctx context.Context, source *Source, v *s3.Inventory, f File) error
}

// Reporter writes the reports of one gateway, one at a time. All fields must be set.
type Reporter struct {
	Gateway Gateway
	Day     time.Duration
	Now     func() time.Time
	Log     *slog.Logger
	Metrics Metrics

	writing sync.Mutex
}

// Work is the store.Worker of Reader. That of slot 0 works for the whole bucket.
func (r *Reporter) Work(ctx context.Context, sub *store.Subscription) error {
	if sub.Slot != 0 {
		_ = ashlar.Sleep(ctx, sub.IdleInterval(lookEvery)) // and start again, because partition 0 may move into this slot
		return nil
	}
	for ctx.Err() == nil {
		tried, err := r.Turn(ctx, sub.Feed)
		if err != nil {
			return err
		}
		if !tried {
			_ = ashlar.Sleep(ctx, min(sub.IdleInterval(lookEvery), r.Day))
		}
	}
	return nil
}

// Turn lets the feed drop the changes so far, and tries one report if one is due and no
// other is being written. A report that fails is logged and counted, not returned.
func (r *Reporter) Turn(ctx context.Context, feed *store.Feed) (tried bool, err error) {
	source, list, err := r.configured(ctx, feed)
	if err != nil {
		return false, err
	}
	started := r.Now()
	at, err := feed.Position(ctx)
	if err != nil {
		return false, err
	}
	sub, err := release(ctx, feed, at)
	if err != nil {
		return false, err
	}
	plan, err := scheduleOf(sub.State, list)
	if err != nil {
		return false, fmt.Errorf("inventory: the schedule of bucket %s: %w", source.Name, err)
	}
	v := plan.next(list, started)
	if v == nil || source.Suspended || !r.writing.TryLock() { // waiting would hold back the feed
		return false, nil
	}
	defer r.writing.Unlock()
	log := r.Log.With("bucket", source.Name, "id", v.ID, "destination", v.Target)
	switch rows, err := r.write(ctx, at, source, v, started); {
	case ctx.Err() != nil, errors.Is(err, errWithdrawn):
		return true, ctx.Err()
	case err != nil:
		plan.failed(v, r.Now(), r.Day)
		r.Metrics.failures.Inc()
		log.Error("inventory: a report failed", "retry", plan[v.ID].Due, "error", err)
	default:
		plan.delivered(v, started, r.Day)
		r.Metrics.reports.Inc()
		r.Metrics.rows.Add(float64(rows))
		log.Info("inventory: a report was delivered", "rows", rows, "took", r.Now().Sub(started))
	}
	state, err := json.Marshal(plan)
	if err != nil {
		return true, err
	}
	return true, sub.Save(ctx, sub.Done, state, nil, nil)
}

func (r *Reporter) configured(ctx context.Context, feed *store.Feed) (*Source, Configurations, error) {
	source, err := r.Gateway.Source(ctx, feed.Bucket().Name)
	if err != nil {
		return nil, nil, err
	}
	if source.ID != feed.Bucket().ID {
		return nil, nil, store.ErrNoSuchBucket
	}
	list, err := Of(source.Access)
	return source, list, err
}

// release saves that the changes before a position are not needed. It returns the
// subscription of slot 0.
func release(ctx context.Context, feed *store.Feed, at store.Position) (sub *store.Subscription, err error) {
	for slot := len(at) - 1; slot >= 0 && err == nil; slot-- {
		if sub, err = feed.Subscription(ctx, Reader.Name, slot); err == nil && sub.Done != at[slot] {
			err = sub.Save(ctx, at[slot], sub.State, nil, nil)
		}
	}
	return sub, err
}

func (r *Reporter) write(ctx context.Context, at store.Position, source *Source, v *s3.Inventory, started time.Time) (rows int, err error) {
	out, err := newReport(source, v, func(f File) error {
		return persist(ctx, func() error { return r.deliver(ctx, source.Feed, v, f) })
	})
	if err != nil {
		return 0, err
	}
	for slot, cursor := range at {
		if err := drain(ctx, source.Feed.Snapshot(slot, cursor, v.Prefix, ""), out); err != nil {
			return 0, err
		}
	}
	return out.rows, out.finish(started)
}

func (r *Reporter) deliver(ctx context.Context, feed *store.Feed, v *s3.Inventory, f File) error {
	ctx, cancel := context.WithTimeout(ctx, putTimeout)
	defer cancel()
	source, list, err := r.configured(ctx, feed)
	if err != nil {
		return err
	}
	if source.Suspended || fingerprint(list.Find(v.ID)) != fingerprint(v) {
		return errWithdrawn
	}
	return r.Gateway.Deliver(ctx, source, v, f)
}

// drain adds a snapshot to a report. After each page it rests at least as long as the page
// took, so it slows down with a busy cluster.
func drain(ctx context.Context, snapshot *store.Snapshot, out *report) error {
	for ctx.Err() == nil {
		began := time.Now()
		var page []store.Object
		err := persist(ctx, func() (err error) {
			page, err = snapshot.Next(ctx)
			return err
		})
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = out.add(page)
		}
		if err != nil {
			return err
		}
		took := time.Since(began)
		_ = ashlar.Sleep(ctx, max(took, time.Duration(len(page))*time.Second/versionsPerSecondMax-took))
	}
	return ctx.Err()
}

// persist repeats a call while the cluster is unavailable, so that a leader election does not cost a
// complete report.
func persist(ctx context.Context, call func() error) error {
	for n := 1; ; n++ {
		if err := call(); !ashlar.Is(err, ashlar.Unavailable) || n == attemptsMax || ctx.Err() != nil {
			return err
		}
		_ = ashlar.Sleep(ctx, time.Duration(n)*time.Second)
	}
}
