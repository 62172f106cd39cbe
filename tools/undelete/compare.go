package undelete

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// compareBytesFirst is the first range that is compared; each next one is larger.
const compareBytesFirst = 64 << 10

// described are the headers, beside user metadata, that a write takes as a read gives them.
var described = []string{
	"Cache-Control", "Content-Disposition", "Content-Encoding", "Content-Language", "Content-Type", "Expires",
	storageClass, "X-Amz-Website-Redirect-Location", encryption, encryption + "-Aws-Kms-Key-Id", encryption + "-Bucket-Key-Enabled",
}

const encryption = "X-Amz-Server-Side-Encryption"

const (
	storageClass = "X-Amz-Storage-Class"
	tagging      = "X-Amz-Tagging"
)

// describe returns the headers with which a version would be written again.
func (b *bucket) describe(ctx context.Context, v *version) (http.Header, error) {
	h, err := b.do(ctx, v.call(http.MethodHead), nil)
	if err != nil {
		return nil, fmt.Errorf("read version %s: %w", v.ID, err)
	}
	tags, err := b.tags(ctx, v)
	return writable(h, tags), err
}

// writable turns the headers of a read into those of a write.
func writable(read http.Header, tags string) http.Header {
	h := http.Header{storageClass: {"STANDARD"}} // otherwise a copy gets the bucket's default
	for name, values := range read {
		if strings.HasPrefix(name, "X-Amz-Meta-") || slices.Contains(described, name) {
			h[name] = values
		}
	}
	if tags != "" {
		h.Set(tagging, tags)
	}
	return h
}

// tags returns those of a version, as encodeTags does.
func (b *bucket) tags(ctx context.Context, v *version) (string, error) {
	var doc struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	call := v.call(http.MethodGet)
	call.Query.Set("tagging", "")
	if _, err := b.do(ctx, call, &doc); err != nil {
		return "", fmt.Errorf("read the tags of version %s: %w", v.ID, err)
	}
	tags := map[string]string{}
	for _, t := range doc.Tags {
		tags[t.Key] = t.Value
	}
	return encodeTags(tags), nil
}

// encodeTags returns the value of the tagging header, sorted.
func encodeTags(tags map[string]string) string {
	values := url.Values{}
	for name, value := range tags {
		values.Set(name, value)
	}
	return strings.ReplaceAll(values.Encode(), "+", "%20")
}

// same reports whether latest is what a copy of before would be, which want describes.
func (b *bucket) same(ctx context.Context, latest, before *version, want http.Header) (bool, error) {
	if latest.marker() || latest.Size != before.Size {
		return false, nil
	}
	got, err := b.describe(ctx, latest)
	if needsCustomerKey(err) {
		return false, nil
	}
	if err != nil || !sameHeaders(got, want) {
		return false, err
	}
	return b.sameContent(ctx, latest, b, before)
}

// sameHeaders reports whether a write with the headers want could have resulted in got, which it changes.
func sameHeaders(got, want http.Header) bool {
	maps.DeleteFunc(got, func(name string, _ []string) bool { // the bucket's default applies to a copy
		return strings.HasPrefix(name, encryption) && want[name] == nil
	})
	return maps.EqualFunc(got, want, slices.Equal)
}

// sameContent compares latest with a version of the same size in the bucket source.
func (b *bucket) sameContent(ctx context.Context, latest *version, source *bucket, before *version) (bool, error) {
	if latest.ETag == before.ETag {
		return true, nil
	}
	// Parts and SSE-KMS give equal content different ETags.
	for from, n := int64(0), int64(compareBytesFirst); from < before.Size; from, n = from+n, min(8*n, b.partBytes) {
		one, err := b.hash(ctx, latest, from, n)
		if err != nil {
			return false, err
		}
		if other, err := source.hash(ctx, before, from, n); err != nil || one != other {
			return false, err
		}
	}
	return true, nil
}

func (b *bucket) hash(ctx context.Context, v *version, from, n int64) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	call := v.call(http.MethodGet)
	call.Header.Set("Range", v.span(from, n))
	resp, err := b.send(ctx, call)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	h := sha256.New()
	_, err = io.Copy(h, resp.Body)
	return string(h.Sum(nil)), err
}

func (v *version) span(from, n int64) string {
	return fmt.Sprintf("bytes=%d-%d", from, min(from+n, v.Size)-1)
}
