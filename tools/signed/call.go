package signed

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"sync"

	"ashlar/s3gw/s3client"
)

// Keys are those that requests are signed with.
type Keys s3client.Keys

// Call is a request for the service, a bucket or a key.
type Call s3client.Call

// Request returns a signed request without a body. The bucket is empty for the service.
func (k Keys) Request(ctx context.Context, method, gateway, bucket string, query url.Values) (*http.Request, error) {
	return k.Sign(ctx, gateway, Call{Method: method, Bucket: bucket, Query: query}, nil, 0)
}

// Sign returns the request of a call. A stream is sent in place of the call's body, unsigned.
func (k Keys) Sign(ctx context.Context, endpoint string, c Call, stream io.Reader, length int64) (*http.Request, error) {
	if length != 0 {
		c.Stream, c.Length = io.NopCloser(stream), length
	}
	return k.client(endpoint).Request(ctx, s3client.Call(c))
}

var httpClient = sync.OnceValue(func() *http.Client { return s3client.NewHTTP(nil, http.DefaultMaxIdleConnsPerHost, 0) })

func (k Keys) client(endpoint string) *s3client.Client {
	return &s3client.Client{Endpoint: endpoint, Keys: s3client.Keys(k), HTTP: httpClient()}
}

// Error is what a gateway rejected a call with.
type Error s3client.Error

func (e *Error) Error() string { return e.Unwrap().Error() }

// Unwrap returns the same error as package s3client knows it.
func (e *Error) Unwrap() error { return (*s3client.Error)(e) }

// ErrorOf reads the error in a response.
func ErrorOf(resp *http.Response) *Error { return (*Error)(s3client.ErrorOf(resp)) }

// HasCode reports whether a gateway rejected a call with an error code of S3.
func HasCode(err error, code string) bool { return code != "" && s3client.CodeOf(err) == code }

// Transient is [s3client.Transient].
func Transient(err error) bool { return s3client.Transient(err) }
