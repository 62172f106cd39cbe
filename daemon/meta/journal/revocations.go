package journal

// See "Revocations on full disks" in the package comment.

import (
	"bytes"
	"fmt"
	"strings"
)

// Revoked says what a revocation record holds.
type Revoked string

// The kinds of revocation records.
const (
	// RevokedAccess has the rows for which DecidesAccess is true, as a record of changes does.
	RevokedAccess Revoked = "access"
	// RevokedCertificates has topology.Map.Revoked as JSON.
	RevokedCertificates Revoked = "certificates"
)

// Key returns the key of the owner of a session's revocation records. It names no Stream. A full disk accepts
// the records because the key ends like that of a bypass marker.
func (r Revoked) Key(session uint64) string {
	return fmt.Sprintf("shard-0/%016x/%s/bypass", session, r)
}

// ParseRevokedKey is the inverse of Revoked.Key. It is false for any other key.
func ParseRevokedKey(key string) (kind Revoked, session uint64, ok bool) {
	for _, kind := range []Revoked{RevokedAccess, RevokedCertificates} {
		if prefix, ok := strings.CutSuffix(key, "/"+string(kind)+"/bypass"); ok {
			changes, ok := ParseKey(prefix + "/changes")
			return kind, changes.Session, ok && key == kind.Key(changes.Session)
		}
	}
	return "", 0, false
}

// BucketAccessKind is the first byte of a row with the access settings of a bucket. No other row depends on it.
const BucketAccessKind = 'B'

// DecidesAccess reports whether a row of shard 0 is that of an identity ("i"), of a deleted access key ("Ak"), or
// has the access settings of a bucket ("B"). The roster of encryption keys ("iw") is left out, because it must agree with
// the rows of objects.
func DecidesAccess(key []byte) bool {
	return len(key) > 1 && (key[0] == 'i' && key[1] != 'w' || key[0] == BucketAccessKind) || bytes.HasPrefix(key, []byte("Ak"))
}
