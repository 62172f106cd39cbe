package s3

import (
	"net/url"
	"strconv"
	"strings"
)

// Param is one decoded query parameter. HasValue tells "uploads" from
// "uploads=", which mean the same but for signatures of some clients.
type Param struct {
	Name, Value string
	HasValue    bool
}

// Query is a query string, decoded, in the order in which it was sent.
type Query []Param

// queryParamsMax bounds a query's parameters, each of which costs far more memory than its bytes.
const queryParamsMax = 500

// ParseQuery decodes a raw query string. A broken percent escape is refused
// with InvalidURI: what was signed must be what is read.
func ParseQuery(raw string) (Query, error) {
	if raw == "" {
		return nil, nil
	}
	n := strings.Count(raw, "&") + 1
	if n > queryParamsMax {
		return nil, E(InvalidArgument, "The query has more than "+strconv.Itoa(queryParamsMax)+" parameters.")
	}
	q := make(Query, 0, n)
	for raw != "" {
		var pair string
		pair, raw, _ = strings.Cut(raw, "&")
		if pair == "" {
			continue
		}
		name, value, has := strings.Cut(pair, "=")
		n, okName := Unescape(name, true)
		v, okValue := Unescape(value, true)
		if !okName || !okValue {
			return nil, E(InvalidURI, "")
		}
		q = append(q, Param{n, v, has})
	}
	return q, nil
}

// Get returns the first value of name and whether name is present.
func (q Query) Get(name string) (string, bool) {
	for i := range q {
		if q[i].Name == name {
			return q[i].Value, true
		}
	}
	return "", false
}

// Has reports whether name is present.
func (q Query) Has(name string) bool { _, ok := q.Get(name); return ok }

// Value returns the first value of name, empty if there is none.
func (q Query) Value(name string) string { v, _ := q.Get(name); return v }

// Unescape decodes percent escapes, and "+" as a space if plus is set. It
// reports whether every escape was whole.
func Unescape(s string, plus bool) (string, bool) {
	unescape := url.PathUnescape
	if plus {
		unescape = url.QueryUnescape
	}
	text, err := unescape(s)
	return text, err == nil
}

const upperHex = "0123456789ABCDEF"

// unreserved are the bytes that AWS leaves as they are.
var unreserved = func() (t [256]bool) {
	for _, c := range []byte("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-._~") {
		t[c] = true
	}
	return t
}()

// AppendEscaped appends s with every byte but the unreserved ones escaped, as
// signatures and encoding-type=url want it; slashes stay if keepSlash is set.
func AppendEscaped(b []byte, s string, keepSlash bool) []byte {
	for i := 0; i < len(s); i++ {
		if c := s[i]; unreserved[c] || c == '/' && keepSlash {
			b = append(b, c)
		} else {
			b = append(b, '%', upperHex[c>>4], upperHex[c&15])
		}
	}
	return b
}
