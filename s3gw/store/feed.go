package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/store/row"
)

// Errors of the change feed.
var (
	// ErrNoFeed: nobody has subscribed to the bucket's changes, or this reader has not.
	ErrNoFeed = errors.New("the changes of the bucket are not recorded")
	// ErrCursorGone: the changes behind a cursor are not all kept. Take a snapshot.
	ErrCursorGone = errors.New("the feed does not reach back to the position")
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
	b *bucket
}

// OpenFeed returns the feed of a bucket, be it recorded or not. Errors: ErrNoSuchBucket.
func (s *Store) OpenFeed(ctx context.Context, name string) (*Feed, error) {
	b, err := s.lookupFresh(ctx, name)
	if err != nil {
		return nil, fail("feed", name, err)
	}
	return &Feed{s, b}, nil
}

// Bucket is the bucket as it was when the feed was opened.
func (f *Feed) Bucket() Access { return f.b.access() }

// Slots is how many slots the bucket has.
func (f *Feed) Slots() int { return len(f.b.layout.Partitions) }

// Reopen returns the feed as it is after ErrRelocated, which any call on a slot can return.
// Errors: ErrNoSuchBucket.
func (f *Feed) Reopen(ctx context.Context) (*Feed, error) {
	b, err := f.s.relocated(ctx, f.b)
	if err == nil && b.ID != f.b.ID {
		err = ErrNoSuchBucket
	}
	if err != nil {
		return nil, fail("feed", f.b.Name, err)
	}
	return &Feed{f.s, b}, nil
}

// Extend returns what a position from before splits is now: both halves continue from the cursor
// of the slot that they were.
func (f *Feed) Extend(p Position) Position {
	for len(p) >= len(f.b.rec.Slots) && len(p) < f.Slots() {
		p = append(p[:len(p):len(p)], p[f.b.layout.Partitions[len(p)].Parent])
	}
	return p
}

// restored turns the id of a feed into the epoch of its cursors, and back. A restore or recovery of
// the metadata changes it: the numbers of the changes that were lost are given out again.
func (s *Store) restored(id uint64) uint64 { return id ^ epochMask(s.newestMap()) }

func epochMask(m *topology.Map) uint64 {
	if m == nil {
		return 0
	}
	return binary.BigEndian.Uint64(m.Restore.Run[8:]) ^ m.Generation
}

// bindEpoch returns the mask of restored, and a context whose reads fail after a later recovery.
func (s *Store) bindEpoch(ctx context.Context) (context.Context, uint64) {
	m := s.newestMap()
	return meta.WithGeneration(ctx, generationOf(m)), epochMask(m)
}

// Head returns the point behind the newest change of a slot. Errors: ErrNoFeed.
func (f *Feed) Head(ctx context.Context, slot int) (Cursor, error) {
	sl := f.b.slot(slot)
	ctx, mask := f.s.bindEpoch(ctx)
	rules, err := f.s.readRules(ctx, sl)
	if err != nil {
		return Cursor{}, fail("feed", f.b.Name, err)
	}
	seq, err := f.s.lastChange(ctx, sl, rules.feed.GetId())
	if err == ErrCursorGone {
		err = ErrNoFeed
	}
	return Cursor{Epoch: rules.feed.GetId() ^ mask, Seq: seq}, fail("feed", f.b.Name, err)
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

func (s *Store) lastChange(ctx context.Context, sl slot, id uint64) (uint64, error) {
	r, err := s.getIn(ctx, sl, sl.Series(row.KindChange, id))
	if err != nil {
		return 0, err
	}
	if r == nil {
		return 0, ErrCursorGone
	}
	n, err := counter(r)
	return uint64(n), err
}

// Read returns up to limit changes of a slot that follow a cursor, none only if there are
// none. Errors: ErrCursorGone.
func (f *Feed) Read(ctx context.Context, slot int, after Cursor, limit int) ([]Change, error) {
	rows, _, err := f.read(ctx, f.b.slot(slot), after, limit)
	changes := make([]Change, len(rows))
	for i, m := range rows {
		after.Seq++
		changes[i] = Change{
			Cursor: after, Key: m.Key, At: fromNS(m.AtNs), Edits: make([]Edit, len(m.Edits)),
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
	return new(f.b.listed(key, m, latest))
}

// read returns changes as they are stored, and the number of the newest one of the slot.
func (f *Feed) read(ctx context.Context, sl slot, after Cursor, limit int) (list []*row.Change, last uint64, err error) {
	ctx, mask := f.s.bindEpoch(ctx)
	id := after.Epoch ^ mask
	if last, err = f.s.lastChange(ctx, sl, id); err != nil || last == after.Seq {
		return nil, last, err
	}
	if after.Seq > last {
		return nil, last, ErrCursorGone
	}
	series := sl.Series(row.KindChange, id)
	page, err := f.s.scanIn(ctx, sl, meta.ScanRequest{
		Start: meta.SequenceKey(series, after.Seq+1), End: meta.SequenceKey(series, last+1), Limit: limit,
	})
	if err != nil {
		return nil, last, err
	}
	for i := range page.Rows {
		if !bytes.Equal(page.Rows[i].Key, meta.SequenceKey(series, after.Seq+1+uint64(i))) {
			break
		}
		m, err := decodeChange(&page.Rows[i])
		if err != nil {
			return nil, last, err
		}
		list = append(list, m)
	}
	if len(list) == 0 {
		return nil, last, ErrCursorGone
	}
	return list, last, nil
}

func decodeChange(r *meta.Row) (*row.Change, error) {
	m := &row.Change{}
	if err := row.Decode(r.Key, r.Value, m); err != nil {
		return nil, err
	}
	bad := func(o *row.Object) bool { return o != nil && len(o.Version) != len(row.VersionID{}) }
	for _, e := range m.Edits {
		if bad(e.Before) || bad(e.After) || e.Before == nil && (e.After == nil || e.Same) {
			return nil, ashlar.E("store: change row", fmt.Sprintf("key=%x", r.Key), ashlar.Corrupt, nil)
		}
	}
	return m, nil
}

// Seek returns the point of a slot at which the times of changes reach since. The times are
// those of several clocks, so callers ask for a little more than they need. It reports false
// if changes since then were not recorded or are not kept. Errors: ErrNoFeed.
func (f *Feed) Seek(ctx context.Context, slot int, since time.Time) (at Cursor, whole bool, err error) {
	head, err := f.Head(ctx, slot)
	if err != nil {
		return at, false, err
	}
	sl := f.b.slot(slot)
	rules, err := f.s.readRules(ctx, sl)
	if err != nil {
		return at, false, fail("feed", f.b.Name, err)
	}
	at, whole = Cursor{Epoch: head.Epoch}, !since.Before(fromNS(rules.feed.GetStartedNs()))
	for high := head.Seq; at.Seq < high; {
		middle := at.Seq + (high-at.Seq)/2
		list, _, err := f.read(ctx, sl, Cursor{head.Epoch, middle}, 1)
		switch {
		case err != nil && err != ErrCursorGone:
			return at, false, fail("feed", f.b.Name, err)
		case err != nil || fromNS(list[0].AtNs).Before(since):
			at.Seq, whole = middle+1, err == nil
		default:
			high = middle
		}
	}
	return at, whole, nil
}
