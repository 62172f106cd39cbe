package changefeed

import (
	"context"
	"io"
	"slices"
	"strings"

	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// A Snapshot continues when its partition splits or moves. The new ones have its feed under the same
// numbers, so their snapshots at the same cursor add up to the rest of it. One that has merged since adds nothing:
// it was empty, and has not changed since the cursor unless those changes are gone.

// successor is one of them, with the versions that it has read ahead.
type successor[T any] struct {
	*Snapshot[T]
	read []T
}

func (s *Snapshot[T]) handOver(ctx context.Context) error {
	feed, err := s.f.Reopen(ctx)
	if err != nil {
		return err
	}
	lineage, ok := feed.Bucket.Row.LineageFrom(s.f.Bucket.Row.Merges.GetCount(), len(s.f.Bucket.Layout.Partitions))
	changed := func(ended row.EndedFeed) bool {
		return ended.Origin == s.partition.Number && !feed.Service.isAtEnd(s.at, ended)
	}
	if !ok || slices.ContainsFunc(lineage.Ended, changed) {
		return storeerr.ErrCursorGone
	}
	for number, origin := range lineage.Origins {
		if origin != s.partition.Number {
			continue
		}
		h := &successor[T]{Snapshot: NewSnapshot(feed, s.format, number, s.at, s.prefix, "")}
		h.start = append(h.partition.Header(row.KindObject), s.start[row.HeaderBytes:]...)
		s.successors = append(s.successors, h)
	}
	s.account(-int(s.undoBytes.Load()))
	s.start, s.undo, s.order = nil, nil, nil
	return nil
}

// merged is Next over the successors.
func (s *Snapshot[T]) merged(ctx context.Context) (list []T, err error) {
	for i := 0; i < len(s.successors); i++ {
		h := s.successors[i]
		if len(h.read) > 0 {
			continue
		}
		if h.read, err = h.Next(ctx); err == io.EOF {
			s.successors = slices.Delete(s.successors, i, i+1)
			i--
		} else if err != nil {
			return nil, err
		}
	}
	for len(s.successors) > 0 {
		first := slices.MinFunc(s.successors, func(a, b *successor[T]) int {
			return strings.Compare(s.format.Key(&a.read[0]), s.format.Key(&b.read[0]))
		})
		list, first.read = append(list, first.read[0]), first.read[1:]
		if len(first.read) == 0 {
			return list, nil
		}
	}
	return nil, io.EOF
}
