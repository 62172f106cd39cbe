package store

import (
	"context"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// ErrSubscriptionChanged says that somebody else saved, or that the subscription has ended.
var ErrSubscriptionChanged = storeerr.ErrSubscriptionChanged

// Reader is one use of a bucket's feed. The feed is recorded while it has a reader.
type Reader = changefeed.Reader

// Subscribe is ChangeSetting of the reader's setting; the reader is subscribed while that is
// not nil. When it returns, every later write is recorded, whatever gateway it goes through.
// A reader that was subscribed keeps what it saved.
func (s *Store) Subscribe(ctx context.Context, name string, r Reader, fn func(Access) ([]byte, error)) error {
	return s.feeds.ChangeReader(ctx, name, r, func(b *catalog.Bucket) ([]byte, error) { return fn(accessOf(b)) })
}

// Subscription is what one reader has saved in one slot. It has rows of its own, too, which
// are removed when it ends. Save must not run beside another method.
type Subscription struct {
	Feed *Feed
	Slot int
	// Done and State are those of the last Save, and zero before the first.
	Done  Cursor
	State []byte

	reader  *row.Reader
	version uint64
}

func subscriptionOf(f *Feed, sub *changefeed.Subscription) *Subscription {
	return &Subscription{Feed: f, Slot: sub.Partition, Done: sub.Done, State: sub.State, reader: sub.Reader, version: sub.Version}
}

// internal leaves out what Save changes, because Await and IdleInterval may run beside that.
func (u *Subscription) internal() *changefeed.Subscription {
	return &changefeed.Subscription{Feed: u.Feed.internal(), Partition: u.Slot, Reader: u.reader}
}

// Splits is how often the slot's keys were divided. After a split both halves have the same State.
func (u *Subscription) Splits() int {
	p := u.Feed.b.Layout.Partitions[u.Slot]
	return int(p.Depth + p.Cuts)
}

// Subscription reads what a reader has saved in a slot. Errors: ErrNoFeed.
func (f *Feed) Subscription(ctx context.Context, reader string, slot int) (*Subscription, error) {
	sub, err := f.internal().Subscription(ctx, reader, slot)
	if err != nil {
		return nil, err
	}
	return subscriptionOf(f, sub), nil
}

// Save stores, in one transaction, up to where the reader needs the changes no more, its
// state, and changes to its own rows: first the deletes, then the puts. After an error the
// subscription must be read again. Errors: ErrSubscriptionChanged.
func (u *Subscription) Save(ctx context.Context, done Cursor, state []byte, puts []meta.Put, deletes [][]byte) error {
	sub := u.internal()
	sub.Feed.Service = u.Feed.s.feeds
	sub.Version = u.version
	if err := sub.Save(ctx, done, state, puts, deletes); err != nil {
		return err
	}
	u.Done, u.State, u.version = done, state, sub.Version
	return nil
}

// Scan reads the subscription's own rows, under the keys that Save was given.
func (u *Subscription) Scan(ctx context.Context, start, end []byte, limit int) (meta.ScanPage, error) {
	return u.internal().Scan(ctx, start, end, limit)
}

// IdleInterval lengthens a worker's polling interval in a shard with very many subscriptions, so
// that their total cost is bounded. It may run beside Save.
func (u *Subscription) IdleInterval(normal time.Duration) time.Duration {
	return u.internal().IdleInterval(normal)
}

// Await returns when the slot has changes after a cursor, the reader's setting or subscription
// has changed, or the limit has passed. It may return early. Waiting costs no request for each
// slot. Unlike the other methods it may run beside Save.
func (u *Subscription) Await(ctx context.Context, after Cursor, limit time.Duration) {
	u.internal().Await(ctx, after, limit)
}

// Worker does a reader's work in one slot until ctx ends. One that returns is started again
// within seconds, with the subscription and the bucket read again. Two may run at once for a
// short time, on two gateways; only one of them can Save.
type Worker func(ctx context.Context, sub *Subscription) error

// RunFeeds runs the workers, by name of reader, for the subscriptions of the shards whose
// lease this Store gets, and trims feeds, until ctx ends.
func (s *Store) RunFeeds(ctx context.Context, workers map[string]Worker) {
	s.feeds.Run(ctx, func(reader string) changefeed.Worker {
		worker := workers[reader]
		if worker == nil {
			return nil
		}
		return func(ctx context.Context, sub *changefeed.Subscription) error {
			return worker(ctx, subscriptionOf(&Feed{s, sub.Feed.Bucket}, sub))
		}
	})
}
