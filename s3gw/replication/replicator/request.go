package replicator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"

	"ashlar/s3gw/internal/replication/transfer"
	"ashlar/s3gw/s3client"
	"ashlar/s3gw/textfile"
)

const (
	// stallMax is how long a request may move no byte.
	stallMax = time.Minute
	// heldBytesMax is the largest body that is held in memory. A larger one is read twice:
	// for the digests that are signed, and to be sent.
	heldBytesMax = 8 << 20
)

var errNoSuchVersion = rejection(&s3client.Error{Status: http.StatusNotFound, Code: "NoSuchVersion"})

// rejection bounds a target's error message, which is stored with the replication's progress.
func rejection(e *s3client.Error) error {
	e.Code = fmt.Sprintf("%.60s", strings.TrimPrefix(e.Code, fmt.Sprint(e.Status, " ")))
	e.Message = fmt.Sprintf("%.300s", strings.TrimSuffix(e.Message, "."))
	return fmt.Errorf("the target responds with %d %w", e.Status, e)
}

// absent reports whether the target says that it lacks the version, and not the bucket.
func absent(err error) bool {
	return s3client.StatusOf(err) == http.StatusNotFound && (s3client.CodeOf(err) == "NoSuchVersion" || s3client.CodeOf(err) == "NoSuchKey")
}

// isPermanent reports whether the same request would be rejected again.
func isPermanent(err error) bool {
	if code := s3client.CodeOf(err); code == "RequestTimeout" || code == "IncompleteBody" { // a 400 that the link has caused
		return false
	}
	status := s3client.StatusOf(err)
	return errors.Is(err, errKey) || errors.Is(err, errFolder) || errors.Is(err, errUnencrypted) || status == http.StatusNotImplemented ||
		status/100 == 4 && status != http.StatusRequestTimeout && status != http.StatusConflict && status != http.StatusTooManyRequests
}

// content is a body that can be read several times.
type content struct {
	bytes uint64
	open  func() (io.ReadCloser, error)
}

func contentOf(b []byte) content {
	return content{uint64(len(b)), func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), nil }}
}

func (c content) copyTo(w io.Writer) error {
	if c.bytes == 0 {
		return nil
	}
	r, err := c.open()
	if err == nil {
		defer r.Close()
		_, err = io.CopyN(w, r, int64(c.bytes))
	}
	if err != nil {
		return fmt.Errorf("the source cannot be read: %w", err)
	}
	return nil
}

// request is one request to a bucket of a target.
type request struct {
	method, key string
	query       url.Values
	header      http.Header
	body        content
	pace        transfer.Pace // nil unless the body is a version's content
	// The response is copied to sink, or else decoded into document, unless that is nil.
	sink     io.Writer
	document any
	// sinkBytesMax cuts off what is copied to sink, unless it is 0.
	sinkBytesMax int64
}

// do sends a request and returns the headers of the response.
func (t *Target) do(ctx context.Context, bucket string, q request) (http.Header, error) {
	allBlanks := t.allBlanks.Load()
	h, err := t.attempt(ctx, bucket, q, allBlanks)
	if s3client.CodeOf(err) == "SignatureDoesNotMatch" && ambiguous(q.header) {
		if h, err = t.attempt(ctx, bucket, q, !allBlanks); err == nil {
			t.allBlanks.Store(!allBlanks)
		}
	}
	return h, err
}

func (t *Target) attempt(ctx context.Context, bucket string, q request, allBlanks bool) (http.Header, error) {
	select {
	case t.slots <- struct{}{}:
		defer func() { <-t.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	call, err := q.call(bucket)
	if err != nil {
		return nil, err
	}
	secret, err := textfile.Secret(t.SecretFile)
	if err != nil {
		return nil, err
	}
	if q.body.bytes > 0 {
		if call.Stream, err = q.body.open(); err != nil {
			return nil, fmt.Errorf("the source cannot be read: %w", err)
		}
		if q.pace != nil {
			call.Stream = pacedStream{q.pace(call.Stream), call.Stream}
		}
	}
	keys := s3client.Keys{AccessKey: t.AccessKey, SecretKey: secret, Region: t.Region}
	resp, err := (&s3client.Client{Endpoint: t.Endpoint, Keys: keys, HTTP: t.http, AllBlanks: allBlanks}).Open(ctx, call)
	if err != nil {
		return nil, fmt.Errorf("%s does not respond: %w", t.Endpoint, err)
	}
	defer resp.Body.Close()
	return resp.Header, q.read(resp)
}

type pacedStream struct {
	io.Reader
	io.Closer
}

// call reads the body for its digests.
func (q *request) call(bucket string) (s3client.Call, error) {
	if q.body.bytes > 0 && q.body.bytes <= heldBytesMax {
		held := bytes.NewBuffer(make([]byte, 0, q.body.bytes+bytes.MinRead))
		if err := q.body.copyTo(held); err != nil {
			return s3client.Call{}, err
		}
		q.body = contentOf(held.Bytes())
	}
	sha, sum := sha256.New(), md5.New()
	if err := q.body.copyTo(io.MultiWriter(sha, sum)); err != nil {
		return s3client.Call{}, err
	}
	header := http.Header{"User-Agent": {"ashlar-replication"}}
	maps.Copy(header, q.header)
	if q.method == http.MethodPut { // buckets with object lock demand it
		header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	}
	return s3client.Call{
		Method: q.method, Bucket: bucket, Key: q.key, Query: q.query, Header: header,
		Length: int64(q.body.bytes), SHA256: sha.Sum(nil), Expect: q.body.bytes > 0 && ambiguous(q.header),
	}, nil
}

func (q *request) read(resp *http.Response) error {
	switch {
	case resp.StatusCode/100 == 2 && q.sink != nil:
		_, err := io.Copy(q.sink, io.LimitReader(resp.Body, cmp.Or(q.sinkBytesMax, math.MaxInt64)))
		return err
	case q.method == http.MethodHead && resp.StatusCode == http.StatusNotFound:
		return errNoSuchVersion
	}
	err := s3client.Decode(resp, q.document)
	if e, ok := errors.AsType[*s3client.Error](err); ok {
		return rejection(e)
	}
	return err
}

// ambiguous reports whether a header has a tab or a Unicode blank, which AWS and MinIO sign differently.
func ambiguous(h http.Header) bool {
	for name := range h {
		if strings.ContainsFunc(strings.Trim(h.Get(name), " \t"), func(r rune) bool { return r != ' ' && unicode.IsSpace(r) }) {
			return true
		}
	}
	return false
}
