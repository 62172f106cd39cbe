package replicator

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

// restartsMax bounds how often a listing goes back to the start of a key without finding more.
const restartsMax = 8

// listing gives the versions of a bucket key by key. Stores skip versions after a version marker
// that has been deleted. So it continues from the start of the last key, or, within a key that
// fills a page, with an overlap that proves that nothing was skipped.
type listing struct {
	list  func(context.Context, store.VersionsRequest) (store.VersionsPage, error)
	req   store.VersionsRequest
	ahead []store.Object
	ended bool
	// key is the last key so far, before the one before it, and seen its versions.
	key, before string
	seen        map[string]bool
	overlap     bool // the next page must repeat a version
	restarts    int
	// Keys inside gap were written after the listing had passed their place.
	gap [2]string
}

// rewind continues at the start of the last key.
func (l *listing) rewind() {
	l.req.KeyAfter, l.req.VersionAfter, l.overlap, l.gap = l.before, "", false, [2]string{l.before, l.key}
}

func (l *listing) fetch(ctx context.Context) error {
	var page store.VersionsPage
	err := retry(ctx, 3, func() (err error) { page, err = l.list(ctx, l.req); return err })
	repeats := func(o store.Object) bool { return o.Key == l.key && l.seen[o.Version] }
	if l.overlap && (isPermanent(err) || err == nil && !slices.ContainsFunc(page.Objects, repeats)) {
		l.rewind()
		l.restarts++
		if l.restarts <= restartsMax {
			return nil
		}
		return errors.New("a listing of versions keeps losing its position")
	} else if err != nil {
		return err
	}
	for _, o := range page.Objects {
		if o.Key == "" || repeats(o) || l.gap[0] < o.Key && o.Key < l.gap[1] { // SeaweedFS lists the key "/" as empty
			continue
		}
		if o.Key != l.key {
			l.key, l.before, l.seen = o.Key, l.key, map[string]bool{}
		}
		l.seen[o.Version], l.ahead, l.restarts = true, append(l.ahead, o), 0
	}
	last := l.req
	l.req.KeyAfter, l.req.VersionAfter, l.overlap, l.ended = page.LastKey, page.LastVersion, false, !page.Truncated
	if slices.ContainsFunc(page.Objects, func(o store.Object) bool { return o.Key != "" && o.Key == l.before }) {
		l.rewind()
	} else if len(page.Objects) > 1 {
		for _, o := range page.Objects {
			if o.Key == l.key && o.Version != page.LastVersion {
				l.req.KeyAfter, l.req.VersionAfter, l.overlap = l.key, o.Version, true
			}
		}
	}
	if page.Truncated && (l.req.KeyAfter == "" || l.req == last) {
		return errors.New("a listing of versions does not advance")
	}
	return nil
}

// peek returns the next key, or "" at the end.
func (l *listing) peek(ctx context.Context) (string, error) {
	for len(l.ahead) == 0 && !l.ended {
		if err := l.fetch(ctx); err != nil {
			return "", err
		}
	}
	if len(l.ahead) == 0 {
		return "", nil
	}
	return l.ahead[0].Key, nil
}

// versions returns the versions one by one.
func (l *listing) versions(ctx context.Context) transfer.Listing[store.Object] {
	return func() (*store.Object, error) {
		if key, err := l.peek(ctx); key == "" {
			return nil, err
		}
		next := &l.ahead[0]
		l.ahead = l.ahead[1:]
		return next, nil
	}
}

// listVersions is ListObjectVersions of the remote. The versions of a key are in any order.
func (r *remote) listVersions(ctx context.Context, req store.VersionsRequest) (store.VersionsPage, error) {
	next := s3client.Listing{Versions: true, Prefix: req.Prefix, MaxKeys: req.Max, After: s3client.Position{Key: req.KeyAfter, Version: req.VersionAfter}}
	var doc s3client.Page
	_, err := r.do(ctx, request{method: http.MethodGet, query: next.Query(), document: &doc})
	page := store.VersionsPage{Truncated: doc.Truncated, LastKey: doc.Next.Key, LastVersion: doc.Next.Version}
	for _, e := range doc.Entries {
		page.Objects = append(page.Objects, store.Object{
			Key: e.Key, Version: e.Version, ETag: s3.CleanETag(e.ETag), Bytes: uint64(e.Size), Latest: e.IsLatest, Modified: e.LastModified,
			DeleteMarker: e.DeleteMarker,
		})
	}
	slices.SortStableFunc(page.Objects, func(a, b store.Object) int { return strings.Compare(a.Key, b.Key) })
	return page, err
}
