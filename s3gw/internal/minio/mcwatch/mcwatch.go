// Package mcwatch turns a bucket's change feed into the events that `mc watch` and MinIO's SDKs listen to.
//
// All watchers of a bucket share one reader of its feed. The reader's setting is the time until which it is
// needed. Watchers extend that lease, and [Expire] removes the reader after it, so that a bucket stops
// recording although a gateway was killed. The package knows neither HTTP nor who may watch.
package mcwatch

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/store"
)

// Reader keeps the changes for as long as a watcher may lag.
var Reader = store.Reader{Name: "watch", Keep: time.Hour, KeepChanges: 1_000_000}

const (
	// lease is extended when half of it is left. A round of changes.Stream is much shorter than that.
	lease       = time.Hour
	expireEvery = 5 * time.Minute
	// A watcher tries once a second, for about a minute, while a shard is unavailable.
	retryPause = time.Second
	retriesMax = 60
)

// errGap ends a watch, because the protocol cannot say that events are missing.
var errGap = ashlar.E("watch: follow", "", ashlar.Unavailable, errors.New("the change feed lacks events that a watcher has not received"))

// Feeds is the store.
type Feeds interface {
	Subscribe(ctx context.Context, bucket string, r store.Reader, fn func(store.Access) ([]byte, error)) error
	OpenFeed(ctx context.Context, bucket string) (*store.Feed, error)
}

// Output is a watcher's connection. An error ends the watch.
type Output interface {
	Event(*Event) error
	// KeepAlive is called every few seconds.
	KeepAlive() error
	// Flush is first called when all later changes will be seen.
	Flush() error
}

// Follow sends the selected events of a bucket from now on, until ctx ends or an error occurs.
func Follow(ctx context.Context, feeds Feeds, bucket string, filter *Filter, out Output) error {
	f := &follower{Output: out, filter: filter, position: changes.Now}
	for ctx.Err() == nil {
		feed, err := open(ctx, feeds, bucket)
		if err == nil {
			err = changes.Stream(ctx, feed, changes.Request{From: f.position, Follow: true}, f)
		}
		switch {
		case err == nil:
		case errors.Is(err, errGap), !ashlar.Is(err, ashlar.Unavailable), f.position == changes.Now, f.retries == retriesMax:
			return err
		default:
			f.retries++
			_ = ashlar.Sleep(ctx, retryPause)
		}
	}
	return nil
}

// follower is the changes.Output of a watch.
type follower struct {
	Output
	filter   *Filter
	position string
	retries  int
}

func (f *follower) Line(v any) (err error) {
	l := v.(*changes.Line)
	switch l.Type {
	case changes.Position:
		err = f.KeepAlive()
	case changes.Change:
		for _, e := range eventsOf(l) {
			if err == nil && f.filter.selects(e) {
				err = f.Event(e)
			}
		}
	default:
		err = errGap
	}
	if err == nil {
		f.position, f.retries = l.Position, 0
	}
	return err
}

// leaseLeft is negative if the bucket has no lease.
func leaseLeft(a store.Access) time.Duration {
	end, _ := time.Parse(time.RFC3339, string(a.Setting(Reader.Name)))
	return time.Until(end)
}

// open returns a feed that is recorded for at least half a lease.
func open(ctx context.Context, feeds Feeds, bucket string) (*store.Feed, error) {
	feed, err := feeds.OpenFeed(ctx, bucket)
	if err != nil {
		return nil, err
	}
	if leaseLeft(feed.Bucket()) > lease/2 {
		// An interrupted Expire may have removed the reader from some partitions.
		if _, err := feed.Position(ctx); !errors.Is(err, store.ErrNoFeed) {
			return feed, nil
		}
	}
	err = feeds.Subscribe(ctx, bucket, Reader, func(store.Access) ([]byte, error) {
		return time.Now().Add(lease).UTC().AppendFormat(nil, time.RFC3339), nil
	})
	if err != nil {
		return nil, err
	}
	return feeds.OpenFeed(ctx, bucket)
}

// Expire returns the worker that removes Reader after its lease.
func Expire(feeds Feeds) store.Worker {
	return func(ctx context.Context, sub *store.Subscription) error {
		// It waits first, because a new reader is in the partitions before its lease is stored.
		if ashlar.Sleep(ctx, expireEvery) != nil {
			return nil
		}
		bucket := sub.Feed.Bucket().Name
		feed, err := feeds.OpenFeed(ctx, bucket)
		if err != nil || leaseLeft(feed.Bucket()) > 0 {
			return err
		}
		return feeds.Subscribe(ctx, bucket, Reader, func(a store.Access) ([]byte, error) {
			if leaseLeft(a) > 0 {
				return a.Setting(Reader.Name), nil
			}
			return nil, nil
		})
	}
}
