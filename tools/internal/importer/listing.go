package importer

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
)

const (
	// checkPage is a prime, so that the check's pages end at other keys than the copy's.
	checkPage  = 733
	lookUpPage = 20
)

// version is an entry of a listing.
type version struct {
	Key, ETag, ID string
	deleteMarker  bool
	IsLatest      bool
	LastModified  time.Time
	Size          int64
	// Author, Source and StoredID come from the destination. The null version has a stored id too.
	Author   store.Author
	Source   string
	StoredID string
	// Plain is the digest of its attributes, if the destination says that it has no tags and no lock.
	Plain string
	// unlisted says that only a HEAD has shown it: its time has whole seconds, and older versions may exist.
	unlisted bool
	// changed is the time of a file's last status change.
	changed time.Time
}

func (v *version) marker() bool { return v.deleteMarker }

const (
	// authorOther replaces the author of a version that was imported from another source.
	authorOther store.Author = "other"
	// noMark is the source of versions that no import wrote, or that of an older release.
	noMark = "0000000000000000"
)

// foreign reports whether a client or another source has brought a version of the destination.
func (v *version) foreign() bool { return v.Author == store.AuthorClient || v.Author == authorOther }

// method is a way to list a bucket. Stores have different faults in each.
type method uint8

const (
	versionsByMarker method = iota // ListObjectVersions, continued as the response says
	versionsByEntry                // the same, continued from the last entry
	objectsByEntry                 // ListObjects, continued from the last entry
	objectsByToken                 // ListObjectsV2
)

func (m method) versions() bool { return m <= versionsByEntry }

// position is where a listing continues.
type position struct{ key, version, token string }

// listing reads a bucket key by key. It holds one page, two with readAhead, and the versions of one key.
type listing struct {
	*endpoint
	tree           *tree // if set, it replaces the endpoint
	bucket, prefix string
	method         method
	pageSize       int // 0 is the store's own
	authors        bool
	isOwn          func(mark string) bool // with authors
	after          position
	ahead          []version
	ended          bool
	// earlier is the position after the last page whose number is a power of two. A listing that runs in a
	// circle returns to it.
	earlier position
	pages   int
	// fetched, if set, has the pages that readAhead has requested.
	fetched chan fetchedPage
}

type fetchedPage struct {
	entries []version
	ended   bool
	err     error
}

// readAhead requests each page while the one before it is in use, so that the listings of a walk
// wait neither for each other nor for the work on the keys.
func (l *listing) readAhead(ctx context.Context, group *errgroup.Group) {
	reader, fetched := *l, make(chan fetchedPage)
	l.fetched = fetched
	group.Go(func() error {
		for !reader.ended {
			_, err := reader.peek(ctx)
			select {
			case fetched <- fetchedPage{reader.ahead, reader.ended, err}:
			case <-ctx.Done():
				return nil
			}
			if err != nil {
				break
			}
			reader.ahead = nil
		}
		return nil
	})
}

// query returns the request for the next page, and the root element of its response.
func (l *listing) query() (q url.Values, root string) {
	root = "ListBucketResult"
	switch {
	case l.method.versions():
		q, root = optional("key-marker", l.after.key, "version-id-marker", l.after.version), "ListVersionsResult"
		q.Set("versions", "")
	case l.method == objectsByEntry:
		q = optional("marker", l.after.key)
	case l.after.token != "":
		q = optional("list-type", "2", "continuation-token", l.after.token)
	default: // the first page, or a store that knows only ListObjects
		q = optional("list-type", "2", "start-after", l.after.key, "marker", l.after.key)
	}
	q.Set("encoding-type", "url")
	if l.prefix != "" {
		q.Set("prefix", l.prefix)
	}
	if l.pageSize > 0 {
		q.Set("max-keys", strconv.Itoa(l.pageSize))
	}
	return q, root
}

// fetch gets the next page into ahead.
func (l *listing) fetch(ctx context.Context) (err error) {
	if l.fetched != nil {
		select {
		case p := <-l.fetched:
			l.ahead, l.ended = p.entries, p.ended
			return p.err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if l.tree != nil {
		l.ahead, l.ended, err = l.tree.next(ctx)
		return err
	}
	q, root := l.query()
	call, p := s3client.Call{Method: http.MethodGet, Bucket: l.bucket, Query: q}, s3client.Page{}
	if l.authors {
		call.Header = http.Header{replicator.AuthorsHeader: {"1"}}
	}
	if _, err := l.decode(ctx, call, root, &p); err != nil {
		return err
	}
	l.listings.Add(1)
	if p.Bucket != "" && p.Bucket != l.bucketName(l.bucket) || p.Prefix != "" && l.prefix == "" {
		return l.unexpected("a listing of the bucket " + l.bucketName(l.bucket))
	}
	var next position
	for _, e := range p.Entries {
		v := version{
			Key: e.Key, ETag: s3.CleanETag(e.ETag), ID: cmp.Or(e.Version, store.NullVersion), deleteMarker: e.DeleteMarker,
			IsLatest: e.IsLatest, LastModified: e.LastModified, Size: e.Size, Plain: e.Plain,
		}
		if l.authors { // a source may send these fields too, but only the destination's count
			v.Author, v.Source, v.StoredID = store.Author(e.Author), e.Source, e.StoredID
		}
		if l.authors && v.Source == "" {
			return fmt.Errorf("%s %w", l.Endpoint, errOldGateway)
		} else if l.authors && v.imported() && !l.isOwn(v.Source) {
			v.Author = authorOther
		}
		l.ahead = append(l.ahead, v)
		next = position{key: v.Key, version: v.ID}
	}
	// The listing continues after the last entry, unless its method follows the markers of the response.
	switch {
	case l.method == objectsByToken:
		next.token = p.Next.Token
	case !l.method.versions(), l.method == versionsByEntry && next.key != "", p.Next.Key == "":
	default:
		next = position{key: p.Next.Key, version: p.Next.Version}
	}
	if p.Truncated && (next == position{} || next == l.after || next == l.earlier) {
		return fmt.Errorf("the listing of the %s does not advance after %q", l.side, l.after.key)
	}
	l.pages++
	if l.pages&(l.pages-1) == 0 {
		l.earlier = next
	}
	l.after, l.ended = next, !p.Truncated
	return nil
}

// peek returns the next key, or "" at the end.
func (l *listing) peek(ctx context.Context) (string, error) {
	for len(l.ahead) == 0 {
		if l.ended {
			return "", nil
		}
		if err := l.fetch(ctx); err != nil {
			return "", err
		}
	}
	return l.ahead[0].Key, nil
}

// take returns the versions of a key, newest first, if that is the next key.
func (l *listing) take(ctx context.Context, key string) (versions []version, err error) {
	for {
		next, err := l.peek(ctx)
		if err != nil || next != key {
			return l.order(versions), err
		}
		versions = append(versions, l.ahead[0])
		l.ahead = l.ahead[1:]
	}
}

// only lists one key. Other keys may come before it where a store lists folder by folder, and
// between its entries where a store lists delete markers apart from versions.
func (l *listing) only(ctx context.Context, key string) (versions []version, err error) {
	l.prefix, l.pageSize = key, lookUpPage
	for {
		if _, err := l.peek(ctx); err != nil {
			return nil, err
		}
		for _, v := range l.ahead {
			if v.Key == key {
				versions = append(versions, v)
			}
		}
		if len(l.ahead) == 0 || l.ahead[len(l.ahead)-1].Key != key {
			return l.order(versions), nil
		}
		l.ahead, l.pageSize = nil, 0 // the key has many versions, so the next pages are large
	}
}

func (l *listing) order(versions []version) []version {
	if l.authors { // the destination's order is correct, also where times are equal
		return versions
	}
	return ordered(versions)
}

// ordered corrects stores that list delete markers apart from versions, or one entry twice.
func ordered(versions []version) []version {
	if len(versions) < 2 {
		return versions
	}
	seen := map[string]bool{}
	versions = slices.DeleteFunc(versions, func(v version) bool {
		twice := seen[v.ID]
		seen[v.ID] = true
		return twice
	})
	slices.SortStableFunc(versions, func(a, b version) int { return b.LastModified.Compare(a.LastModified) })
	return toFront(versions, max(0, slices.IndexFunc(versions, func(v version) bool { return v.IsLatest })))
}

func toFront(versions []version, at int) []version {
	v := versions[at]
	return slices.Insert(slices.Delete(versions, at, at+1), 0, v)
}
