package changefeed

// A position has a cursor for each partition. Splits add partitions, and merges remove them.

import (
	"time"

	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/store/row"
)

// cursor returns a point of a partition as this view numbers them.
func (f *Feed) cursor(epoch, seq uint64) Cursor {
	if epoch == 0 {
		return Cursor{Seq: seq}
	}
	return Cursor{Epoch: epoch, Seq: seq, Merges: f.Bucket.Row.Merges.GetCount()}
}

// Translate returns what a position from before splits and merges is now. Both halves of a split continue from the
// cursor of its source. The cursor of a merged partition is dropped if it had reached the end of that feed.
// Otherwise changes are gone, and all cursors of the result are zero. A position that the bucket never had stays.
func (f *Feed) Translate(position []Cursor) []Cursor {
	var merges uint64
	for _, c := range position {
		merges = max(merges, c.Merges)
	}
	lineage, ok := f.Bucket.Row.LineageFrom(merges, len(position))
	if len(position) == 0 || !ok && merges == f.Bucket.Row.Merges.GetCount() {
		return position
	}
	for _, ended := range lineage.Ended {
		ok = ok && f.Service.isAtEnd(position[ended.Origin], ended)
	}
	now := make([]Cursor, len(f.Bucket.Layout.Partitions))
	for number := 0; ok && number < len(now); number++ {
		c := position[lineage.Origins[number]]
		now[number] = f.cursor(c.Epoch, c.Seq)
	}
	return now
}

func (s *Service) isAtEnd(c Cursor, ended row.EndedFeed) bool {
	return c.Epoch == s.restored(ended.Feed) && c.Seq == ended.Last
}

// mergedSince reports whether a merge has ended a feed that may have had changes since a time.
func (f *Feed) mergedSince(since time.Time) bool {
	changedNs := f.Bucket.Row.Merges.LastChangeNs()
	return changedNs != 0 && !rowconv.FromNS(changedNs).Before(since)
}
