package backupfile

import (
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"golang.org/x/sync/errgroup"

	"ashlar/s3gw/s3client"
)

const (
	partsAtOnce = 4
	// Parts grow after every partsPerStep, so that S3's 10,000 hold 859 GiB.
	partsPerStep = 1000
)

// Create uploads a new object without a local copy. It repeats only the parts that fail.
func (r Remote) Create(ctx context.Context, write func(io.Writer) error) error {
	exists := fmt.Errorf("%v exists: choose another object key", r)
	var condition http.Header
	switch _, err := r.call(ctx, firstAttempts, s3client.Call{Method: http.MethodHead}, nil); {
	case err == nil:
		return exists
	case s3client.Transient(err): // the next request explains other errors
		return err
	case s3client.StatusOf(err) != http.StatusNotFound: // only then, because some stores reject the header
		condition = http.Header{"If-None-Match": {"*"}}
	}
	var begun struct {
		ID string `xml:"UploadId"`
	}
	if _, err := r.call(ctx, attempts, s3client.Call{Method: http.MethodPost, Query: url.Values{"uploads": {""}}}, &begun); err != nil {
		return err
	}
	if begun.ID == "" {
		return fmt.Errorf("%v: the response has no upload id: is this an S3 endpoint?", r)
	}
	u := &upload{object: r, id: begun.ID}
	u.sending, u.ctx = errgroup.WithContext(ctx)
	u.sending.SetLimit(partsAtOnce)
	err := write(u)
	if err == nil && len(u.pending) > 0 {
		u.send()
	}
	if err = cmp.Or(u.sending.Wait(), err); err == nil {
		if err = u.complete(ctx, condition); s3client.StatusOf(err) == http.StatusPreconditionFailed {
			err = exists
		}
	}
	if err != nil {
		_ = r.remove(ctx, url.Values{"uploadId": {u.id}}) // otherwise the store's lifecycle rule does
	}
	return err
}

// upload is a multipart upload.
type upload struct {
	ctx     context.Context
	object  Remote
	id      string
	sending *errgroup.Group
	pending []byte
	parts   []*part
	size    int64
}

type part struct {
	PartNumber int
	ETag       string
}

func (u *upload) Write(p []byte) (written int, err error) {
	for written < len(p) && u.ctx.Err() == nil {
		if u.pending == nil {
			u.pending = make([]byte, 0, u.object.partBytes*(1+len(u.parts)/partsPerStep))
		}
		n := min(len(p)-written, cap(u.pending)-len(u.pending))
		if u.pending, written = append(u.pending, p[written:written+n]...), written+n; len(u.pending) == cap(u.pending) {
			u.send()
		}
	}
	return written, context.Cause(u.ctx)
}

func (u *upload) send() {
	body, p := u.pending, &part{PartNumber: len(u.parts) + 1}
	u.pending, u.parts, u.size = nil, append(u.parts, p), u.size+int64(len(body))
	u.sending.Go(func() error {
		sum := md5.Sum(body) // a bucket with object lock requires it
		header, err := u.object.call(u.ctx, attempts, s3client.Call{
			Method: http.MethodPut, Query: url.Values{"uploadId": {u.id}, "partNumber": {strconv.Itoa(p.PartNumber)}},
			Header: http.Header{"Content-Md5": {base64.StdEncoding.EncodeToString(sum[:])}}, Body: body, Expect: true,
		}, nil)
		p.ETag = header.Get("ETag")
		return err
	})
}

func (u *upload) complete(ctx context.Context, condition http.Header) error {
	body, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"CompleteMultipartUpload"`
		Part    []*part
	}{Part: u.parts})
	if err != nil {
		return err
	}
	_, err = u.object.call(ctx, attempts, s3client.Call{Method: http.MethodPost, Query: url.Values{"uploadId": {u.id}}, Header: condition, Body: body}, nil)
	if s3client.CodeOf(err) == "NoSuchUpload" { // the response to an earlier attempt may have been lost
		header, failed := u.object.call(ctx, attempts, s3client.Call{Method: http.MethodHead}, nil)
		if failed == nil && header.Get("Content-Length") == strconv.FormatInt(u.size, 10) {
			return nil
		}
	}
	return err
}
