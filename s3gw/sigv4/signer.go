package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"ashlar/s3gw/s3"
)

// Signer signs requests, in the canonical form that Verifier checks.
type Signer struct {
	AccessKey, Secret, Region string
	// Token is the session token of temporary credentials.
	Token string
}

// Sign gives r the query q and signs its host, its x-amz-* headers and s3.VerbatimKeys for a service,
// "s3" or "iam". bodySHA256 is the digest of the body.
func (s Signer) Sign(r *http.Request, q s3.Query, service string, bodySHA256 []byte, now time.Time) {
	signs := func(name string) bool { return isAmz(name) || name == s3.VerbatimKeys }
	s.sign(r, q, service, &claim{payload: hex.EncodeToString(bodySHA256)}, signs, now)
}

// SignAll is Sign for any store: it signs every header but User-Agent, which proxies change. payload is
// the body's SHA-256 in hex, or UNSIGNED-PAYLOAD. AWS and Ashlar fold runs of spaces in a header's
// value. With allBlanks it folds tabs and Unicode's blanks too, as MinIO does.
func (s Signer) SignAll(r *http.Request, q s3.Query, service, payload string, allBlanks bool, now time.Time) {
	c := &claim{payload: payload}
	if allBlanks {
		c.blank = unicode.IsSpace
	}
	s.sign(r, q, service, c, func(name string) bool { return name != "User-Agent" && name != "Authorization" }, now)
}

func (s Signer) sign(r *http.Request, q s3.Query, service string, c *claim, signs func(string) bool, now time.Time) {
	stamp, scope := s.scope(service, now)
	r.Header.Set("X-Amz-Date", stamp)
	r.Header.Set("X-Amz-Content-Sha256", c.payload)
	if s.Token != "" {
		r.Header.Set("X-Amz-Security-Token", s.Token)
	}
	names := []string{"host"}
	for name := range r.Header {
		if signs(name) {
			names = append(names, strings.ToLower(name))
		}
	}
	slices.Sort(names)
	c.signedHeaders = strings.Join(names, ";")
	r.URL.RawQuery = string(appendQuery(nil, q, c))
	r.Header.Set("Authorization", fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%s",
		algorithm, s.AccessKey, scope, c.signedHeaders, s.signature(r, q, c, stamp, scope)))
}

// Presign returns a URL that allows a GET of u with the query q for the given time.
func (s Signer) Presign(u url.URL, q s3.Query, now time.Time, valid time.Duration) string {
	stamp, scope := s.scope("s3", now)
	q = slices.Concat(q, s3.Query{
		{Name: "X-Amz-Algorithm", Value: algorithm}, {Name: "X-Amz-Credential", Value: s.AccessKey + "/" + scope},
		{Name: "X-Amz-Date", Value: stamp}, {Name: "X-Amz-Expires", Value: strconv.Itoa(int(valid / time.Second))},
		{Name: "X-Amz-SignedHeaders", Value: "host"},
	})
	if s.Token != "" {
		q = append(q, s3.Param{Name: "X-Amz-Security-Token", Value: s.Token})
	}
	c := &claim{presigned: true, signedHeaders: "host", payload: "UNSIGNED-PAYLOAD"}
	signature := s.signature(&http.Request{Method: http.MethodGet, Host: u.Host, URL: &u}, q, c, stamp, scope)
	u.RawQuery = string(appendQuery(nil, q, c)) + "&X-Amz-Signature=" + signature
	return u.String()
}

func (s Signer) scope(service string, now time.Time) (stamp, scope string) {
	stamp = now.UTC().Format("20060102T150405Z")
	return stamp, stamp[:8] + "/" + s.Region + "/" + service + "/aws4_request"
}

func (s Signer) signature(r *http.Request, q s3.Query, c *claim, stamp, scope string) string {
	key := []byte("AWS4" + s.Secret)
	for step := range strings.SplitSeq(scope, "/") {
		key = mac(key, step)
	}
	canonical := sha256.Sum256(appendCanonical(nil, r, q, c, r.URL.EscapedPath()))
	return hex.EncodeToString(mac(key, fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, stamp, scope, canonical)))
}
