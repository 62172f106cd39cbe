package store

import (
	"context"
	"io"
	"slices"
	"strings"

	"ashlar/s3gw/store/row"
)

// A Snapshot goes on when its partition splits or moves. The new ones have its feed under the same
// numbers, so their snapshots at the same cursor add up to the rest of it.

// heir is one of them, with the versions that it has read ahead.
type heir struct {
	*Snapshot
	read []Object
}

func (s *Snapshot) bequeath(ctx context.Context) error {
	feed, err := s.f.Reopen(ctx)
	if err != nil {
		return err
	}
	for _, number := range feed.b.layout.Heirs(s.f.b.layout.Partitions[s.sl.number]) {
		h := &heir{Snapshot: feed.Snapshot(number, s.at, s.prefix, "")}
		h.start = append(h.sl.Header(row.KindObject), s.start[row.HeaderBytes:]...)
		s.heirs = append(s.heirs, h)
	}
	s.account(-int(s.undoBytes.Load()))
	s.start, s.undo, s.order = nil, nil, nil
	return nil
}

// merged is Next over the heirs.
func (s *Snapshot) merged(ctx context.Context) (list []Object, err error) {
	for i := 0; i < len(s.heirs); i++ {
		h := s.heirs[i]
		if len(h.read) > 0 {
			continue
		}
		if h.read, err = h.Next(ctx); err == io.EOF {
			s.heirs = slices.Delete(s.heirs, i, i+1)
			i--
		} else if err != nil {
			return nil, err
		}
	}
	for len(s.heirs) > 0 {
		first := slices.MinFunc(s.heirs, func(a, b *heir) int { return strings.Compare(a.read[0].Key, b.read[0].Key) })
		if list, first.read = append(list, first.read[0]), first.read[1:]; len(first.read) == 0 {
			return list, nil
		}
	}
	return nil, io.EOF
}
