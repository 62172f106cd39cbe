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
	"X-Amz-Storage-Class", "X-Amz-Website-Redirect-Location", encryption, encryption + "-Aws-Kms-Key-Id", encryption + "-Bucket-Key-Enabled",
}

const encryption = "X-Amz-Server-Side-Encryption"

// describe returns the headers with which a version would be written again.
func (b *bucket) describe(ctx context.Context, v *version) (http.Header, error) {
	h, err := b.do(ctx, v.call(http.MethodHead), nil)
	if err != nil {
		return nil, fmt.Errorf("read version %s: %w", v.ID, err)
	}
	if h.Get("X-Amz-Storage-Class") == "" { // otherwise a copy gets the bucket's default
		h.Set("X-Amz-Storage-Class", "STANDARD")
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool {
		return !strings.HasPrefix(name, "X-Amz-Meta-") && !slices.Contains(described, name)
	})
	var doc struct {
		Tags []struct{ Key, Value string } `xml:"TagSet>Tag"`
	}
	call := v.call(http.MethodGet)
	call.Query.Set("tagging", "")
	if _, err := b.do(ctx, call, &doc); err != nil {
		return nil, fmt.Errorf("read the tags of version %s: %w", v.ID, err)
	}
	tags := url.Values{}
	for _, t := range doc.Tags {
		tags.Set(t.Key, t.Value)
	}
	if len(tags) > 0 {
		h.Set("X-Amz-Tagging", strings.ReplaceAll(tags.Encode(), "+", "%20"))
	}
	return h, nil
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
	maps.DeleteFunc(got, func(name string, _ []string) bool { // the bucket's default applies to a copy
		return strings.HasPrefix(name, encryption) && want[name] == nil
	})
	if err != nil || !maps.EqualFunc(got, want, slices.Equal) {
		return false, err
	}
	if latest.ETag == before.ETag {
		return true, nil
	}
	// Parts and SSE-KMS give equal content different ETags.
	for from, n := int64(0), int64(compareBytesFirst); from < before.Size; from, n = from+n, min(8*n, b.partBytes) {
		one, err := b.hash(ctx, latest, from, n)
		if err != nil {
			return false, err
		}
		if other, err := b.hash(ctx, before, from, n); err != nil || one != other {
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
