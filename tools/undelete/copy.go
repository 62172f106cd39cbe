package undelete

import (
	"context"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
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

// copying is a version that is written again under its key.
type copying struct {
	from    *bucket
	version *version
	header  http.Header
	inParts bool
}

// source returns the headers that name the version. The ETag is for a null version, which can be replaced.
func (c *copying) source() http.Header {
	v := c.version
	return http.Header{
		"X-Amz-Copy-Source":          {c.from.name + "/" + string(s3.AppendEscaped(nil, v.Key, true)) + "?versionId=" + v.ID},
		"X-Amz-Copy-Source-If-Match": {v.ETag},
	}
}

// onTopOf returns the conditions of a write that only covers latest, which is nil for a new key.
func onTopOf(latest *version) http.Header {
	if latest.live() {
		return http.Header{s3.IfVersioned: {"true"}, "If-Match": {latest.ETag}}
	}
	return http.Header{s3.IfVersioned: {"true"}, "If-None-Match": {"*"}}
}

// copy adds a version unless latest has been replaced, and returns the headers of the response.
func (b *bucket) copy(ctx context.Context, c copying, latest *version) (http.Header, error) {
	if c.inParts {
		return b.copyInParts(ctx, c, onTopOf(latest))
	}
	header := onTopOf(latest)
	maps.Copy(header, c.header)
	maps.Copy(header, c.source())
	timeout := callTimeout + time.Duration(c.version.Size/copyBytesPerSecondMin)*time.Second
	return b.doWithin(ctx, timeout, signed.Call{Method: http.MethodPut, Key: c.version.Key, Header: header}, nil)
}

// addMarker hides latest, unless it has been replaced.
func (b *bucket) addMarker(ctx context.Context, latest *version) (http.Header, error) {
	header := onTopOf(latest)
	header.Set("X-Amz-If-Match-Last-Modified-Time", latest.LastModified.UTC().Format(http.TimeFormat))
	return b.do(ctx, signed.Call{Method: http.MethodDelete, Key: latest.Key, Header: header}, nil)
}

func (b *bucket) copyInParts(ctx context.Context, c copying, condition http.Header) (response http.Header, err error) {
	var upload struct {
		ID string `xml:"UploadId"`
	}
	key := c.version.Key
	if _, err := b.do(ctx, signed.Call{Method: http.MethodPost, Key: key, Query: url.Values{"uploads": {""}}, Header: c.header}, &upload); err != nil {
		return nil, err
	}
	query := url.Values{"uploadId": {upload.ID}}
	list, err := b.copyParts(ctx, c, upload.ID)
	if err == nil {
		response, err = b.do(ctx, signed.Call{Method: http.MethodPost, Key: key, Query: query, Header: condition, Body: list}, nil)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		if _, left := b.do(ctx, signed.Call{Method: http.MethodDelete, Key: key, Query: query}, nil); left != nil {
			return nil, fmt.Errorf("%v; upload %s was not aborted: %w", err, upload.ID, left)
		}
	}
	return response, err
}

// copyParts returns the document that completes the upload.
func (b *bucket) copyParts(ctx context.Context, c copying, upload string) ([]byte, error) {
	var list s3.Writer
	list.Begin("CompleteMultipartUpload")
	v := c.version
	size := max(b.partBytes, (v.Size+store.PartsMax-1)/store.PartsMax)
	for from := int64(0); from < v.Size; from += size {
		number, header := strconv.FormatInt(1+from/size, 10), c.source()
		header.Set("X-Amz-Copy-Source-Range", v.span(from, size))
		var part struct {
			ETag   string
			Others []struct {
				XMLName xml.Name
				Value   string `xml:",chardata"`
			} `xml:",any"`
		}
		_, err := b.do(ctx, signed.Call{Method: http.MethodPut, Key: v.Key, Query: url.Values{"uploadId": {upload}, "partNumber": {number}}, Header: header}, &part)
		if err != nil {
			return nil, err
		}
		list.Open("Part")
		list.Raw("PartNumber", number)
		list.Text("ETag", part.ETag)
		for _, e := range part.Others {
			if strings.HasPrefix(e.XMLName.Local, "Checksum") {
				list.Text(e.XMLName.Local, e.Value)
			}
		}
		list.Close("Part")
	}
	list.Close("CompleteMultipartUpload")
	return list.B, nil
}
