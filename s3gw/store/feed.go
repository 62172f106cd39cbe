package store

import (
	"context"
	"slices"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Errors of the change feed.
var (
	// ErrNoFeed: nobody has subscribed to the bucket's changes, or this reader has not.
	ErrNoFeed = storeerr.ErrNoFeed
	// ErrCursorGone: the changes behind a cursor are not all kept. Take a snapshot.
	ErrCursorGone = storeerr.ErrCursorGone
)

// Change is one commit to the versions of one key. One without Edits stands for a commit to a key
// that a split has since given to another slot.
type Change struct {
	// Cursor is the point just behind it.
	Cursor Cursor
	Key    string
	// At is the time of the gateway that committed it; it need not grow with Cursor.
	At     time.Time
	Origin Origin
	Edits  []Edit
}

// Edit is what a Change did to one version. Before is nil if the version is new, After if
// it is gone. Both are as in a listing of versions.
type Edit struct {
	Before, After *Object
	// Moved says that they differ in Latest only.
	Moved bool
}

// Feed reads the changes of one bucket. All changes of a key are in one slot, in commit
// order. Its methods may be called from many goroutines.
type Feed struct {
	s *Store
	b *catalog.Bucket
}

func (f *Feed) internal() *changefeed.Feed { return &changefeed.Feed{Service: f.s.feeds, Bucket: f.b} }

// OpenFeed returns the feed of a bucket, be it recorded or not. Errors: ErrNoSuchBucket.
func (s *Store) OpenFeed(ctx context.Context, name string) (*Feed, error) {
	b, err := s.catalog.LookupFresh(ctx, name)
	if err != nil {
		return nil, fail("feed", name, err)
	}
	return &Feed{s, b}, nil
}

// Bucket is the bucket as it was when the feed was opened.
func (f *Feed) Bucket() Access { return accessOf(f.b) }

// Slots is how many slots the bucket has.
func (f *Feed) Slots() int { return len(f.b.Layout.Partitions) }

// Reopen returns the feed as it is after ErrRelocated, which any call on a slot can return.
// Errors: ErrNoSuchBucket.
func (f *Feed) Reopen(ctx context.Context) (*Feed, error) {
	next, err := f.internal().Reopen(ctx)
	if err != nil {
		return nil, err
	}
	return &Feed{f.s, next.Bucket}, nil
}

// Extend returns what a position from before splits and merges is now: both halves continue from the cursor
// of the slot that they were. If the position lacks changes of a slot that has merged, Read returns
// ErrCursorGone for all cursors of the result.
func (f *Feed) Extend(p Position) Position { return f.internal().Translate(slices.Clone(p)) }

// Head returns the point behind the newest change of a slot. Errors: ErrNoFeed.
func (f *Feed) Head(ctx context.Context, slot int) (Cursor, error) {
	head, err := f.internal().Head(ctx, slot)
	return head, err
}

// Position returns the heads of all slots: it is behind every change that was acknowledged
// before the call. Errors: ErrNoFeed.
func (f *Feed) Position(ctx context.Context) (p Position, err error) {
	p = make(Position, f.Slots())
	for i := range p {
		if p[i], err = f.Head(ctx, i); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Read returns up to limit changes of a slot that follow a cursor, none only if there are
// none. Errors: ErrCursorGone.
func (f *Feed) Read(ctx context.Context, slot int, after Cursor, limit int) ([]Change, error) {
	rows, _, err := f.internal().Read(ctx, f.b.Partition(slot), after, limit)
	changes := make([]Change, len(rows))
	after.Merges = f.b.Row.Merges.GetCount()
	for i, m := range rows {
		after.Seq++
		changes[i] = Change{
			Cursor: after, Key: m.Key, At: rowconv.FromNS(m.AtNs), Edits: make([]Edit, len(m.Edits)),
			Origin: Origin{Operation: m.Operation, Actor: m.Actor, Source: m.Source, Request: m.Request, Host: m.Host},
		}
		for j, e := range m.Edits {
			if e.Same {
				e.After = e.Before
			}
			changes[i].Edits[j] = Edit{Before: f.version(m.Key, e.Before, e.WasLatest), After: f.version(m.Key, e.After, e.Latest), Moved: e.Same}
		}
	}
	return changes, fail("feed", f.b.Name, err)
}

func (f *Feed) version(key string, m *row.Object, latest bool) *Object {
	if m == nil {
		return nil
	}
	return new(listed(f.b, key, m, latest))
}

// Seek returns the point of a slot at which the times of changes reach since. The times are
// those of several clocks, so callers ask for a little more than they need. It reports false
// if changes since then were not recorded or are not kept. Errors: ErrNoFeed.
func (f *Feed) Seek(ctx context.Context, slot int, since time.Time) (at Cursor, complete bool, err error) {
	found, complete, err := f.internal().Seek(ctx, slot, since)
	return found, complete, err
}

// Wake ends Await for the readers of the bucket, on all gateways. Call it after changing a
// reader's setting. A slot that cannot be reached is left to the limit of Await.
func (f *Feed) Wake(ctx context.Context) { f.s.feeds.WakeReaders(ctx, f.b) }

// Snapshot lists the versions of one slot exactly as they were at a cursor: by key, under
// a key the newest first. It holds nothing open in the metadata.
type Snapshot struct{ snapshot *changefeed.Snapshot[Object] }

// Snapshot begins one of the keys that have the prefix and are greater than after.
func (f *Feed) Snapshot(slot int, at Cursor, prefix, after string) *Snapshot {
	format := changefeed.Format[Object]{Describe: listed, Key: func(o *Object) string { return o.Key }}
	return &Snapshot{changefeed.NewSnapshot(f.internal(), format, slot, at, prefix, after)}
}

// Next returns the next versions, at least one, or io.EOF. Those of one key may come in
// several calls. After an error of kind Unavailable it can be called again. Errors:
// ErrCursorGone.
func (s *Snapshot) Next(ctx context.Context) ([]Object, error) {
	return s.snapshot.Next(ctx)
}
