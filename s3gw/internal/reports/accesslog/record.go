package accesslog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/s3"
)

// Record collects the fields of one line. They are escaped, so that nothing that a client sends can end
// its field or the line. An empty field is written as a dash.
type Record struct{ fields []string }

// The lowest byte that stays unescaped, in fields with and without spaces.
const withSpaces, withoutSpaces = ' ', '!'

// Plain adds fields without quotes.
func (r *Record) Plain(fields ...string) {
	for _, f := range fields {
		r.fields = append(r.fields, escape(f, withoutSpaces))
	}
}

// Quoted adds a field in quotes.
func (r *Record) Quoted(field string) { r.fields = append(r.fields, `"`+escape(field, withSpaces)+`"`) }

// QuotedWord is Quoted, but also escapes spaces.
func (r *Record) QuotedWord(field string) {
	r.fields = append(r.fields, `"`+escape(field, withoutSpaces)+`"`)
}

// Time adds a time in brackets.
func (r *Record) Time(t time.Time) {
	r.fields = append(r.fields, t.Format("[02/Jan/2006:15:04:05 -0700]"))
}

// Line returns the fields, and a newline.
func (r *Record) Line() []byte { return append([]byte(strings.Join(r.fields, " ")), '\n') }

// escape percent-encodes quotes, the bytes below lowest, and those beyond printable ASCII.
func escape(field string, lowest byte) string {
	var b strings.Builder
	for i := range len(field) {
		if c := field[i]; c < lowest || c == '"' || c >= 0x7f {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return cmp.Or(b.String(), "-")
}

var secretParameters = []string{"X-Amz-Signature", "Signature", "X-Amz-Security-Token", "LDAPPassword"}

// RedactURI removes the values with which a reader of the log could send the request again.
func RedactURI(uri string) string {
	path, query, has := strings.Cut(uri, "?")
	if !has {
		return path
	}
	params := strings.Split(query, "&")
	for i, p := range params {
		name, _, _ := strings.Cut(p, "=")
		if plain, ok := s3.Unescape(name, true); ok {
			name = plain
		}
		if slices.ContainsFunc(secretParameters, func(s string) bool { return strings.EqualFold(s, name) }) {
			params[i] = name + "=REDACTED"
		}
	}
	return path + "?" + strings.Join(params, "&")
}
