package changes

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"ashlar"
	"ashlar/s3gw/store"
)

const (
	// readChanges is how many changes are held at once, over all slots.
	readChanges = 4096
	// A following reader polls every pollMin, and less often, down to once in pollMax, while nothing
	// happens. It is sent its position every beat.
	pollMin = 20 * time.Millisecond
	pollMax = 250 * time.Millisecond
	beat    = 5 * time.Second
	// followMax ends a following response, so that readers spread over the gateways again.
	followMax = 5 * time.Minute
	// clockSlack is how far the times of changes may be out of commit order.
	clockSlack = 5 * time.Minute
	// snapshotRetries is how often in a row a snapshot waits for a shard that is unavailable.
	snapshotRetries = 3
)

// Output receives the lines of a stream.
type Output interface {
	Line(v any) error
	// Flush sends what was gathered. An error ends the stream.
	Flush() error
}

type stream struct {
	feed *store.Feed
	req  Request
	out  Output
	at   store.Position
	goal store.Position // nil while it follows
	told time.Time      // when the last Position line was sent
	gap  bool           // a Gap line was sent
	// scope is that of the positions that are sent.
	scope scope
}

func (s *stream) position() string { return formatPosition(s.at, s.scope) }

// Stream writes what a request asks for, up to the changes that were acknowledged before the
// call and an End line. One that follows ends without such a line after five minutes.
// Errors: store.ErrNoFeed, and those of out.
func Stream(ctx context.Context, feed *store.Feed, req Request, out Output) error {
	s := &stream{feed: feed, req: req, out: out}
	if !req.BarePositions {
		s.scope = scopeOf(req.Prefix)
	}
	err := s.following(ctx, func() (err error) {
		if s.goal, err = s.feed.Position(ctx); err != nil {
			return err
		}
		return s.begin(ctx, s.goal)
	})
	if err != nil {
		return err
	}
	if req.Follow {
		s.goal = nil
	}
	for idle, end := 0, time.Now().Add(followMax); time.Now().Before(end); idle++ {
		var moved bool
		err := s.following(ctx, func() (err error) {
			if moved, err = s.changes(ctx, s.goal); errors.Is(err, store.ErrCursorGone) {
				err = s.snapshot(ctx, "expired")
			}
			return err
		})
		if err != nil {
			return err
		}
		if !req.Follow {
			return out.Line(&Line{Type: End, Position: s.position()})
		}
		if err := s.flush(); err != nil {
			return err
		}
		if moved {
			idle = 0
		}
		if (ashlar.Backoff{Min: pollMin, Max: pollMax}).Sleep(ctx, idle) != nil {
			return nil
		}
	}
	return nil
}

// following repeats fn for as long as partitions split, move or merge under it.
func (s *stream) following(ctx context.Context, fn func() error) error {
	for {
		err := fn()
		if !errors.Is(err, store.ErrRelocated) {
			return err
		}
		if s.feed, err = s.feed.Reopen(ctx); err != nil {
			return err
		}
		s.at, s.goal = s.feed.Extend(s.at), s.feed.Extend(s.goal)
	}
}

// begin finds the position to start from.
func (s *stream) begin(ctx context.Context, head store.Position) (err error) {
	reason := "new"
	if s.req.From == Now {
		s.at = slices.Clone(head)
		return nil
	}
	if s.req.From != "" {
		var seen scope
		if s.at, seen, err = parsePosition(s.req.From); err != nil {
			return err
		}
		s.at = s.feed.Extend(s.at)
		switch {
		case !seen.covers(s.req.Prefix):
			reason = "prefix"
		case slices.EqualFunc(s.at, head, func(a, h store.Cursor) bool { return a.Epoch == h.Epoch && a.Seq <= h.Seq }):
			return nil
		default:
			reason = "unknown"
		}
	}
	if !s.req.History() {
		return s.snapshot(ctx, reason)
	}
	s.at = make(store.Position, len(head))
	for slot := range s.at {
		// In this order, no trim between the two goes unnoticed.
		if s.at[slot], _, err = s.feed.Seek(ctx, slot, s.req.Since.Add(-clockSlack)); err != nil {
			return err
		}
		_, complete, err := s.feed.Seek(ctx, slot, s.req.Since)
		if err == nil && !complete {
			err = s.tellGap()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) tellGap() error {
	if s.gap {
		return nil
	}
	s.gap = true
	return s.out.Line(&Line{Type: Gap, Reason: "the feed does not cover all of that time"})
}

func (s *stream) snapshot(ctx context.Context, reason string) error {
	head, err := s.feed.Position(ctx)
	if err != nil {
		return err
	}
	s.at = head
	if err := s.out.Line(&Line{Type: SnapshotBegin, Reason: reason}); err != nil {
		return err
	}
	for slot, at := range s.at {
		if err := s.objects(ctx, s.feed.Snapshot(slot, at, s.req.Prefix, "")); err != nil {
			return err
		}
	}
	s.told = time.Now()
	return s.out.Line(&Line{Type: SnapshotEnd, Position: s.position()})
}

func (s *stream) objects(ctx context.Context, snapshot *store.Snapshot) error {
	for failed := 0; ; {
		list, err := snapshot.Next(ctx)
		switch {
		case err == io.EOF:
			return nil
		case ashlar.Is(err, ashlar.Unavailable) && failed < snapshotRetries:
			failed++
			continue
		case err != nil:
			return err
		}
		failed = 0
		for i := range list {
			if err := s.out.Line(&Line{Type: Object, Key: list[i].Key, Object: VersionOf(&list[i])}); err != nil {
				return err
			}
		}
	}
}

// changes writes the changes of all slots, merged by time, up to goal. Without a goal it writes those of
// about a second, so that a busy slot does not delay the others.
func (s *stream) changes(ctx context.Context, goal store.Position) (moved bool, err error) {
	queues, dry := make([][]store.Change, len(s.at)), make([]bool, len(s.at))
	for again := time.Now().Add(time.Second); ; moved = true {
		next := -1
		for slot := range queues {
			// A cursor has no epoch if a merge has overtaken its position.
			if goal != nil && s.at[slot].Epoch != 0 && goal[slot].Epoch != 0 && s.at[slot].Seq >= goal[slot].Seq {
				continue
			}
			if len(queues[slot]) == 0 && !dry[slot] {
				if goal == nil && moved && time.Now().After(again) {
					return moved, nil
				}
				if queues[slot], err = s.read(ctx, slot); err != nil {
					return moved, err
				}
				dry[slot] = len(queues[slot]) == 0
			}
			if !dry[slot] && (next < 0 || queues[slot][0].At.Before(queues[next][0].At)) {
				next = slot
			}
		}
		if next < 0 {
			return moved, nil
		}
		c := &queues[next][0]
		s.at[next], queues[next] = c.Cursor, queues[next][1:]
		if len(c.Edits) > 0 && s.req.wants(c) {
			if err := s.out.Line(lineOf(c, s.position())); err != nil {
				return moved, err
			}
		}
	}
}

// read returns the next changes of a slot. A history skips those that are no longer kept.
func (s *stream) read(ctx context.Context, slot int) ([]store.Change, error) {
	for {
		if err := s.flush(); err != nil {
			return nil, err
		}
		at := s.at[slot]
		list, err := s.feed.Read(ctx, slot, at, readChanges/len(s.at))
		if !s.req.History() || !errors.Is(err, store.ErrCursorGone) {
			return list, err
		}
		oldest, _, err := s.feed.Seek(ctx, slot, time.Time{})
		if err = errors.Join(err, s.tellGap()); err != nil {
			return nil, err
		}
		if oldest.Epoch == at.Epoch {
			oldest.Seq = max(oldest.Seq, at.Seq+1)
		}
		s.at[slot] = oldest
	}
}

func (s *stream) flush() error {
	if time.Since(s.told) >= beat {
		s.told = time.Now()
		if err := s.out.Line(&Line{Type: Position, Position: s.position()}); err != nil {
			return err
		}
	}
	return s.out.Flush()
}
