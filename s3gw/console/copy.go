package console

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"ashlar"
	"ashlar/s3gw/s3"
)

// copyBytesMax is S3's limit for CopyObject and for a part. Tests lower it.
var copyBytesMax int64 = 5 * ashlar.GiB

// CopyObject keeps an object's contentHeaders, but not its storageHeaders.
var (
	contentHeaders = []string{"Content-Type", "Content-Encoding", "Content-Disposition", "Content-Language", "Cache-Control", "Expires"}
	storageHeaders = []string{"X-Amz-Storage-Class", "X-Amz-Server-Side-Encryption", "X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", "X-Amz-Website-Redirect-Location"}
)

const metadataPrefix = "X-Amz-Meta-"

// copyVersion copies a version onto its own key, if the conditions hold for the current one.
func (v *visit) copyVersion(t target, version string, conditions http.Header) error {
	old, err := v.head(t, version)
	if err != nil {
		return err
	}
	u := t.url()
	u.RawQuery = "versionId=" + string(s3.AppendEscaped(nil, version, false))
	source := http.Header{"X-Amz-Copy-Source": {u.String()}, "X-Amz-Copy-Source-If-Match": {old.Get("ETag")}}
	size, header := sizeOf(old), http.Header{}
	for name, values := range old {
		if slices.Contains(storageHeaders, name) || size > copyBytesMax && (slices.Contains(contentHeaders, name) || strings.HasPrefix(name, metadataPrefix)) {
			header[name] = values
		}
	}
	if size <= copyBytesMax {
		maps.Copy(header, source)
		maps.Copy(header, conditions)
		return v.call(request{method: http.MethodPut, target: t, header: header}, nil)
	}
	// Asked for even if the headers count none: a denial hides that count, and policies may depend on the tags.
	tags, err := v.tags(t, version)
	if err != nil {
		return err
	}
	if len(tags) > 0 {
		encoded := url.Values{}
		for _, tag := range tags {
			encoded.Set(tag.Key, tag.Value)
		}
		header.Set("X-Amz-Tagging", encoded.Encode())
	}
	var upload uploaded
	if err := v.call(request{method: http.MethodPost, target: t, query: subresource("uploads"), header: header}, &upload); err != nil {
		return err
	}
	if err = v.copyParts(t, upload.UploadID, size, source, conditions); err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(v.r.Context()), pageTimeout) // the browser may have left
		defer cancel()
		cleanup := *v
		cleanup.r = v.r.WithContext(ctx)
		_ = cleanup.call(request{method: http.MethodDelete, target: t, query: params("uploadId", upload.UploadID)}, nil) // otherwise Buckets shows it as incomplete
	}
	return err
}

func (v *visit) copyParts(t target, upload string, size int64, source, conditions http.Header) error {
	var w s3.Writer
	w.Begin("CompleteMultipartUpload")
	for at := int64(0); at < size; at += copyBytesMax {
		n := strconv.FormatInt(at/copyBytesMax+1, 10)
		source.Set("X-Amz-Copy-Source-Range", fmt.Sprintf("bytes=%d-%d", at, min(at+copyBytesMax, size)-1))
		var part uploaded
		if err := v.patiently(func() error {
			return v.call(request{method: http.MethodPut, target: t, query: params("uploadId", upload, "partNumber", n), header: source}, &part)
		}); err != nil {
			return err
		}
		w.Open("Part")
		w.Text("PartNumber", n)
		w.Text("ETag", part.ETag)
		w.Close("Part")
	}
	w.Close("CompleteMultipartUpload")
	return v.call(request{method: http.MethodPost, target: t, query: params("uploadId", upload), header: conditions, doc: w.B}, nil)
}
