package store

import (
	"context"
	"strings"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/store/row"
)

// ListVersions returns one page of all versions and delete markers of a
// bucket's objects: by key, under a key the newest first, which is the current
// one. Keys that hold the Delimiter behind the prefix are rolled up into one
// common prefix. Like ListObjects it shows every change that was acknowledged
// before the call. Successive pages list each version that exists throughout
// them exactly once. Errors: ErrNoSuchBucket; kinds besides: Unavailable.
func (s *Store) ListVersions(ctx context.Context, req VersionsRequest) (VersionsPage, error) {
	var page VersionsPage
	err := s.catalog.ReadingAt(ctx, req.Bucket, nil, func(b *catalog.Bucket) error {
		page = VersionsPage{}
		err := s.listVersions(ctx, b, req, &page)
		if err == nil && len(page.Objects)+len(page.Prefixes) == 0 {
			return s.catalog.Absent(ctx, b.PartitionOf(max(req.Prefix, req.KeyAfter)), nil)
		}
		return err
	})
	if err != nil {
		return VersionsPage{}, fail("list versions", req.Bucket, err)
	}
	return page, nil
}

func (s *Store) listVersions(ctx context.Context, b *catalog.Bucket, req VersionsRequest, page *VersionsPage) error {
	limit := min(req.Max, ListMax)
	w := newWalk(row.KindObject, req.Prefix, req.Delimiter, limit)
	if limit < 1 || w == nil {
		return nil
	}
	if err := s.startVersions(ctx, b, w, req); err != nil {
		return err
	}
	var bad error
	var decoder rowconv.ListDecoder
	err := s.list(ctx, b, w, func(e entry) bool {
		if len(page.Objects)+len(page.Prefixes) == limit {
			page.Truncated = true
			return false
		}
		page.LastKey, page.LastVersion = e.name, ""
		if e.prefix {
			page.Prefixes = append(page.Prefixes, e.name)
			return true
		}
		var m *row.Object
		if m, bad = decoder.Decode(e.row); bad != nil {
			return false
		}
		o := listed(b, e.name, m, e.suffix[0] == 0)
		page.LastVersion = versionMarker(m, o.Latest)
		if page.Objects == nil {
			page.Objects = make([]Object, 0, w.atHand)
		}
		page.Objects = append(page.Objects, o)
		return true
	})
	if bad != nil {
		return bad
	}
	return err
}

// listed is a row as a listing of versions shows it.
func listed(b *catalog.Bucket, key string, m *row.Object, latest bool) Object {
	o := object(b.ID, key, m, content.Content{})
	o.Version, o.Latest, o.DeleteMarker = rowconv.VersionOf(m), latest, m.DeleteMarker
	describeReplication(b, &o, m)
	return o
}

// versionMarker returns what continues a listing behind a version. "null" says nothing of
// a position once that version is deleted or replaced, which matters where newer versions
// were listed. There the marker is an id just below the version's own: unlike that one, older
// gateways take it for a position too.
func versionMarker(m *row.Object, latest bool) string {
	if !m.NullVersion || latest {
		return rowconv.VersionOf(m)
	}
	id := row.VersionID(m.Version)
	for i := len(id) - 1; i >= 0; i-- {
		if id[i]--; id[i] != 0xff {
			break
		}
	}
	return id.String()
}

// startVersions sets the walk to begin behind a version of a key, which need not exist.
func (s *Store) startVersions(ctx context.Context, b *catalog.Bucket, w *walk, req VersionsRequest) error {
	key := req.KeyAfter
	w.startAfter(key)
	if _, common := w.delimited(key); common || rowconv.CheckKey(key) != nil || !strings.HasPrefix(key, w.prefix) {
		return nil
	}
	sl := b.PartitionOf(key)
	id, ok := row.ParseVersionID(req.VersionAfter)
	if req.VersionAfter == NullVersion {
		cur, err := currentRow(ctx, s.db, sl, key)
		switch {
		case err != nil:
			return err
		case cur.GetNullVersion():
			id, ok = row.VersionID(cur.Version), true
		case len(cur.GetNullAt()) > 0:
			id, ok = row.VersionID(cur.NullAt), true
		default: // it was deleted: any version that is left may be an older one
			w.from = []byte(key)
		}
	}
	if ok {
		w.from, w.behind = []byte(key), &versionPosition{sl.Number, key, id}
	}
	return nil
}
