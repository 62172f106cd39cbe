package importer

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

// version is an entry of a listing.
type version struct {
	XMLName      xml.Name
	Key, ETag    string
	ID           string `xml:"VersionId"`
	IsLatest     bool
	LastModified time.Time
	Size         int64
}

func (v *version) marker() bool { return v.XMLName.Local == "DeleteMarker" }

// listing reads a bucket key by key. It holds one page and the versions of one key.
type listing struct {
	*endpoint
	bucket, prefix string
	// plain lists objects instead of versions, which not every store can.
	plain                  bool
	keyAfter, versionAfter string
	ahead                  []version
	ended                  bool
}

func (l *listing) fetch(ctx context.Context) error {
	q := optional("encoding-type", "url", "prefix", l.prefix, "marker", l.keyAfter)
	if !l.plain {
		q = optional("encoding-type", "url", "prefix", l.prefix, "key-marker", l.keyAfter, "version-id-marker", l.versionAfter)
		q.Set("versions", "")
	}
	var page struct {
		Name, EncodingType, NextKeyMarker string
		NextVersion                       string `xml:"NextVersionIdMarker"`
		IsTruncated                       bool
		Entries                           []version `xml:",any"` // versions and markers in their common order
	}
	if err := l.decode(ctx, signed.Call{Method: http.MethodGet, Bucket: l.bucket, Query: q}, &page); err != nil {
		return err
	}
	decoded := func(key string) string {
		if text, ok := s3.Unescape(key, true); ok && page.EncodingType == "url" {
			return text
		}
		return key
	}
	next := decoded(page.NextKeyMarker)
	for _, v := range page.Entries {
		if v.Key == "" {
			continue
		}
		v.Key, v.ETag, v.ID = decoded(v.Key), s3.CleanETag(v.ETag), cmp.Or(v.ID, store.NullVersion)
		if l.ahead = append(l.ahead, v); l.plain {
			next = v.Key
		}
	}
	if page.IsTruncated && (next == "" || next == l.keyAfter && page.NextVersion == l.versionAfter) {
		return fmt.Errorf("the listing of the %s does not advance", l.side)
	}
	l.keyAfter, l.versionAfter, l.ended = next, page.NextVersion, !page.IsTruncated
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
			return ordered(versions), err
		}
		versions, l.ahead = append(versions, l.ahead[0]), l.ahead[1:]
	}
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
	if at := slices.IndexFunc(versions, func(v version) bool { return v.IsLatest }); at > 0 {
		latest := versions[at]
		copy(versions[1:], versions[:at])
		versions[0] = latest
	}
	return versions
}
