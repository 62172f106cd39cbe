// Package search finds the current objects of a bucket by prefix, size, time, tag, metadata
// and storage class.
//
// Keep is the worker that keeps the index of one slot from the change feed, in the rows of its
// subscription. Answer reads that index and overlays the changes that the worker has not reached, or has
// passed meanwhile. The package knows neither HTTP nor who may search. The gateway calls it, and the tools
// use its types.
//
// # HTTP API
//
// Requests are signed with Signature Version 4. Sizes are bytes, and times are RFC 3339.
//
//	POST /BUCKET?x-ashlar-search=start, =stop, =rebuild
//	GET  /BUCKET?x-ashlar-search  with prefix, min-size, max-size, since, until, tag, meta,
//	                              storage-class, after, limit
//
// Unknown parameters are rejected, and a bucket without an index returns 404 NoSuchConfiguration.
// A gateway serves 64 searches at once, and 64 more to users who have fewer than four. Beyond that
// it returns 503 SlowDown. The response is JSON lines, and is complete only if the last has the
// type end. Clients ignore unknown types and fields.
//
//	object    a match, with key, size, modified and storage_class
//	end       position, matches, and truncated if more than limit objects match
//	building  the only line while the index is being built or lags by about 50,000 changes; retry
//	working   keeps the connection alive
//
// # Format, version 1
//
// An object has a row for its size, its time, each tag, each item of metadata, and its
// storage class unless that is STANDARD. The key of a row is a head and then the object's key:
//
//	's'            bytes (8, big-endian)
//	'm'            modified, ms since 1970 (8, big-endian)
//	't', 'u', 'c'  SHA-256 of the name (first 12), SHA-256 of the value (first 12):
//	               a tag, user metadata, the class (whose name is empty)
//
// The value is all that a response contains, so a search reads no object rows: modified in ns since 1970
// (8, little-endian), bytes (uvarint), and the class unless it is STANDARD.
//
// The state of the subscription, little-endian:
//
//	0   1  version, of the rows too
//	1   1  1 if the index is built, else 0
//	2   8  a random number that names this build
//	10  8  how many objects the build has read
//	18  …  while it builds: the last key that it has read
//
// The rows are exactly those of the objects at the subscription's cursor, during the build of those up to
// the last key. With an empty state the rows mean nothing: the worker removes them and rebuilds the index.
// An unknown version is rejected.
package search

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"ashlar/s3gw/store"
)

const (
	formatVersion = 1
	stateBytes    = 18

	kindSize, kindTime           = 's', 'm'
	kindTag, kindUser, kindClass = 't', 'u', 'c'
	hashBytes                    = 12

	standard = "STANDARD"
)

// ErrUnreadable says that the index is damaged, or was written by a newer release.
var ErrUnreadable = errors.New("the search index is damaged or of a newer release")

// state is how far the index of a slot is. The zero state is that of no index.
type state struct {
	built          bool
	build, objects uint64
	last           string
}

func (s *state) encode() []byte {
	b := []byte{formatVersion, 0}
	if s.built {
		b[1] = 1
	}
	return append(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, s.build), s.objects), s.last...)
}

func decodeState(b []byte) (state, error) {
	if len(b) == 0 {
		return state{}, nil
	}
	if len(b) < stateBytes || b[0] != formatVersion || b[1] > 1 {
		return state{}, ErrUnreadable
	}
	return state{b[1] == 1, binary.LittleEndian.Uint64(b[2:]), binary.LittleEndian.Uint64(b[10:]), string(b[stateBytes:])}, nil
}

func sizeHead(bytes uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kindSize}, bytes) }

func timeHead(t time.Time) []byte {
	return binary.BigEndian.AppendUint64([]byte{kindTime}, uint64(max(t.UnixMilli(), 0)))
}

// termHead is the head of a name and a value, or what the heads of a name begin with.
func termHead(kind byte, texts ...string) []byte {
	b := []byte{kind}
	for _, text := range texts {
		sum := sha256.Sum256([]byte(text))
		b = append(b, sum[:hashBytes]...)
	}
	return b
}

// rowsOf returns the keys of an object's rows and their one value; nothing for nil.
func rowsOf(o *store.Object) (keys []string, value []byte) {
	if o == nil {
		return nil, nil
	}
	add := func(head []byte) { keys = append(keys, string(head)+o.Key) }
	add(sizeHead(o.Bytes))
	add(timeHead(o.Modified))
	for name, v := range o.Tags {
		add(termHead(kindTag, name, v))
	}
	for name, v := range o.User {
		add(termHead(kindUser, name, v))
	}
	if o.StorageClass != "" {
		add(termHead(kindClass, "", o.StorageClass))
	}
	value = binary.LittleEndian.AppendUint64(nil, uint64(o.Modified.UnixNano()))
	return keys, append(binary.AppendUvarint(value, o.Bytes), o.StorageClass...)
}

func headBytes(key []byte) int {
	if key[0] == kindSize || key[0] == kindTime {
		return 1 + 8
	}
	return 1 + 2*hashBytes
}

// Subject returns the object key that a row of the index is about.
func Subject(rowKey []byte) string { return string(rowKey[min(headBytes(rowKey), len(rowKey)):]) }

func decodeRow(key, value []byte) (Match, error) {
	head := headBytes(key)
	size, n := binary.Uvarint(value[min(8, len(value)):])
	if len(key) <= head || n <= 0 {
		return Match{}, ErrUnreadable
	}
	modified := time.Unix(0, int64(binary.LittleEndian.Uint64(value))).UTC()
	return Match{string(key[head:]), size, modified, cmp.Or(string(value[8+n:]), standard)}, nil
}
