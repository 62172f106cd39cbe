package changes

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"

	"ashlar/s3gw/store"
)

// The position of a reader with a prefix ends in a scope: a dot, and in base64 the length of the prefix (two bytes,
// little-endian) and the start of its SHA-256. A position without one, as all of version 6, fits any prefix.
const (
	scopeSeparator   = "."
	scopeDigestBytes = 7
	scopeBytes       = 2 + scopeDigestBytes
)

// scope identifies the prefix whose keys a reader has seen. It is empty if that is all keys, or unknown.
type scope string

func scopeOf(prefix string) scope {
	if prefix == "" {
		return ""
	}
	digest := sha256.Sum256([]byte(prefix))
	return scope(append(binary.LittleEndian.AppendUint16(nil, uint16(len(prefix))), digest[:scopeDigestBytes]...))
}

// covers reports whether the reader has seen all keys with a prefix.
func (s scope) covers(prefix string) bool {
	if s == "" {
		return true
	}
	length := int(binary.LittleEndian.Uint16([]byte(s)))
	return length <= len(prefix) && scopeOf(prefix[:length]) == s
}

func formatPosition(p store.Position, s scope) string {
	if s == "" {
		return p.String()
	}
	return p.String() + scopeSeparator + base64.RawURLEncoding.EncodeToString([]byte(s))
}

func parsePosition(text string) (store.Position, scope, error) {
	cursors, encoded, scoped := strings.Cut(text, scopeSeparator)
	s, err := base64.RawURLEncoding.DecodeString(encoded)
	if scoped && (err != nil || len(s) != scopeBytes) {
		return nil, "", fmt.Errorf("%.40q is no position: want one that the feed gave out", text)
	}
	p, err := store.ParsePosition(cursors)
	return p, scope(s), err
}
