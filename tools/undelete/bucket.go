package undelete

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
	"ashlar/tools/signed"
)

const (
	pageVersions = 1000
	// callTimeout bounds one call; the longest is the copy of a part.
	callTimeout = 10 * time.Minute
	// copyBytesPerSecondMin extends callTimeout for a copy that is larger than a part.
	copyBytesPerSecondMin = 1 << 20
	attemptsMax           = 5
)

// bucket makes S3's calls.
type bucket struct {
	client       *signed.Client
	name         string
	pageVersions int
	partBytes    int64
}

type version struct {
	Key, ETag, ID string
	DeleteMarker  bool
	LastModified  time.Time
	Size          int64
	// StoredID is the id that orders the version, which a null version has too.
	StoredID string
}

// written is when the version was written. Listings have only seconds, and the id has the rest,
// unless it was raised to sort above a version with a later time.
func (v *version) written() time.Time {
	if id, ok := row.ParseVersionID(cmp.Or(v.StoredID, v.ID)); ok && id.Time().Unix() == v.LastModified.Unix() {
		return id.Time()
	}
	return v.LastModified
}

// is compares more than the ids, because the id "null" is given out again.
func (v *version) is(other *version) bool {
	return v.ID == other.ID && v.ETag == other.ETag && v.LastModified.Unix() == other.LastModified.Unix()
}

// live reports whether there is an object. It accepts nil.
func (v *version) live() bool { return v != nil && !v.marker() }

func (v *version) marker() bool { return v.DeleteMarker }

func (v *version) call(method string) signed.Call {
	return signed.Call{Method: method, Key: v.Key, Query: url.Values{"versionId": {v.ID}}, Header: http.Header{}}
}

// do repeats a call while that may help, and decodes the response into doc unless that is nil.
func (b *bucket) do(ctx context.Context, call signed.Call, doc any) (http.Header, error) {
	return b.doWithin(ctx, callTimeout, call, doc)
}

func (b *bucket) doWithin(ctx context.Context, timeout time.Duration, call signed.Call, doc any) (header http.Header, err error) {
	err = s3client.Retry(ctx, attemptsMax, 200*time.Millisecond, s3client.Transient, func() (err error) {
		header, err = b.attempt(ctx, timeout, call, doc)
		return err
	})
	return header, err
}

func (b *bucket) send(ctx context.Context, call signed.Call) (*http.Response, error) {
	call.Bucket = b.name
	return b.client.Send(ctx, call)
}

func (b *bucket) attempt(ctx context.Context, timeout time.Duration, call signed.Call, doc any) (http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := b.send(ctx, call)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return resp.Header, s3client.Decode(resp, doc)
}

// setting reads a subresource of the bucket.
func (b *bucket) setting(ctx context.Context, name string, doc any) (http.Header, error) {
	return b.do(ctx, signed.Call{Method: http.MethodGet, Query: url.Values{name: {""}}}, doc)
}

func (b *bucket) versioning(ctx context.Context) (store.Versioning, http.Header, error) {
	var doc struct {
		XMLName xml.Name `xml:"VersioningConfiguration"`
		Status  store.Versioning
	}
	header, err := b.setting(ctx, "versioning", &doc)
	return doc.Status, header, err
}

func (b *bucket) enableCommand() string {
	return "`aws s3api put-bucket-versioning --bucket " + b.name + " --versioning-configuration Status=Enabled`"
}

func (b *bucket) checkVersioning(ctx context.Context) error {
	switch status, _, err := b.versioning(ctx); {
	case err != nil, status == store.VersioningEnabled:
		return err
	case status == store.VersioningSuspended:
		return reject("the versioning of bucket %s is suspended, so an undo could destroy content: enable it first with %s", b.name, b.enableCommand())
	}
	return b.keepsNoVersions()
}

func (b *bucket) keepsNoVersions() error {
	return reject("bucket %s keeps no versions, so what was deleted or overwritten in it cannot be brought back: %s keeps them from now on", b.name, b.enableCommand())
}

// nextSecond returns a time that follows every write so far, by the gateway's clock.
func (b *bucket) nextSecond(ctx context.Context) (time.Time, error) {
	_, header, err := b.versioning(ctx)
	if err != nil {
		return time.Time{}, err
	}
	now, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		return time.Time{}, fmt.Errorf("the response of %s has no Date header: let the proxy pass it on", b.client.Endpoint)
	}
	return now.Add(time.Second), nil
}

// created returns the zero time if the access key's list of buckets does not tell.
func (b *bucket) created(ctx context.Context) time.Time {
	var first s3client.BucketList
	service := bucket{client: b.client}
	call := signed.Call{Method: http.MethodGet, Query: url.Values{"prefix": {b.name}, "max-buckets": {"1"}}}
	if _, err := service.attempt(ctx, time.Minute, call, &first); err != nil || len(first.Buckets) == 0 || first.Buckets[0].Name != b.name {
		return time.Time{}
	}
	return first.Buckets[0].Created()
}

// list calls each with every version: by key, the newest first.
func (b *bucket) list(ctx context.Context, prefix string, each func(*version) error) error {
	get := func(query url.Values, doc any) error {
		_, err := b.do(ctx, signed.Call{Method: http.MethodGet, Query: query, Header: http.Header{replicator.AuthorsHeader: {"1"}}}, doc)
		return err
	}
	for page, err := range (s3client.Listing{Versions: true, Prefix: prefix, MaxKeys: b.pageVersions}).Pages(get) {
		if err != nil {
			return fmt.Errorf("list versions: %w", err)
		}
		for _, e := range page.Entries {
			v := &version{Key: e.Key, ETag: e.ETag, ID: e.Version, DeleteMarker: e.DeleteMarker, LastModified: e.LastModified, Size: e.Size, StoredID: e.StoredID}
			if err := each(v); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *bucket) removeMarker(ctx context.Context, v *version) error {
	call := v.call(http.MethodDelete)
	// If versioning is suspended meanwhile, the id "null" can come to mean content.
	call.Header.Set("X-Amz-If-Match-Size", "0")
	call.Header.Set("X-Amz-If-Match-Last-Modified-Time", v.LastModified.UTC().Format(http.TimeFormat))
	_, err := b.do(ctx, call, nil)
	return err
}
