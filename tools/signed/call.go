package signed

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"ashlar/s3gw/s3"
)

// Call is a request for the service, a bucket or a key.
type Call struct {
	Method, Bucket, Key string
	Query               url.Values
	Header              http.Header
	Body                []byte
}

// Sign returns the request of a call. A stream is sent in place of the call's body, unsigned.
func (k Keys) Sign(ctx context.Context, endpoint string, c Call, stream io.Reader, length int64) (*http.Request, error) {
	if length == 0 {
		return k.sign(ctx, endpoint, c)
	}
	r, err := k.signPayload(ctx, endpoint, c, "UNSIGNED-PAYLOAD")
	if err == nil {
		r.Body, r.GetBody, r.ContentLength = io.NopCloser(stream), nil, length
	}
	return r, err
}

func (k Keys) sign(ctx context.Context, gateway string, c Call) (*http.Request, error) {
	return k.signPayload(ctx, gateway, c, fmt.Sprintf("%x", sha256.Sum256(c.Body)))
}

func (k Keys) signPayload(ctx context.Context, gateway string, c Call, sum string) (*http.Request, error) {
	target, err := url.Parse(gateway)
	if err != nil || target.Host == "" || target.Scheme != "http" && target.Scheme != "https" {
		return nil, fmt.Errorf("%q is no address of a gateway: want http://HOST:PORT or https://HOST", gateway)
	}
	target.Path, target.RawPath, target.RawQuery = "/"+c.Bucket, "/"+url.PathEscape(c.Bucket), c.Query.Encode()
	if c.Key != "" {
		target.Path += "/" + c.Key
		target.RawPath += "/" + string(s3.AppendEscaped(nil, c.Key, true))
	}
	r, err := http.NewRequestWithContext(ctx, c.Method, target.String(), bytes.NewReader(c.Body))
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, c.Header)
	r.Header.Set("X-Amz-Content-Sha256", sum)
	keys := aws.Credentials{AccessKeyID: k.AccessKey, SecretAccessKey: k.SecretKey, SessionToken: k.Token}
	plain := func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }
	err = v4.NewSigner().SignHTTP(ctx, keys, r, sum, "s3", k.Region, time.Now(), plain)
	r.Header.Set("Accept-Encoding", "identity") // else net/http unpacks objects that are stored with gzip
	return r, err
}
