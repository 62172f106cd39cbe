package replicator

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Stores disagree on the canonical form of a header value with a tab or a Unicode blank. AWS's
// specification and Ashlar fold runs of spaces only; MinIO folds all white space. Signing
// libraries implement one rule each, so requests are signed here.

func foldSpaces(value string) string {
	return strings.Join(strings.FieldsFunc(strings.Trim(value, " \t"), func(r rune) bool { return r == ' ' }), " ")
}

func foldBlanks(value string) string { return strings.Join(strings.Fields(value), " ") }

// ambiguous reports whether the two rules give different signatures.
func ambiguous(h http.Header) bool {
	for name := range h {
		if value := h.Get(name); foldSpaces(value) != foldBlanks(value) {
			return true
		}
	}
	return false
}

// sign adds a signature of version 4. The path and the query must be in canonical form, and
// each header must have one value.
func (t *Target) sign(r *http.Request, secret string, allBlanks bool, now time.Time) {
	fold := foldSpaces
	if allBlanks {
		fold = foldBlanks
	}
	date := now.UTC().Format("20060102T150405Z")
	r.Header.Set("X-Amz-Date", date)
	values := map[string]string{"host": r.Host}
	for name := range r.Header {
		values[strings.ToLower(name)] = fold(r.Header.Get(name))
	}
	names, canonical := slices.Sorted(maps.Keys(values)), sha256.New()
	fmt.Fprintf(canonical, "%s\n%s\n%s\n", r.Method, r.URL.EscapedPath(), r.URL.RawQuery)
	for _, name := range names {
		fmt.Fprintf(canonical, "%s:%s\n", name, values[name])
	}
	signed := strings.Join(names, ";")
	fmt.Fprintf(canonical, "\n%s\n%s", signed, values["x-amz-content-sha256"])

	steps := []string{date[:8], t.Region, "s3", "aws4_request"}
	scope, sum := strings.Join(steps, "/"), []byte("AWS4"+secret)
	for _, step := range append(steps, fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, scope, canonical.Sum(nil))) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(step))
		sum = mac.Sum(nil)
	}
	r.Header.Set("Authorization", fmt.Sprintf("AWS4-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%x", t.AccessKey, scope, signed, sum))
}
