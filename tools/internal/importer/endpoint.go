package importer

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"ashlar/s3gw/s3client"
	"ashlar/tools/signed"
)

const (
	attempts = 6
	// stallMax is how long a connection may move no byte.
	stallMax         = 2 * time.Minute
	documentBytesMax = 16 << 20
)

var errOffline = errors.New("does not respond")

// endpoint is one side of the import.
type endpoint struct {
	s3client.Client
	side     string
	unsigned bool
	// A call for the bucket alias goes to the bucket actual.
	alias, actual string
	// listings counts the pages that it has listed.
	listings *atomic.Int64
	contact  *contact
	// repeating holds a token while a chunk is being sent again.
	repeating chan struct{}
}

func newEndpoint(side string, c signed.Client, parallel int) *endpoint {
	return &endpoint{side: side, listings: new(atomic.Int64), contact: &contact{}, repeating: make(chan struct{}, 1),
		Client: s3client.Client{Endpoint: c.Endpoint, Keys: s3client.Keys(c.Keys), HTTP: s3client.NewHTTP(nil, 2*parallel, stallMax)}}
}

// rejection is a response that is no success.
type rejection struct {
	side   string
	header http.Header
	cause  *s3client.Error
}

func (r *rejection) Unwrap() error { return r.cause }

func (r *rejection) Error() string {
	text := fmt.Sprintf("the %s responds with %v", r.side, r.cause)
	if code := r.cause.Code; r.side == "source" && (code == "AuthorizationHeaderMalformed" || code == "InvalidRegion" || code == "PermanentRedirect") {
		text += " (name its region with --source-region " + cmp.Or(r.header.Get("X-Amz-Bucket-Region"), "NAME") + ")"
	}
	return text
}

func (e *endpoint) anonymous() *endpoint {
	other := *e
	other.unsigned = true
	return &other
}

// renaming returns an endpoint that has the bucket actual under the name alias. So the same call
// addresses both sides of a bucket, whatever its name at the source.
func (e *endpoint) renaming(alias, actual string) *endpoint {
	other := *e
	other.alias, other.actual = alias, actual
	return &other
}

func (e *endpoint) bucketName(name string) string {
	if name == e.alias {
		return e.actual
	}
	return name
}

// open sends one request. The caller closes the body of the response.
func (e *endpoint) open(ctx context.Context, c s3client.Call) (*http.Response, error) {
	c.Bucket, c.Expect = e.bucketName(c.Bucket), c.Length > 256<<10
	r, err := e.Request(ctx, c)
	if err != nil {
		return nil, err
	}
	if e.unsigned {
		r.Header = http.Header{}
	}
	resp, err := e.HTTP.Do(r)
	if err != nil {
		e.awaitResponse(ctx, c.Bucket)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return nil, s3client.ConnError{Err: fmt.Errorf("the %s %w: %w", e.side, errOffline, op)}
	} else if err != nil {
		return nil, s3client.ConnError{Err: fmt.Errorf("a request to the %s failed: %w", e.side, errors.Unwrap(err))}
	}
	e.contact.note(resp.Header)
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	defer resp.Body.Close()
	return nil, &rejection{side: e.side, header: resp.Header, cause: s3client.ErrorOf(resp)}
}

// upload sends a call with a body that is read from the other side.
func (e *endpoint) upload(ctx context.Context, c s3client.Call, body io.Reader, length int64) (http.Header, error) {
	if length != 0 {
		c.Stream, c.Length = io.NopCloser(body), length
	}
	resp, err := e.open(ctx, c)
	if err != nil {
		return nil, err
	}
	return resp.Header, resp.Body.Close()
}

// do sends a request, retries after transient errors, and returns the headers and the body of the response.
func (e *endpoint) do(ctx context.Context, c s3client.Call) (h http.Header, doc []byte, err error) {
	if c.Method == http.MethodPut && c.Body != nil {
		given := c.Header
		c.Header = http.Header{"Content-Md5": {contentMD5(c.Body)}}
		maps.Copy(c.Header, given)
	}
	err = retry(ctx, func() error {
		resp, err := e.open(ctx, c)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		h = resp.Header
		if doc, err = io.ReadAll(io.LimitReader(resp.Body, documentBytesMax)); err != nil {
			return s3client.ConnError{Err: err}
		}
		return nil
	})
	return h, doc, err
}

// decode reads a response that must be a document with one of the root elements.
func (e *endpoint) decode(ctx context.Context, c s3client.Call, root string, into any, others ...string) (http.Header, error) {
	h, doc, err := e.do(ctx, c)
	if has := rootOf(doc); err == nil && (has != root && !slices.Contains(others, has) || xml.Unmarshal(doc, into) != nil) {
		err = e.unexpected("the document " + root)
	}
	return h, err
}

func (e *endpoint) unexpected(want string) error {
	return fmt.Errorf("the %s does not respond with %s: check that %s is its S3 endpoint, and not its console or the address of one bucket", e.side, want, e.Endpoint)
}

// rootOf returns the name of a document's first element.
func rootOf(doc []byte) string {
	d := xml.NewDecoder(bytes.NewReader(doc))
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		if start, ok := token.(xml.StartElement); ok {
			return start.Name.Local
		}
	}
	return ""
}

func contentLength(h http.Header) int64 {
	n, _ := strconv.ParseInt(h.Get("Content-Length"), 10, 64)
	return n
}

// discard closes a response. It reads a short rest of the body, so that the connection can be reused.
func discard(resp *http.Response) {
	_, _ = io.CopyN(io.Discard, resp.Body, 4096)
	resp.Body.Close()
}

func retry(ctx context.Context, fn func() error) error {
	return s3client.Retry(ctx, attempts, 400*time.Millisecond, s3client.Transient, fn)
}

// optional returns a query of names and values in turn, without the empty ones.
func optional(pairs ...string) url.Values {
	q := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			q.Set(pairs[i], pairs[i+1])
		}
	}
	return q
}

func contentMD5(body []byte) string {
	sum := md5.Sum(body)
	return base64.StdEncoding.EncodeToString(sum[:])
}
