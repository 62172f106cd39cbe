package importer

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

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
	signed.Client
	side string
	http *http.Client
}

func newEndpoint(side string, c signed.Client, parallel int) *endpoint {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return watched{conn}, nil
	}
	return &endpoint{Client: c, side: side, http: &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dial, MaxIdleConnsPerHost: 2 * parallel,
			IdleConnTimeout: 15 * time.Second, DisableCompression: true, ExpectContinueTimeout: time.Second},
	}}
}

// watched is a connection that fails when it stalls.
type watched struct{ net.Conn }

func (c watched) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(stallMax)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c watched) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(stallMax)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// transient marks an error after which another attempt may succeed.
type transient struct{ error }

func (t transient) Unwrap() error { return t.error }

// open sends one request. The caller closes the body of the response.
func (e *endpoint) open(ctx context.Context, c signed.Call, stream io.Reader, length int64) (*http.Response, error) {
	r, err := e.Sign(ctx, e.Endpoint, c, stream, length)
	if err != nil {
		return nil, err
	}
	if length > 256<<10 { // an early rejection must not look like a broken connection
		r.Header.Set("Expect", "100-continue")
	}
	resp, err := e.http.Do(r)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return nil, transient{fmt.Errorf("the %s %w: %w", e.side, errOffline, op)}
	} else if err != nil {
		return nil, transient{fmt.Errorf("a request to the %s failed: %w", e.side, errors.Unwrap(err))}
	}
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	defer resp.Body.Close()
	err = fmt.Errorf("the %s responds with %w", e.side, signed.ErrorOf(resp))
	if s := resp.StatusCode; s >= 500 && s != http.StatusNotImplemented || s == http.StatusTooManyRequests || signed.HasCode(err, "RequestTimeout") {
		err = transient{err}
	}
	return nil, err
}

// do sends a request until it has a result, and returns the response.
func (e *endpoint) do(ctx context.Context, c signed.Call) (h http.Header, doc []byte, err error) {
	if c.Method == http.MethodPut && c.Body != nil {
		c.Header = http.Header{"Content-Md5": {contentMD5(c.Body)}}
	}
	err = retry(ctx, func() error {
		resp, err := e.open(ctx, c, nil, 0)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		h = resp.Header
		if doc, err = io.ReadAll(io.LimitReader(resp.Body, documentBytesMax)); err != nil {
			return transient{err}
		}
		return nil
	})
	return h, doc, err
}

func (e *endpoint) decode(ctx context.Context, c signed.Call, into any) error {
	_, doc, err := e.do(ctx, c)
	if err == nil && xml.Unmarshal(doc, into) != nil {
		return fmt.Errorf("the %s does not respond as an S3 store: check that %s is its S3 endpoint and not its console", e.side, e.Endpoint)
	}
	return err
}

func retry(ctx context.Context, fn func() error) error {
	for n := 1; ; n++ {
		err := fn()
		if n == attempts || !errors.As(err, &transient{}) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(200 * time.Millisecond << n):
		}
	}
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*signed.Error](err); ok {
		return e.Status
	}
	return 0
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
