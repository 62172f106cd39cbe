package replicator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/textfile"
)

const (
	// stallMax is how long a request may move no byte.
	stallMax = time.Minute
	// heldBytesMax is the largest body that is held in memory. A larger one is read twice:
	// for the digests that are signed, and to be sent.
	heldBytesMax = 8 << 20
	// answerBytesMax bounds a document of a target: a listing of 1,000 long keys.
	answerBytesMax = 8 << 20
)

// refusal is an error of S3 from a target.
type refusal struct {
	status        int
	Code, Message string
}

func (e *refusal) Error() string {
	return fmt.Sprintf("the target responds with %d %.60s: %.300s", e.status, e.Code, e.Message)
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*refusal](err); ok {
		return e.status
	}
	return 0
}

func codeOf(err error) string {
	if e, ok := errors.AsType[*refusal](err); ok {
		return e.Code
	}
	return ""
}

// absent reports whether the target says that it lacks the version, and not the bucket.
func absent(err error) bool {
	e, ok := errors.AsType[*refusal](err)
	return ok && e.status == http.StatusNotFound && (e.Code == "NoSuchVersion" || e.Code == "NoSuchKey")
}

// refused reports whether the same request would get the same answer.
func refused(err error) bool {
	status := statusOf(err)
	return errors.Is(err, errKey) || errors.Is(err, errFolder) || status == http.StatusNotImplemented ||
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
	// The answer is copied to sink, or else decoded into document, unless that is nil.
	sink     io.Writer
	document any
}

// do sends a request and returns the headers of the answer.
func (t *Target) do(ctx context.Context, bucket string, q request) (http.Header, error) {
	allBlanks := t.allBlanks.Load()
	h, err := t.attempt(ctx, bucket, q, allBlanks)
	if codeOf(err) == "SignatureDoesNotMatch" && ambiguous(q.header) {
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
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r, err := t.signed(ctx, bucket, &q, allBlanks)
	if err != nil {
		return nil, err
	}
	stall := time.AfterFunc(stallMax, func() { cancel(fmt.Errorf("nothing moved for %v", stallMax)) })
	defer stall.Stop()
	if r.ContentLength > 0 {
		body, err := q.body.open()
		if err != nil {
			return nil, fmt.Errorf("the source cannot be read: %w", err)
		}
		r.Body = &watched{body, stall}
	}
	resp, err := t.http.Do(r)
	if err != nil {
		return nil, fmt.Errorf("%s does not respond: %w", t.Endpoint, errors.Unwrap(err))
	}
	defer resp.Body.Close()
	return resp.Header, q.read(resp.StatusCode, &watched{resp.Body, stall})
}

func (t *Target) signed(ctx context.Context, bucket string, q *request, allBlanks bool) (*http.Request, error) {
	u := *t.base
	if u.Path = "/" + bucket; q.key != "" {
		u.Path += "/" + q.key
	}
	u.RawPath, u.RawQuery = string(s3.AppendEscaped(nil, u.Path, true)), strings.ReplaceAll(q.query.Encode(), "+", "%20")
	r, err := http.NewRequestWithContext(ctx, q.method, u.String(), nil)
	if err != nil {
		return nil, err
	}
	if q.body.bytes > 0 && q.body.bytes <= heldBytesMax {
		held := bytes.NewBuffer(make([]byte, 0, q.body.bytes+bytes.MinRead))
		if err := q.body.copyTo(held); err != nil {
			return nil, err
		}
		q.body = contentOf(held.Bytes())
	}
	sha, sum := sha256.New(), md5.New()
	if err := q.body.copyTo(io.MultiWriter(sha, sum)); err != nil {
		return nil, err
	}
	maps.Copy(r.Header, q.header)
	r.ContentLength = int64(q.body.bytes)
	r.Header.Set("X-Amz-Content-Sha256", hex.EncodeToString(sha.Sum(nil)))
	if q.method == http.MethodPut { // buckets with object lock demand it
		r.Header.Set("Content-Md5", base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	}
	secret, err := textfile.Secret(t.SecretFile)
	if err != nil {
		return nil, err
	}
	t.sign(r, secret, allBlanks, time.Now())
	r.Header.Set("User-Agent", "ashlar-replication")
	if q.body.bytes > 0 && ambiguous(q.header) { // an early rejection must not look like a broken connection
		r.Header.Set("Expect", "100-continue")
	}
	return r, nil
}

func (q *request) read(status int, body io.Reader) error {
	if status/100 == 2 && q.sink != nil {
		_, err := io.Copy(q.sink, body)
		return err
	}
	doc, err := io.ReadAll(io.LimitReader(body, answerBytesMax))
	if err != nil {
		return err
	}
	var e struct {
		XMLName       xml.Name `xml:"Error"`
		Code, Message string
	}
	failed := xml.Unmarshal(doc, &e) == nil // CompleteMultipartUpload can fail behind a 200
	switch {
	case q.method == http.MethodHead && status == http.StatusNotFound:
		return &refusal{status: status, Code: "NoSuchVersion"}
	case failed || status/100 != 2:
		return &refusal{status, cmp.Or(e.Code, http.StatusText(status)), strings.TrimSuffix(e.Message, ".")}
	case q.document != nil:
		if err := xml.Unmarshal(doc, q.document); err != nil {
			return fmt.Errorf("the response is not an S3 response: %w", err)
		}
	}
	return nil
}

// watched puts off a timer while bytes move.
type watched struct {
	io.ReadCloser
	stall *time.Timer
}

func (w *watched) Read(p []byte) (int, error) {
	defer w.stall.Reset(stallMax)
	return w.ReadCloser.Read(p)
}
