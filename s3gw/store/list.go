package store

import (
	"context"
	"strings"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// ListObjects returns one page of the bucket's current objects: keys that begin
// with Prefix and are greater than After, in byte order. Keys that hold the
// Delimiter behind the prefix are rolled up into one common prefix, which
// counts against Max like a key. A common prefix that is not greater than After
// is not returned, nor is any key under it: so After may be a key, a common
// prefix (the Last of a page), or any string.
//
// A page shows every change that was acknowledged before the call, and the
// objects come without extents. Max below 1 gives an empty page, above ListMax
// it means ListMax. Errors: ErrNoSuchBucket; kinds besides: Unavailable.
func (s *Store) ListObjects(ctx context.Context, req ListRequest) (ListPage, error) {
	var page ListPage
	err := s.catalog.ReadingAt(ctx, req.Bucket, nil, func(b *catalog.Bucket) error {
		page = ListPage{}
		err := s.listObjects(ctx, b, req, &page)
		if err == nil && len(page.Objects)+len(page.Prefixes) == 0 {
			return s.catalog.Absent(ctx, b.PartitionOf(max(req.Prefix, req.After)), nil)
		}
		return err
	})
	if err != nil {
		return ListPage{}, fail("list objects", req.Bucket, err)
	}
	return page, nil
}

func (s *Store) listObjects(ctx context.Context, b *catalog.Bucket, req ListRequest, page *ListPage) error {
	limit := min(req.Max, ListMax)
	w := newWalk(row.KindObject, req.Prefix, req.Delimiter, limit)
	if limit < 1 || w == nil {
		return nil
	}
	w.current = true
	w.startAfter(req.After)
	return s.list(ctx, b, w, func(e entry) bool {
		if len(page.Objects)+len(page.Prefixes) == limit {
			page.Truncated = true
			return false
		}
		page.Last = e.name
		if e.prefix {
			page.Prefixes = append(page.Prefixes, e.name)
			return true
		}
		if page.Objects == nil { // an Object is large: growing the list would copy several times its size
			page.Objects = make([]Object, 0, w.atHand)
		}
		page.Objects = append(page.Objects, object(b.ID, e.name, e.object, content.Content{}))
		return true
	})
}

// newWalk prepares a walk for a page of limit entries. It returns nil if
// nothing can match: keys hold no NUL and are at most KeyBytesMax long.
func newWalk(kind byte, prefix, delimiter string, limit int) *walk {
	if len(prefix) > row.KeyBytesMax || strings.IndexByte(prefix, 0) >= 0 {
		return nil
	}
	if len(delimiter) > row.KeyBytesMax || strings.IndexByte(delimiter, 0) >= 0 {
		delimiter = "" // no key holds it
	}
	return &walk{kind: kind, prefix: prefix, delimiter: delimiter, limit: limit}
}

// pageRows is how many rows a slot is asked for in a listing of limit entries.
func pageRows(b *catalog.Bucket, sl metadb.Partition, limit int) int {
	// Keys are spread evenly: a quarter more than the fair share of a slot
	// suffices almost always, and where not, the slot is asked again.
	fair, slack := (limit+1)/b.OneIn(sl), 16
	if b.OneIn(sl) > SlotsMax { // or the slack of all slots would be many times the page
		slack = 5 + fair/2
	}
	return min(limit+1, fair+fair/4+slack)
}
