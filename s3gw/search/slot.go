package search

import (
	"context"
	"io"
	"slices"
	"strings"

	"ashlar/s3gw/store"
)

// slot is the search of one slot, exact at a cursor. The index is behind that cursor at first and moves
// while it is read. So it is trusted only for keys that have not changed since the search found it; for
// the others the feed tells what they were at the cursor.
type slot struct {
	req   *Request
	share bounds
	sub   *store.Subscription
	state state
	at    store.Cursor

	// Matches come from the lists, or else from the snapshot.
	lists    []*list
	snapshot *store.Snapshot

	found []Match // not yet returned, by key
	from  string  // smaller keys are dealt with
	ended bool

	seen         store.Cursor      // the changes up to here are in changed
	changed      map[string]*Match // by key; nil if it was no match at the cursor
	changedBytes int
}

func (s *slot) open(ctx context.Context, feed *store.Feed, number int) (err error) {
	if s.sub, err = feed.Subscription(ctx, Reader.Name, number); err != nil {
		return err
	}
	if s.at, err = feed.Head(ctx, number); err != nil { // second, so that it is not before Done
		return err
	}
	s.state, err = decodeState(s.sub.State)
	if s.sub.Done.Epoch != s.at.Epoch {
		s.state, s.seen = state{}, s.at
	} else {
		s.seen = s.sub.Done
	}
	return err
}

// start finds the first matches.
func (s *slot) start(ctx context.Context) (err error) {
	s.from, s.changed = max(s.req.prefix, s.req.after), map[string]*Match{}
	if s.ended = !strings.HasPrefix(s.from, s.req.prefix); s.ended {
		return nil
	}
	if s.lists, err = s.plan(ctx); err != nil {
		return err
	}
	if s.lists == nil {
		s.snapshot = s.sub.Feed.Snapshot(s.sub.Slot, s.at, s.req.prefix, s.req.after)
	}
	return s.advance(ctx)
}

// next is the smallest key that the slot may still return.
func (s *slot) next() string {
	if len(s.found) > 0 {
		return s.found[0].Key
	}
	return s.from
}

// advance searches about a page further. It is called when found is empty, and may leave it so.
func (s *slot) advance(ctx context.Context) error {
	if s.snapshot != nil {
		return s.walk(ctx)
	}
	from := s.from
	found, err := s.intersect(ctx)
	if err != nil {
		return err
	}
	if err := s.catchUp(ctx, from); err != nil {
		return err
	}
	s.found = slices.DeleteFunc(found, func(m Match) bool { _, changed := s.changed[m.Key]; return changed })
	for key, m := range s.changed {
		if s.ended || key < s.from {
			if m != nil {
				s.found = append(s.found, *m)
			}
			delete(s.changed, key)
			s.changedBytes -= matchBytes + len(key)
		}
	}
	slices.SortFunc(s.found, byKey)
	return nil
}

func (s *slot) walk(ctx context.Context) error {
	versions, err := s.snapshot.Next(ctx)
	if s.ended = err == io.EOF; s.ended {
		return nil
	}
	for i := range versions {
		if m := s.req.match(current(&versions[i])); m != nil {
			s.found = append(s.found, *m)
		}
		s.from = versions[i].Key
	}
	return err
}

// catchUp notes the changes up to the cursor, and all that the rows read so far may show.
func (s *slot) catchUp(ctx context.Context, from string) error {
	now, err := s.sub.Feed.Subscription(ctx, Reader.Name, s.sub.Slot)
	if err != nil {
		return err
	}
	if st, err := decodeState(now.State); err != nil || st != s.state {
		return ErrOvertaken
	}
	for s.seen.Seq < max(s.at.Seq, now.Done.Seq) {
		changes, err := s.sub.Feed.Read(ctx, s.sub.Slot, s.seen, s.share.pageRows)
		if err != nil {
			return err
		}
		for i := range changes {
			c := &changes[i]
			s.seen = c.Cursor
			if c.Key >= from && s.req.wantsKey(c.Key) {
				s.note(c)
			}
		}
		if len(changes) == 0 || s.changedBytes > s.share.heldBytes {
			return ErrOvertaken
		}
	}
	return nil
}

func (s *slot) note(c *store.Change) {
	before, after := effect(c)
	if before == nil && after == nil {
		return
	}
	if _, known := s.changed[c.Key]; !known {
		s.changed[c.Key] = s.req.match(before)
		s.changedBytes += matchBytes + len(c.Key)
	}
	if c.Cursor.Seq <= s.at.Seq {
		s.changed[c.Key] = s.req.match(after)
	}
}
