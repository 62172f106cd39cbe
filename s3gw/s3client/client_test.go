package s3client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

func serve(t *testing.T, stall time.Duration, handler http.HandlerFunc) *Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	keys := Keys{AccessKey: "key", SecretKey: "s/e+cret", Region: "eu-west-9"}
	return &Client{Endpoint: server.URL, Keys: keys, HTTP: NewHTTP(nil, 1, stall)}
}

func decode(t *testing.T, c *Client, call Call, doc any) error {
	resp, err := c.Open(t.Context(), call)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return Decode(resp, doc)
}

// The server signs what arrived again, with AWS's signer.
func TestSignatureEqualsThatOfAWS(t *testing.T) {
	var call Call
	var c *Client
	c = serve(t, 0, func(_ http.ResponseWriter, r *http.Request) {
		again, _ := http.NewRequest(r.Method, "http://"+r.Host+r.RequestURI, nil)
		again.Header = r.Header.Clone()
		for _, name := range []string{"Authorization", "Accept-Encoding", "Content-Length", "X-Amz-Security-Token"} {
			again.Header.Del(name)
		}
		body, _ := io.ReadAll(r.Body)
		payload, service := fmt.Sprintf("%x", sha256.Sum256(body)), "s3"
		if call.Stream != nil && call.SHA256 == nil {
			payload = "UNSIGNED-PAYLOAD"
		}
		if call.Service != "" {
			service = call.Service
		}
		at, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
		keys := aws.Credentials{AccessKeyID: c.AccessKey, SecretAccessKey: c.SecretKey, SessionToken: c.Token}
		err := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }).
			SignHTTP(r.Context(), keys, again, payload, service, c.Region, at)
		if got, want := r.Header.Get("Authorization"), again.Header.Get("Authorization"); err != nil || got != want {
			t.Errorf("%+v: %v\n got %s\nwant %s", call, err, got, want)
		}
		if call.Key != "" && r.URL.Path != "/b/"+call.Key || len(r.URL.Query()) != len(call.Query) {
			t.Errorf("%+v arrived as %s", call, r.RequestURI)
		}
	})
	sum := sha256.Sum256([]byte("abc"))
	calls := []Call{
		{Method: "GET"},
		{Method: "POST", Service: "iam", Body: []byte("Action=ListUsers")},
		{Method: "PUT", Bucket: "b", Key: "k", Stream: io.NopCloser(strings.NewReader("abc")), Length: 3, Expect: true},
		{Method: "PUT", Bucket: "b", Key: "k", Stream: io.NopCloser(strings.NewReader("abc")), Length: 3, SHA256: sum[:]},
		{Method: "GET", Bucket: "b", Query: url.Values{"a": {"2", "1", ""}, "a-b": {"x"}, "B": {"y"}, "uploads": {""}}},
		{Method: "PUT", Bucket: "b", Header: http.Header{"x-amz-meta-a_b": {"1"}, "X-Amz-Meta-Two": {"b", "a"}, "Range": {""}}},
	}
	for _, odd := range []string{"a b", " a   b ", "a+b", "/a//b/", "../a/./b", "%2F%", "ü日本😀", "?#&=;:@,$", "~*!'()[]", "a\tb", "a\u00a0b"} {
		calls = append(calls, Call{Method: "PUT", Bucket: "b", Key: odd, Query: url.Values{"prefix": {odd}, "z" + odd: {""}},
			Header: http.Header{"X-Amz-Meta-Odd": {odd}, "Content-Disposition": {odd}}, Body: []byte(odd)})
	}
	for i := range calls {
		call, c.Token = calls[i], []string{"", "to/ken+="}[i%2]
		if err := decode(t, c, call, nil); err != nil {
			t.Errorf("%+v: %v", call, err)
		}
	}
}

func TestDefaultPortIsNotSigned(t *testing.T) {
	for endpoint, want := range map[string]string{"http://a:80": "a", "https://[::1]:443/": "[::1]", "https://a:80": "a:80"} {
		if r, err := (&Client{Endpoint: endpoint}).Request(t.Context(), Call{}); err != nil || r.Host != want {
			t.Errorf("%s: %v, %v, want the host %s", endpoint, r, err, want)
		}
	}
}

func TestErrors(t *testing.T) {
	for _, want := range []struct {
		status     int
		body, code string
		transient  bool
	}{
		{200, "<Error><Code>InternalError</Code></Error>", "InternalError", false},
		{307, "", "307 Temporary Redirect", false},
		{400, "<Error><Code>RequestTimeout</Code></Error>", "RequestTimeout", true},
		{404, "<Error><Code>NoSuchKey</Code><Key>\x01</Key></Error>", "NoSuchKey", false},
		{429, "", "429 Too Many Requests", true},
		{501, "", "501 Not Implemented", false},
		{502, "<html>", "502 Bad Gateway", true},
		{507, "<Error><Code>ChangeNotSaved</Code></Error>", "ChangeNotSaved", false},
	} {
		c := serve(t, 0, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(want.status)
			io.WriteString(w, want.body)
		})
		if err := decode(t, c, Call{}, nil); StatusOf(err) != want.status || CodeOf(err) != want.code || Transient(err) != want.transient {
			t.Errorf("got %v, want %+v", err, want)
		}
	}
}

func TestStalledConnectionFails(t *testing.T) {
	c := serve(t, 100*time.Millisecond, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/in-the-body" {
			http.NewResponseController(w).Flush()
		}
		<-r.Context().Done()
	})
	for _, bucket := range []string{"before-the-head", "in-the-body"} {
		if err := decode(t, c, Call{Bucket: bucket}, nil); !Transient(err) || !strings.Contains(err.Error(), "nothing moved") {
			t.Errorf("%s: %v", bucket, err)
		}
	}
}

func TestRetry(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	busy, denied := &Error{Status: 503}, &Error{Status: 403}
	for _, c := range []struct {
		ctx     context.Context
		results []error
		want    error
	}{
		{t.Context(), []error{busy, nil}, nil},
		{t.Context(), []error{busy, denied}, denied},
		{t.Context(), []error{busy, busy, busy}, busy},
		{ended, []error{busy}, context.Canceled},
	} {
		calls := 0
		err := Retry(c.ctx, 3, time.Microsecond, Transient, func() error { calls++; return c.results[calls-1] })
		if !errors.Is(err, c.want) || calls != len(c.results) {
			t.Errorf("%v: got %v after %d calls", c.results, err, calls)
		}
	}
}
