package undelete

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/tools/signed"
)

const (
	// partBytes is what one call copies, unless that makes too many parts.
	partBytes    = 256 << 20
	abortTimeout = 30 * time.Second
)

var errSame = errors.New("it equals the earlier version already")

// needsCustomerKey judges an error of describe. That of a HEAD has no code.
func needsCustomerKey(err error) bool {
	e, ok := errors.AsType[*signed.Error](err)
	return ok && e.Status == http.StatusBadRequest
}

// revert copies before on top, unless latest has been replaced.
func (b *bucket) revert(ctx context.Context, latest, before *version, dryRun bool) error {
	header, err := b.describe(ctx, before)
	if needsCustomerKey(err) {
		return fmt.Errorf("%w: if it is encrypted with SSE-C, copy it with its key", err)
	}
	if err != nil {
		return err
	}
	if same, err := b.same(ctx, latest, before, header); same {
		return errSame
	} else if err != nil || dryRun {
		return err
	}
	condition := http.Header{"If-Match": {latest.ETag}}
	if latest.marker() {
		condition = http.Header{"If-None-Match": {"*"}}
	}
	if before.Size > b.partBytes {
		return b.copyInParts(ctx, before, header, condition)
	}
	maps.Copy(header, condition)
	header.Set("X-Amz-Copy-Source", b.source(before))
	_, err = b.do(ctx, signed.Call{Method: http.MethodPut, Key: before.Key, Header: header}, nil)
	return err
}

func (b *bucket) source(v *version) string {
	return b.name + "/" + string(s3.AppendEscaped(nil, v.Key, true)) + "?versionId=" + v.ID
}

func (b *bucket) copyInParts(ctx context.Context, v *version, header, condition http.Header) error {
	var upload struct {
		ID string `xml:"UploadId"`
	}
	if _, err := b.do(ctx, signed.Call{Method: http.MethodPost, Key: v.Key, Query: url.Values{"uploads": {""}}, Header: header}, &upload); err != nil {
		return err
	}
	query := url.Values{"uploadId": {upload.ID}}
	list, err := b.copyParts(ctx, v, upload.ID)
	if err == nil {
		_, err = b.do(ctx, signed.Call{Method: http.MethodPost, Key: v.Key, Query: query, Header: condition, Body: list}, nil)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		if _, left := b.do(ctx, signed.Call{Method: http.MethodDelete, Key: v.Key, Query: query}, nil); left != nil {
			return fmt.Errorf("%v; upload %s was not aborted: %w", err, upload.ID, left)
		}
	}
	return err
}

// copyParts returns the document that completes the upload.
func (b *bucket) copyParts(ctx context.Context, v *version, upload string) ([]byte, error) {
	var list s3.Writer
	list.Begin("CompleteMultipartUpload")
	size := max(b.partBytes, (v.Size+store.PartsMax-1)/store.PartsMax)
	for from := int64(0); from < v.Size; from += size {
		number := strconv.FormatInt(1+from/size, 10)
		var part struct{ ETag string }
		_, err := b.do(ctx, signed.Call{
			Method: http.MethodPut, Key: v.Key, Query: url.Values{"uploadId": {upload}, "partNumber": {number}},
			Header: http.Header{"X-Amz-Copy-Source": {b.source(v)}, "X-Amz-Copy-Source-Range": {v.span(from, size)}},
		}, &part)
		if err != nil {
			return nil, err
		}
		list.Open("Part")
		list.Raw("PartNumber", number)
		list.Text("ETag", part.ETag)
		list.Close("Part")
	}
	list.Close("CompleteMultipartUpload")
	return list.B, nil
}
