package undelete

import (
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

const (
	pageVersions = 1000
	// callTimeout bounds one call; the longest is the copy of a part.
	callTimeout = 10 * time.Minute
	attemptsMax = 5
)

// bucket makes S3's calls. It reads their XML itself: AWS's SDK parts a listing into versions
// and delete markers, and so loses their order.
type bucket struct {
	client       *signed.Client
	name         string
	pageVersions int
	partBytes    int64
}

type version struct {
	XMLName      xml.Name
	Key, ETag    string
	ID           string `xml:"VersionId"`
	LastModified time.Time
	Size         int64
}

func (v *version) marker() bool { return v.XMLName.Local == "DeleteMarker" }

func (v *version) call(method string) signed.Call {
	return signed.Call{Method: method, Key: v.Key, Query: url.Values{"versionId": {v.ID}}, Header: http.Header{}}
}

// do repeats a call while that may help, and decodes the answer into doc unless that is nil.
func (b *bucket) do(ctx context.Context, call signed.Call, doc any) (header http.Header, err error) {
	err = s3client.Retry(ctx, attemptsMax, 200*time.Millisecond, s3client.Transient, func() (err error) {
		header, err = b.attempt(ctx, call, doc)
		return err
	})
	return header, err
}

func (b *bucket) send(ctx context.Context, call signed.Call) (*http.Response, error) {
	call.Bucket = b.name
	return b.client.Send(ctx, call)
}

func (b *bucket) attempt(ctx context.Context, call signed.Call, doc any) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := b.send(ctx, call)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return resp.Header, s3client.Decode(resp, doc)
}

func (b *bucket) checkVersioning(ctx context.Context) error {
	var doc struct {
		XMLName xml.Name `xml:"VersioningConfiguration"`
		Status  store.Versioning
	}
	_, err := b.do(ctx, signed.Call{Method: http.MethodGet, Query: url.Values{"versioning": {""}}}, &doc)
	enable := "`aws s3api put-bucket-versioning --bucket " + b.name + " --versioning-configuration Status=Enabled`"
	switch {
	case err != nil, doc.Status == store.VersioningEnabled:
		return err
	case doc.Status == store.VersioningSuspended:
		return refuse("the versioning of bucket %s is suspended, so an undo could destroy content: enable it first with %s", b.name, enable)
	}
	return refuse("bucket %s keeps no versions, so what was deleted or overwritten in it cannot be brought back: %s keeps them from now on", b.name, enable)
}

// list calls each with every version: by key, the newest first.
func (b *bucket) list(ctx context.Context, prefix string, each func(*version)) error {
	q := url.Values{"versions": {""}, "prefix": {prefix}, "encoding-type": {"url"}, "max-keys": {strconv.Itoa(b.pageVersions)}}
	for {
		var page struct {
			IsTruncated                        bool
			NextKeyMarker, NextVersionIdMarker string
			Elements                           []*version `xml:",any"`
		}
		_, err := b.do(ctx, signed.Call{Method: http.MethodGet, Query: q}, &page)
		if err != nil {
			return fmt.Errorf("list versions: %w", err)
		}
		for _, v := range page.Elements {
			if v.ID == "" {
				continue
			}
			if v.Key, err = url.QueryUnescape(v.Key); err != nil {
				return fmt.Errorf("list versions: %w", err)
			}
			each(v)
		}
		if !page.IsTruncated {
			return nil
		}
		key, err := url.QueryUnescape(page.NextKeyMarker)
		if err != nil || key == "" {
			return fmt.Errorf("list versions: a truncated page has the NextKeyMarker %q", page.NextKeyMarker)
		}
		q.Set("key-marker", key)
		q.Set("version-id-marker", page.NextVersionIdMarker)
	}
}

func (b *bucket) removeMarker(ctx context.Context, v *version) error {
	call := v.call(http.MethodDelete)
	// If versioning is suspended meanwhile, the id "null" can come to mean content.
	call.Header.Set("X-Amz-If-Match-Size", "0")
	call.Header.Set("X-Amz-If-Match-Last-Modified-Time", v.LastModified.UTC().Format(http.TimeFormat))
	_, err := b.do(ctx, call, nil)
	return err
}
