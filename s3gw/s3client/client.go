// Package s3client sends signed requests to an S3 endpoint, for replication and for the commands.
//
// It signs with package sigv4, addresses buckets by path, streams bodies and follows no redirect.
// It has types for the listings of objects, versions and buckets: see [Listing] and [ListBuckets]. For other
// operations, callers build the calls and declare the documents that they read. They decide what may be
// repeated, with [Retry]. The benchmark and the tests have clients of their own, so that they do not share a
// fault with the product.
package s3client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/internal/webproxy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/sigv4"
)

const connectTimeout = 10 * time.Second

// Keys are those that requests are signed with. Token is empty unless they are temporary.
type Keys struct{ AccessKey, SecretKey, Token, Region string }

// Client calls one endpoint.
type Client struct {
	Endpoint string
	Keys
	// HTTP comes from [NewHTTP].
	HTTP *http.Client
	// AllBlanks signs header values as MinIO checks them: see [sigv4.Signer.SignAll].
	AllBlanks bool
}

// Call is a request for the service, a bucket or an object.
type Call struct {
	Method, Bucket, Key string
	Query               url.Values
	Header              http.Header
	Body                []byte
	// Stream, unless nil, is sent in place of Body. It has Length bytes, and Open closes it.
	// It is unsigned unless SHA256 is its digest.
	Stream io.ReadCloser
	Length int64
	SHA256 []byte
	// Expect asks before the body is sent, so that an early rejection does not look like a broken connection.
	Expect bool
	// Service is signed for; "s3" if empty.
	Service string
}

// Request returns the signed request of a call.
func (c *Client) Request(ctx context.Context, call Call) (*http.Request, error) {
	u, err := url.Parse(c.Endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%q is no address of a gateway: want http://HOST:PORT or https://HOST", c.Endpoint)
	}
	u.Path, u.RawPath = "/"+call.Bucket, "/"+string(s3.AppendEscaped(nil, call.Bucket, false))
	if call.Key != "" {
		u.Path += "/" + call.Key
		u.RawPath += "/" + string(s3.AppendEscaped(nil, call.Key, true))
	}
	r, err := http.NewRequestWithContext(ctx, call.Method, u.String(), bytes.NewReader(call.Body))
	if err != nil {
		return nil, err
	}
	// A proxy may drop the default port, which would break the signature.
	r.Host = strings.TrimSuffix(r.Host, map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	for name, values := range call.Header {
		for _, value := range values {
			r.Header.Add(name, value)
		}
	}
	mayHaveSlash := strings.HasPrefix(call.Key, "/") || call.Query.Has("delete") || r.Header.Get("X-Amz-Copy-Source") != ""
	copiesArchive := r.Header.Get("X-Amz-Meta-Snowball-Auto-Extract") != ""
	if (mayHaveSlash || copiesArchive) && r.Header.Get(s3.VerbatimKeys) == "" { // callers take their keys from listings
		r.Header.Set(s3.VerbatimKeys, "true")
	}
	if c.Token != "" {
		r.Header.Set("X-Amz-Security-Token", c.Token)
	}
	var query s3.Query
	for name, values := range call.Query {
		for _, value := range values {
			query = append(query, s3.Param{Name: name, Value: value})
		}
	}
	payload := fmt.Sprintf("%x", sha256.Sum256(call.Body))
	if call.Stream != nil {
		r.Body, r.GetBody, r.ContentLength = call.Stream, nil, call.Length
		payload = cmp.Or(hex.EncodeToString(call.SHA256), "UNSIGNED-PAYLOAD")
	}
	signer := sigv4.Signer{AccessKey: c.AccessKey, Secret: c.SecretKey, Region: c.Region}
	signer.SignAll(r, query, cmp.Or(call.Service, "s3"), payload, c.AllBlanks, time.Now())
	r.Header.Set("Accept-Encoding", "identity") // else net/http unpacks objects that are stored with gzip
	if call.Expect {
		r.Header.Set("Expect", "100-continue")
	}
	return r, nil
}

// Open sends a call once and returns the response, whatever its status. The caller closes its body.
// If there is no response, the error is a [ConnError].
func (c *Client) Open(ctx context.Context, call Call) (*http.Response, error) {
	r, err := c.Request(ctx, call)
	if err != nil {
		if call.Stream != nil {
			call.Stream.Close()
		}
		return nil, err
	}
	resp, err := c.HTTP.Do(r)
	if err != nil {
		return nil, ConnError{errors.Unwrap(err)} // without the URL
	}
	return resp, nil
}

// NewHTTP returns an HTTP client that keeps up to idle connections to each host, and trusts what
// trust does, or else the system's roots and AWS_CA_BUNDLE. A connection fails if it moves no byte for
// the time stall; if that is 0, only the context bounds a call.
func NewHTTP(trust *tls.Config, idle int, stall time.Duration) *http.Client {
	var unusable error
	if trust == nil {
		trust, unusable = usualTrust()
	}
	proxy := func(r *http.Request) (*url.URL, error) {
		if unusable != nil && r.URL.Scheme == "https" {
			return nil, unusable
		}
		return webproxy.For(r)
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, network, address)
		if err != nil || stall == 0 {
			return conn, err
		}
		limitUnsent(conn)
		return watched{conn, stall}, nil
	}
	return &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy: proxy, DialContext: dial, TLSClientConfig: trust, TLSHandshakeTimeout: connectTimeout,
			MaxIdleConnsPerHost: idle, IdleConnTimeout: 15 * time.Second, ExpectContinueTimeout: time.Second,
		},
	}
}

// limitUnsent makes writes wait for the link. Otherwise the kernel accepts megabytes at once, and a slow
// connection looks stalled while it sends them.
func limitUnsent(conn net.Conn) {
	const unsentBytesMax = 128 << 10
	if raw, err := conn.(*net.TCPConn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // the connection also works without it
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytesMax)
		})
	}
}

// watched is a connection that fails when it stalls.
type watched struct {
	net.Conn
	stall time.Duration
}

func (c watched) Read(p []byte) (int, error)  { return c.move(c.Conn.Read, p) }
func (c watched) Write(p []byte) (int, error) { return c.move(c.Conn.Write, p) }

// move extends the deadline of both directions: during an upload, net/http is already waiting for the response.
func (c watched) move(op func([]byte) (int, error), p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(c.stall)); err != nil {
		return 0, err
	}
	n, err := op(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("nothing moved for %v: %w", c.stall, err)
	}
	return n, err
}
