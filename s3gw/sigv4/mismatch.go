package sigv4

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/s3"
)

// mismatch tells a client whose signature does not match what should have been signed, as S3 does, without
// the secrets in it.
func (v *Verifier) mismatch(r *http.Request, q s3.Query, c *claim) error {
	e := s3.E(s3.SignatureDoesNotMatch, "").With("AWSAccessKeyId", c.accessKey).With("SignatureProvided", c.signature)
	if c.version2 {
		shown := *c
		shown.headers = slices.Clone(c.headers)
		for i, h := range shown.headers {
			if isSecret(h.name) {
				shown.headers[i].values = []string{redacted}
			}
		}
		return withSigned(e, "StringToSign", v.appendStringToSign(nil, r, q, &shown, r.URL.EscapedPath()))
	}
	path := string(s3.AppendEscaped(nil, r.URL.Path, true))
	sum := sha256.Sum256(appendCanonical(nil, r, q, c, path))
	withSigned(e, "StringToSign", []byte(strings.Join([]string{algorithm, c.stamp, c.scope(), hex.EncodeToString(sum[:])}, "\n")))
	shown, query := *r, slices.Clone(q)
	shown.Header = r.Header.Clone()
	for name := range shown.Header {
		if isSecret(name) {
			shown.Header[name] = []string{redacted}
		}
	}
	for i := range query {
		if isSecret(query[i].Name) {
			query[i].Value = redacted
		}
	}
	return withSigned(e, "CanonicalRequest", appendCanonical(nil, &shown, query, c, path))
}

const redacted = "REDACTED"

// isSecret reports whether a header, or a parameter in its place, must not be repeated in a response that
// people copy into reports. Browsers add cookies and passwords by themselves, and a page must not learn
// them this way.
func isSecret(name string) bool {
	low := strings.ToLower(name)
	return low == "x-amz-security-token" || low == "cookie" || strings.HasSuffix(low, "authorization") || strings.HasSuffix(low, "-customer-key")
}

// withSigned adds what should have been signed, as a string and also as bytes, which show invisible
// characters.
func withSigned(e *s3.Error, name string, what []byte) *s3.Error {
	return e.With(name, string(bytes.ToValidUTF8(what, []byte("?")))).With(name+"Bytes", fmt.Sprintf("% x", what))
}
