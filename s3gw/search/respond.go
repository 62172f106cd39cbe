package search

import (
	"context"
	"errors"
	"time"

	"ashlar/internal/parallel"
	"ashlar/s3gw/changes"
	"ashlar/s3gw/store"
)

const (
	// These three are for one search, and are divided among its slots; see bounds.
	pageRowsMax  = 4096
	heldBytesMax = 16 << 20
	behindMax    = 50_000
	// Each slot gets at least this share, however many slots there are.
	pageRowsMin, behindMin = 16, 500
	// matchBytes is about what a Match costs beside its key.
	matchBytes = 80
	// slotsAtOnce is how many slots a search asks at a time.
	slotsAtOnce = 8
	// beat is how often a long search sends what it has.
	beat = 2 * time.Second
)

// ErrOvertaken says that a result cannot be made exact any more. A new search can succeed.
var ErrOvertaken = errors.New("the index was dropped, or too much has changed, during the search")

// bounds are those of the search of one slot.
type bounds struct {
	pageRows  int    // rows or changes that are read at once
	heldBytes int    // of rows that are sorted, and again of keys that have changed
	behind    uint64 // changes that an index may lack and still be used
}

// Answer writes the matches in the order of their keys and an End line, as of a position after every write
// that was acknowledged before the call; or only a Building line. Errors: ErrOvertaken, ErrUnreadable,
// store.ErrNoFeed, and those of out.
func Answer(ctx context.Context, feed *store.Feed, req *Request, out changes.Output) error {
	for {
		n, told := feed.Slots(), &matchCounter{Output: out}
		err := respond(ctx, feed, req, bounds{max(pageRowsMax/n, pageRowsMin), heldBytesMax / n, uint64(max(behindMax/n, behindMin))}, told)
		relocated := errors.Is(err, store.ErrRelocated)
		if errors.Is(err, store.ErrCursorGone) || relocated && told.matches > 0 {
			return ErrOvertaken
		}
		if !relocated {
			return err
		}
		if feed, err = feed.Reopen(ctx); err != nil {
			return err
		}
	}
}

// matchCounter tells whether a search can still start over.
type matchCounter struct {
	changes.Output
	matches int
}

func (c *matchCounter) Line(v any) error {
	if v.(*Line).Type == Object {
		c.matches++
	}
	return c.Output.Line(v)
}

func respond(ctx context.Context, feed *store.Feed, req *Request, share bounds, out changes.Output) error {
	slots := make([]*slot, feed.Slots())
	err := parallel.Try(slotsAtOnce, len(slots), func(i int) error {
		slots[i] = &slot{req: req, share: share}
		return slots[i].open(ctx, feed, i)
	})
	if err != nil {
		return err
	}
	progress, position := &Progress{Slots: len(slots)}, store.Position{}
	for _, s := range slots {
		behind := s.at.Seq - s.seen.Seq
		progress.Indexed += s.state.objects
		progress.Behind += behind
		if s.state.built && behind <= share.behind {
			progress.SlotsReady++
		}
		position = append(position, s.at)
	}
	if progress.SlotsReady < len(slots) {
		return out.Line(&Line{Type: Building, Progress: progress})
	}
	if err := parallel.Try(slotsAtOnce, len(slots), func(i int) error { return slots[i].start(ctx) }); err != nil {
		return err
	}
	summary, err := merge(ctx, slots, req.limit, out)
	if err != nil {
		return err
	}
	summary.Position = position.String()
	return out.Line(&Line{Type: End, Summary: &summary})
}

func merge(ctx context.Context, slots []*slot, limit uint64, out changes.Output) (sum Summary, err error) {
	for told := time.Now(); err == nil; {
		var first *slot
		for _, s := range slots {
			if (len(s.found) > 0 || !s.ended) && (first == nil || s.next() < first.next()) {
				first = s
			}
		}
		switch {
		case first == nil:
			return sum, nil
		case len(first.found) == 0 && time.Since(told) > beat:
			err = errors.Join(out.Line(&Line{Type: Working}), out.Flush())
			told = time.Now()
		case len(first.found) == 0:
			err = first.advance(ctx)
		default:
			match := &first.found[0]
			first.found = first.found[1:]
			var hidden bool
			if hidden, err = first.req.hides(match.Key); hidden || err != nil {
				continue
			}
			if limit > 0 && sum.Matches == limit {
				sum.Truncated = true
				return sum, nil
			}
			err = out.Line(&Line{Type: Object, Match: match})
			sum.Matches++
		}
	}
	return sum, err
}
