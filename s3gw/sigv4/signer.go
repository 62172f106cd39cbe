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

	"ashlar/s3gw/s3"
)

// Signer signs requests to a gateway, in the canonical form that Verifier checks.
type Signer struct{ AccessKey, Secret, Region string }

// Sign gives r the query q and signs its host and x-amz-* headers for a service, "s3" or "iam".
// bodySHA256 is the digest of the body.
func (s Signer) Sign(r *http.Request, q s3.Query, service string, bodySHA256 []byte, now time.Time) {
	stamp, scope := s.scope(service, now)
	c := &claim{payload: hex.EncodeToString(bodySHA256)}
	r.Header.Set("X-Amz-Date", stamp)
	r.Header.Set("X-Amz-Content-Sha256", c.payload)
	names := []string{"host"}
	for name := range r.Header {
		if isAmz(name) {
			names = append(names, strings.ToLower(name))
		}
	}
	slices.Sort(names)
	c.signedHeaders = strings.Join(names, ";")
	r.URL.RawQuery = string(appendQuery(nil, q, false))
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
	c := &claim{presigned: true, signedHeaders: "host", payload: "UNSIGNED-PAYLOAD"}
	signature := s.signature(&http.Request{Method: http.MethodGet, Host: u.Host, URL: &u}, q, c, stamp, scope)
	u.RawQuery = string(appendQuery(nil, q, true)) + "&X-Amz-Signature=" + signature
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
