package replicator

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// listing gives the versions of a bucket key by key.
type listing struct {
	list  func(context.Context, store.VersionsRequest) (store.VersionsPage, error)
	req   store.VersionsRequest
	ahead []store.Object
	ended bool
}

// peek returns the next key, or "" at the end.
func (l *listing) peek(ctx context.Context) (string, error) {
	for len(l.ahead) == 0 && !l.ended {
		var page store.VersionsPage
		if err := retry(ctx, 3, func() (err error) { page, err = l.list(ctx, l.req); return err }); err != nil {
			return "", err
		}
		if page.Truncated && (page.LastKey == "" || page.LastKey == l.req.KeyAfter && page.LastVersion == l.req.VersionAfter) {
			return "", errors.New("a listing of versions does not advance")
		}
		l.ahead, l.ended, l.req.KeyAfter, l.req.VersionAfter = page.Objects, !page.Truncated, page.LastKey, page.LastVersion
	}
	if len(l.ahead) == 0 {
		return "", nil
	}
	return l.ahead[0].Key, nil
}

// take returns the versions of a key, if that is the next one.
func (l *listing) take(ctx context.Context, key string) (versions []store.Object, err error) {
	for {
		next, err := l.peek(ctx)
		if next != "" && next < key {
			err = errors.New("the destination does not list keys in byte order")
		}
		if err != nil || next != key {
			return versions, err
		}
		versions, l.ahead = append(versions, l.ahead[0]), l.ahead[1:]
	}
}

// listVersions is ListObjectVersions of the remote. The versions of a key are in any order.
func (r *remote) listVersions(ctx context.Context, req store.VersionsRequest) (store.VersionsPage, error) {
	type entry struct {
		Key, ETag    string
		ID           string `xml:"VersionId"`
		IsLatest     bool
		LastModified time.Time
		Size         uint64
	}
	var doc struct {
		IsTruncated                 bool
		EncodingType, NextKeyMarker string
		NextVersion                 string `xml:"NextVersionIdMarker"`
		Version, DeleteMarker       []entry
	}
	q := url.Values{"versions": {""}, "encoding-type": {"url"}}
	for name, value := range map[string]string{"prefix": req.Prefix, "key-marker": req.KeyAfter, "version-id-marker": req.VersionAfter} {
		if value != "" {
			q.Set(name, value)
		}
	}
	_, err := r.do(ctx, request{method: http.MethodGet, query: q, document: &doc})
	decoded := func(key string) string {
		if text, ok := s3.Unescape(key, true); ok && doc.EncodingType == "url" {
			return text
		}
		return key
	}
	page := store.VersionsPage{Truncated: doc.IsTruncated, LastKey: decoded(doc.NextKeyMarker), LastVersion: doc.NextVersion}
	for i, e := range slices.Concat(doc.Version, doc.DeleteMarker) {
		page.Objects = append(page.Objects, store.Object{
			Key: decoded(e.Key), Version: e.ID, ETag: s3.CleanETag(e.ETag), Bytes: e.Size, Latest: e.IsLatest, Modified: e.LastModified,
			DeleteMarker: i >= len(doc.Version),
		})
	}
	slices.SortStableFunc(page.Objects, func(a, b store.Object) int { return strings.Compare(a.Key, b.Key) })
	return page, err
}
